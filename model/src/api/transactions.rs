//! Transactions: TransactWriteItems and TransactGetItems.

use std::collections::BTreeMap;

use super::{DeleteItem, GetItem, ItemCollectionMetrics, Names, PutItem, UpdateItem, Values};
use crate::codec::EncodedItem;
use crate::error::Error;
use crate::value::Item;

/// Applies up to 100 actions on different items, in one or more tables: all of them or none.
///
/// ```
/// use stator_model::api::{ConditionCheck, TransactWriteItems};
///
/// let key = [("id".to_owned(), "7".into())].into();
/// let check = ConditionCheck::new("users", key, "attribute_exists(id)");
/// let request = TransactWriteItems::new(vec![check.into()]).with_client_request_token("order-1");
/// assert!(request.validate().is_ok());
/// ```
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct TransactWriteItems {
    /// The actions. All conditions see the items as they were before the transaction.
    pub actions: Vec<TransactAction>,
    /// Makes a retry safe: for ten minutes, the same request with this token succeeds without
    /// changing anything. It has 1 to 36 characters.
    pub client_request_token: Option<String>,
    /// Whether to return the sizes of the item collections.
    pub return_item_collection_metrics: bool,
}

impl TransactWriteItems {
    /// Creates a transaction without a token.
    #[must_use]
    pub fn new(actions: Vec<TransactAction>) -> Self {
        Self { actions, ..Self::default() }
    }

    /// Sets the token.
    #[must_use]
    pub fn with_client_request_token(mut self, token: impl Into<String>) -> Self {
        self.client_request_token = Some(token.into());
        self
    }
}

/// An action of a [`TransactWriteItems`].
///
/// An action returns nothing: its `return_values` must be `None`, and its
/// `return_item_collection_metrics` is ignored.
#[derive(Clone, Debug, PartialEq)]
#[non_exhaustive]
pub enum TransactAction {
    /// Puts an item, which replaces the item with the same key.
    Put(PutItem),
    /// Updates attributes of an item, or creates it. It needs an update expression.
    Update(UpdateItem),
    /// Deletes an item.
    Delete(DeleteItem),
    /// Checks a condition on an item, and changes nothing.
    Check(ConditionCheck),
}

/// The members that all kinds of actions have.
pub(crate) struct ActionParts<'a> {
    pub(crate) table_name: &'a str,
    pub(crate) update: Option<&'a str>,
    pub(crate) condition: Option<&'a str>,
    pub(crate) names: &'a Names,
    pub(crate) values: &'a Values,
    pub(crate) returns_old: bool,
}

impl TransactAction {
    /// The table's name.
    #[must_use]
    pub fn table_name(&self) -> &str {
        self.parts().table_name
    }

    /// Whether the action's cancellation reason includes the item if the condition is false.
    #[must_use]
    pub fn returns_old_on_condition_failure(&self) -> bool {
        self.parts().returns_old
    }

    /// The error for an element of a request that has no action.
    #[doc(hidden)]
    #[must_use]
    pub fn missing() -> Error {
        Error::validation(
            "Invalid Request: TransactWriteRequest should contain Delete or Put or Update request",
        )
    }

    pub(crate) fn parts(&self) -> ActionParts<'_> {
        macro_rules! parts {
            ($it:ident, $update:expr, $condition:expr) => {
                ActionParts {
                    table_name: &$it.table_name,
                    update: $update,
                    condition: $condition,
                    names: &$it.expression_attribute_names,
                    values: &$it.expression_attribute_values,
                    returns_old: $it.return_old_on_condition_failure,
                }
            };
        }
        match self {
            Self::Put(it) => parts!(it, None, it.condition_expression.as_deref()),
            Self::Update(it) => {
                parts!(it, it.update_expression.as_deref(), it.condition_expression.as_deref())
            }
            Self::Delete(it) => parts!(it, None, it.condition_expression.as_deref()),
            Self::Check(it) => parts!(it, None, Some(&it.condition_expression)),
        }
    }
}

macro_rules! actions {
    ($($variant:ident($request:ident),)*) => { $(
        impl From<$request> for TransactAction {
            fn from(request: $request) -> Self {
                Self::$variant(request)
            }
        }
    )* };
}

actions! { Put(PutItem), Update(UpdateItem), Delete(DeleteItem), Check(ConditionCheck), }

/// A condition on an item that a transaction does not change.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ConditionCheck {
    /// The table's name.
    pub table_name: String,
    /// The item's primary key.
    pub key: Item,
    /// The condition that must be true for the transaction to be applied.
    pub condition_expression: String,
    /// Maps the `#name` placeholders in the condition to attribute names.
    pub expression_attribute_names: Names,
    /// Maps the `:value` placeholders in the condition to values.
    pub expression_attribute_values: Values,
    /// Whether to include the existing item in the error if the condition is false.
    pub return_old_on_condition_failure: bool,
}

impl ConditionCheck {
    /// Creates a check without placeholders.
    #[must_use]
    pub fn new(table_name: impl Into<String>, key: Item, condition: impl Into<String>) -> Self {
        let (table_name, condition_expression) = (table_name.into(), condition.into());
        Self { table_name, key, condition_expression, ..Self::default() }
    }
}

/// The answer of TransactWriteItems.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct TransactWriteItemsAnswer {
    /// The sizes of the item collections by table, if requested, for tables with local indexes.
    /// Empty for a replay.
    pub item_collection_metrics: BTreeMap<String, Vec<ItemCollectionMetrics>>,
    /// Whether an earlier request with the same token, or of the same call, has applied the
    /// transaction. The consumed capacity is then that of reading the items.
    pub is_replay: bool,
}

impl TransactWriteItemsAnswer {
    /// Creates an answer.
    #[must_use]
    pub const fn new(metrics: BTreeMap<String, Vec<ItemCollectionMetrics>>) -> Self {
        Self { item_collection_metrics: metrics, is_replay: false }
    }

    /// Creates the answer to a request whose transaction was applied before.
    #[must_use]
    pub const fn of_replay() -> Self {
        Self { item_collection_metrics: BTreeMap::new(), is_replay: true }
    }
}

/// Reads up to 100 different items from one or more tables, all at the same point in time.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct TransactGetItems {
    /// The reads. They are strongly consistent, whatever their `consistent_read` says.
    pub gets: Vec<GetItem>,
}

impl TransactGetItems {
    /// Creates a request.
    #[must_use]
    pub const fn new(gets: Vec<GetItem>) -> Self {
        Self { gets }
    }
}

/// The answer of TransactGetItems.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct TransactGetItemsAnswer {
    /// One entry for each read, in order: the item, if it exists. An item is empty if the
    /// projection selects none of its attributes.
    pub items: Vec<Option<EncodedItem>>,
}

impl TransactGetItemsAnswer {
    /// Creates an answer.
    #[must_use]
    pub const fn new(items: Vec<Option<EncodedItem>>) -> Self {
        Self { items }
    }
}
