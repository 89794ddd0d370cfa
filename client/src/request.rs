//! Request builders, such as `client.put_item().table_name("t").item("id", 7).send().await`.
//!
//! A builder fills in a typed request of [`stator_model::api`]. The database validates the request
//! when it is sent. A setter that is named after a list or map adds an element to it. A setter that
//! starts with `set_` replaces the whole value.

pub mod backup;
pub mod batch;
pub mod bulk;
pub mod item;
pub mod placement;
pub mod read;
pub mod search;
pub mod split;
pub mod stream;
pub mod table;
pub mod tags;
pub mod transaction;
pub mod trigger;
pub mod truncation;
pub mod vector_index;

/// Defines a builder with its struct, constructor and call settings.
macro_rules! builder {
    ($(#[$doc:meta])* $builder:ident of $request:ty) => {
        $(#[$doc])*
        #[derive(Clone, Debug)]
        #[must_use = "a request does nothing until it is sent"]
        pub struct $builder {
            pub(crate) client: $crate::Client,
            pub(crate) settings: $crate::client::CallSettings,
            pub(crate) request: $request,
        }

        impl $builder {
            pub(crate) fn new(client: &$crate::Client, request: $request) -> Self {
                Self {
                    client: client.clone(),
                    settings: $crate::client::CallSettings::default(),
                    request,
                }
            }

            /// Sets the timeout of the call, which includes all attempts. The default is the
            /// client's timeout.
            pub fn timeout(mut self, timeout: std::time::Duration) -> Self {
                self.settings.timeout = Some(timeout);
                self
            }
        }
    };
}

/// Setters that several requests share.
macro_rules! setters {
    ($($group:ident)*) => { $($crate::request::setters! { @$group })* };
    (@table_name) => {
        /// Sets the table's name.
        pub fn table_name(mut self, name: impl Into<String>) -> Self {
            self.request.table_name = name.into();
            self
        }
    };
    (@key) => {
        /// Adds an attribute of the item's primary key.
        pub fn key(
            mut self,
            name: impl Into<String>,
            value: impl Into<stator_model::AttributeValue>,
        ) -> Self {
            self.request.key.insert(name.into(), value.into());
            self
        }

        /// Sets the item's primary key.
        pub fn set_key(mut self, key: stator_model::Item) -> Self {
            self.request.key = key;
            self
        }
    };
    (@condition) => {
        /// Sets the condition of the write.
        pub fn condition_expression(mut self, text: impl Into<String>) -> Self {
            self.request.condition_expression = Some(text.into());
            self
        }
    };
    (@names) => {
        /// Adds the attribute name that a `#name` in the expressions stands for.
        pub fn expression_attribute_names(
            mut self,
            name: impl Into<String>,
            attribute: impl Into<String>,
        ) -> Self {
            self.request.expression_attribute_names.insert(name.into(), attribute.into());
            self
        }

        /// Sets the attribute names of all `#names` in the expressions.
        pub fn set_expression_attribute_names(mut self, names: stator_model::api::Names) -> Self {
            self.request.expression_attribute_names = names;
            self
        }
    };
    (@values) => {
        /// Adds the value that a `:value` in the expressions stands for.
        pub fn expression_attribute_values(
            mut self,
            name: impl Into<String>,
            value: impl Into<stator_model::AttributeValue>,
        ) -> Self {
            self.request.expression_attribute_values.insert(name.into(), value.into());
            self
        }

        /// Sets all `:values` of the expressions.
        pub fn set_expression_attribute_values(
            mut self,
            values: stator_model::api::Values,
        ) -> Self {
            self.request.expression_attribute_values = values;
            self
        }
    };
    (@returns) => {
        /// Sets which attributes of the item to return. The default is none.
        pub fn return_values(mut self, values: stator_model::api::ReturnValues) -> Self {
            self.request.return_values = values;
            self
        }

        /// Sets whether a failed condition returns the item, as the error's
        /// [`item`](stator_model::Error::item).
        pub fn return_old_on_condition_failure(mut self, answer: bool) -> Self {
            self.request.return_old_on_condition_failure = answer;
            self
        }

        /// Sets whether to return the size of the item collection: all items with this partition
        /// key, and their entries in local indexes.
        pub fn return_item_collection_metrics(mut self, answer: bool) -> Self {
            self.request.return_item_collection_metrics = answer;
            self
        }

        /// Sets whether to retry this write if it may have been applied. If the node does not
        /// remember calls, that is safe only if applying it twice does no harm, even with other
        /// writes in between. The default is the client's [retry policy](crate::retry).
        pub fn resend_uncertain(mut self, resend: bool) -> Self {
            self.settings.resend_uncertain = Some(resend);
            self
        }
    };
    (@capacity) => {
        /// Sets whether the output contains the consumed capacity, in total or also for each index.
        /// By default, it is omitted.
        pub fn return_consumed_capacity(
            mut self,
            level: stator_model::api::ReturnConsumedCapacity,
        ) -> Self {
            self.settings.capacity = level;
            self
        }
    };
    (@projection) => {
        /// Sets which attributes to return. The default is all.
        pub fn projection_expression(mut self, text: impl Into<String>) -> Self {
            self.request.projection_expression = Some(text.into());
            self
        }
    };
    (@consistent_read) => {
        /// Sets whether the read must include all earlier acknowledged writes. The default is true,
        /// unlike in DynamoDB's clients, except for global indexes, where such a read asks every
        /// partition of the table. An eventually consistent read can miss two seconds of writes.
        pub fn consistent_read(mut self, consistent: bool) -> Self {
            self.request.consistent_read = consistent.into();
            self
        }
    };
    (@page) => {
        /// Sets the index to read. By default, the table itself is read.
        pub fn index_name(mut self, name: impl Into<String>) -> Self {
            self.request.index_name = Some(name.into());
            self
        }

        /// Sets a filter for the items to return.
        pub fn filter_expression(mut self, text: impl Into<String>) -> Self {
            self.request.filter_expression = Some(text.into());
            self
        }

        /// Sets whether to return all attributes of the matching items, some attributes, or only
        /// the number of items.
        pub fn select(mut self, select: stator_model::api::Select) -> Self {
            self.request.select = Some(select);
            self
        }

        /// Sets the maximum number of items that a page reads, before the filter.
        pub fn limit(mut self, items: u32) -> Self {
            self.request.limit = Some(items);
            self
        }

        /// Sets where to continue: the `last_evaluated_key` of the previous page.
        pub fn set_exclusive_start_key(mut self, key: Option<stator_model::Item>) -> Self {
            self.request.exclusive_start_key = key;
            self
        }
    };
}

/// Defines the method of the client, the builder and its setters for each operation.
macro_rules! operations {
    ($(
        $(#[$doc:meta])* fn $method:ident() -> $builder:ident of $request:ident {
            $($(#[$setter_doc:meta])* $field:ident: $type:ty $(=> $convert:ident)?,)*
        }
    )*) => { $(
        impl $crate::Client {
            $(#[$doc])*
            pub fn $method(&self) -> $builder {
                $builder::new(self, stator_model::api::$request::default())
            }
        }

        $crate::request::builder! { $(#[$doc])* $builder of stator_model::api::$request }

        impl $builder {
            $(
                $(#[$setter_doc])*
                #[allow(unused_parens, clippy::useless_conversion, reason = "only some fields are optional")]
                pub fn $field(mut self, value: $type) -> Self {
                    self.request.$field = $(Into::<$convert>::into)?(value).into();
                    self
                }
            )*

            /// Sends the request.
            ///
            /// # Errors
            /// Its [kind](crate::ErrorKind) and [code](crate::ErrorCode) name the cause.
            pub async fn send(
                self,
            ) -> $crate::error::Result<<stator_model::api::$request as $crate::Operation>::Answer> {
                self.client.call(self.request, self.settings).await
            }
        }
    )* };
}

pub(crate) use {builder, operations, setters};

use stator_model::{EncodedItem, Item};

use crate::error::Result;

/// Decodes an optional item.
fn decoded(item: Option<EncodedItem>) -> Result<Option<Item>> {
    Ok(item.map(|item| item.decode()).transpose()?)
}

/// Decodes items.
pub(crate) fn all_decoded(items: &[EncodedItem]) -> Result<Vec<Item>> {
    Ok(items.iter().map(EncodedItem::decode).collect::<stator_model::Result<_>>()?)
}
