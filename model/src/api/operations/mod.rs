//! The operations of the API. Each is a row in [`typed`] or in [`server`], and this file derives
//! their types from the rows.

mod server;
mod typed;

pub(crate) use self::server::OWN_ACTIONS;
#[allow(clippy::wildcard_imports, reason = "the table names every request and answer")]
use super::*;
use crate::error::Result;
use crate::policy::{Action, Need, Resource};
use crate::size::value_size;
use crate::stream::table_name_in;

/// A request type, together with its answer type.
pub trait Operation: Into<Request> + Send + 'static {
    /// The answer's type.
    type Answer: Send + 'static;
    /// Extracts this operation's answer. `None` if the answer belongs to another operation.
    fn answer(answer: Answer) -> Option<Self::Answer>;
}

/// The type that is named like a typed operation, and stands for its row.
#[doc(hidden)]
pub trait TypedRow {
    /// The type in the operation's variant of [`Request`].
    type Request: Into<Request>;
}

/// What an operation reads or writes.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Access {
    /// Reads items, or their changes.
    ReadItems,
    /// Writes items, and may read them.
    WriteItems,
    /// Reads the names or the settings of tables.
    ReadTables,
    /// Creates, changes or deletes tables.
    ChangeTables,
    /// Reads the state of nodes and regions.
    ReadCluster,
    /// Changes nodes, regions or the settings of the cluster.
    ChangeCluster,
}

impl Access {
    /// Whether the operation can change something.
    #[must_use]
    pub const fn writes(self) -> bool {
        match self {
            Self::ReadItems | Self::ReadTables | Self::ReadCluster => false,
            Self::WriteItems | Self::ChangeTables | Self::ChangeCluster => true,
        }
    }
}

/// The memory that a request needs while a node serves it.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Memory {
    /// Its message. A batch reserves more as its answer grows.
    Message,
    /// Its message, and the leader's copy of the values in its expressions.
    MessageTwice,
    /// Its message, and a page of items.
    Page,
}

macro_rules! need {
    ($action:ident on Cluster, $table:ident) => {
        Need::new(const { Action::named(stringify!($action)) }, Resource::Cluster)
    };
    ($action:ident on $resource:ident, $table:ident) => {
        Need::new(const { Action::named(stringify!($action)) }, Resource::$resource($table))
    };
}

/// The type of an operation's request.
macro_rules! request {
    ($name:ident) => {
        $name
    };
    ($name:ident $request:ty) => {
        $request
    };
}

macro_rules! define {
    (
        typed { $(
            $(#[$doc:meta])* $name:ident -> $answer:ident {
                $(request: $request:ty,)?
                access: $access:ident, forwarded: $forwarded:literal, memory: $memory:ident,
                permission: $action:ident on $resource:ident,
                tables: { |$of_tables:pat_param| $tables:expr },
                $(bytes: { |$of_bytes:pat_param| $bytes:expr },)?
            } $wire:tt
        )* }
        server { $(
            $other:ident {
                access: $other_access:ident,
                permission: $other_action:ident on $other_resource:ident
            } $other_wire:tt
        )* }
    ) => {
        /// A request of any operation.
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub enum Request { $($(#[$doc])* $name(request!($name $($request)?)),)* }

        /// An answer of any operation.
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub enum Answer { $($(#[$doc])* $name($answer),)* }

        /// An operation of any protocol.
        #[doc(hidden)]
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        #[non_exhaustive]
        pub enum OperationKind { $($name,)* $($other,)* }

        impl OperationKind {
            /// All operations, ordered by discriminant.
            pub const ALL: &[Self] = &[$(Self::$name,)* $(Self::$other,)*];

            /// The operation's name, as DynamoDB or gRPC spells it.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self {
                    $(Self::$name => stringify!($name),)*
                    $(Self::$other => stringify!($other),)*
                }
            }

            /// The operation with this name.
            #[must_use]
            pub fn from_name(name: &str) -> Option<Self> {
                match name {
                    $(stringify!($name) => Some(Self::$name),)*
                    $(stringify!($other) => Some(Self::$other),)*
                    _ => None,
                }
            }

            /// The most that a request of this operation reads or writes.
            #[must_use]
            pub const fn access(self) -> Access {
                match self {
                    $(Self::$name => Access::$access,)*
                    $(Self::$other => Access::$other_access,)*
                }
            }

            /// The permission for this operation on all items of a table, or on the cluster. Typed
            /// requests and statements know their needs more exactly.
            #[must_use]
            pub fn need(self, table: Option<&str>) -> Need<'_> {
                let table = table.unwrap_or("*");
                match self {
                    $(Self::$name => need!($action on $resource, table),)*
                    $(Self::$other => need!($other_action on $other_resource, table),)*
                }
            }

            /// Whether a node may pass a request to the leader of a partition.
            #[must_use]
            pub const fn is_forwarded(self) -> bool {
                match self { $(Self::$name => $forwarded,)* $(Self::$other)|* => false }
            }

            /// The memory that a request needs.
            #[must_use]
            pub const fn memory(self) -> Memory {
                match self {
                    $(Self::$name => Memory::$memory,)*
                    $(Self::$other)|* => Memory::Message,
                }
            }
        }

        impl Request {
            /// The request's operation.
            #[doc(hidden)]
            #[must_use]
            pub const fn kind(&self) -> OperationKind {
                match self { $(Self::$name(_) => OperationKind::$name,)* }
            }

            /// Checks everything that does not depend on the table's key schema.
            ///
            /// # Errors
            /// `ValidationException` with DynamoDB's text.
            pub fn validate(&self) -> Result<()> {
                match self { $(Self::$name(request) => request.validate(),)* }
            }

            /// Returns the name of the table that the request is for. A batch returns its first
            /// table, and a request without a table returns an empty string.
            #[must_use]
            pub fn table_name(&self) -> &str {
                let first = match self { $(Self::$name($of_tables) => names($tables).next(),)* };
                first.unwrap_or_default()
            }

            /// Returns the names of all tables that the request uses. A transaction returns one
            /// name for each action.
            #[must_use]
            pub fn table_names(&self) -> Vec<&str> {
                match self { $(Self::$name($of_tables) => names($tables).collect(),)* }
            }

            /// Estimates the size of the request's message, without encoding it.
            #[doc(hidden)]
            #[must_use]
            pub fn estimated_bytes(&self) -> usize {
                match self { $($(Self::$name($of_bytes) => $bytes,)?)* _ => 0 }
            }
        }

        $(
            impl TypedRow for $name {
                type Request = request!($name $($request)?);
            }
            impl From<request!($name $($request)?)> for Request {
                fn from(request: request!($name $($request)?)) -> Self { Self::$name(request) }
            }
            impl Operation for request!($name $($request)?) {
                type Answer = $answer;
                fn answer(answer: Answer) -> Option<$answer> {
                    if let Answer::$name(answer) = answer { Some(answer) } else { None }
                }
            }
        )*
    };
}

macro_rules! define_from_both_tables {
    ($($typed:tt)*) => { crate::with_server_operations!(define, $($typed)*); };
}

crate::with_operations!(define_from_both_tables);

impl OperationKind {
    /// The name of the operation that a gRPC method serves. Some operations have several methods.
    #[must_use]
    pub fn name_of_method(method: &str) -> &str {
        match method {
            "CreateTableWithCopies" | "CreateTableWithOptions" => Self::CreateTable.name(),
            "UpdateVectorIndex" => Self::UpdateTable.name(),
            _ => method.trim_end_matches("Pages").trim_end_matches("Once"),
        }
    }
}

impl Request {
    /// The operation's name, as DynamoDB spells it.
    #[must_use]
    pub const fn operation(&self) -> &'static str {
        self.kind().name()
    }
}

const NO_TABLES: [&str; 0] = [];

fn names<'a, T: AsRef<str> + ?Sized + 'a>(
    tables: impl IntoIterator<Item = &'a T>,
) -> impl Iterator<Item = &'a str> {
    tables.into_iter().map(AsRef::as_ref)
}

fn values_bytes(values: &Values) -> usize {
    values.values().map(value_size).sum()
}

fn put_bytes(put: &PutItem) -> usize {
    put.item.as_bytes().len() + values_bytes(&put.expression_attribute_values)
}

fn search_bytes(search: &SearchVectors) -> usize {
    size_of_val(search.search_vector.as_slice()) + values_bytes(&search.expression_attribute_values)
}

fn action_bytes(action: &TransactAction) -> usize {
    match action {
        TransactAction::Put(put) => put_bytes(put),
        other => values_bytes(other.parts().values),
    }
}

fn writes_bytes(batch: &BatchWriteItem) -> usize {
    let bytes = |write: &WriteRequest| match write {
        WriteRequest::Put(item) => item.as_bytes().len(),
        WriteRequest::Delete(_) => 0,
    };
    batch.request_items.values().flatten().map(bytes).sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::{OPERATIONS, Shape};

    #[test]
    fn a_batch_names_all_its_tables() {
        let request_items = ["a", "b"].map(|name| (name.to_owned(), Vec::new())).into();
        let batch = Request::from(BatchWriteItem { request_items, ..BatchWriteItem::default() });
        assert_eq!((batch.table_name(), batch.table_names()), ("a", vec!["a", "b"]));
        let list = Request::from(ListTables::default());
        assert_eq!((list.table_name(), list.table_names()), ("", vec![]));
    }

    #[test]
    fn the_table_has_every_operation_that_is_answered_over_http() {
        for name in OPERATIONS.into_iter().filter(|name| Shape::of_request(name).is_some()) {
            assert_eq!(OperationKind::from_name(name).map(OperationKind::name), Some(name));
        }
    }
}
