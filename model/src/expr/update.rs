//! Update expressions, which describe how UpdateItem changes an item.
//!
//! All actions of an update read the old item, so their order does not matter. Their paths may not
//! overlap. All new values are computed before the first one is stored. List indexes refer to the
//! old item, even if earlier elements are removed. An index after the end of a list appends.
//!
//! # Caveats
//! DynamoDB ignores `REMOVE a.b` if the item does not exist, but returns an error if the item
//! exists without `a`. [`Update::apply`] cannot distinguish the two cases. So if there is no item,
//! callers first check [`Update::makes_item`]. If it is false, the update changes nothing.

mod apply;
mod check;
mod parse;

use super::path::Path;
use super::resolve::{Resolver, Source};
use super::substitutions::Substitutions;
use super::tree::PathTree;
use super::{ExpressionKind, words};
use crate::codec::EncodedItem;
use crate::error::Result;
use crate::expr::constant::Constant;
use crate::value::{AttributeValue, Item};

/// A parsed update expression: its `SET`, `REMOVE`, `ADD` and `DELETE` actions.
#[derive(Clone, Debug, PartialEq)]
pub struct Update {
    actions: Vec<Action>,
    /// The paths of the actions.
    tree: PathTree,
}

#[derive(Clone, Debug, PartialEq)]
struct Action {
    path: Path,
    change: Change,
}

#[derive(Clone, Debug, PartialEq)]
enum Change {
    Set(SetValue),
    Remove,
    /// Adds a number, or elements to a set.
    Add(Constant),
    /// Removes elements from a set.
    Delete(Constant),
}

/// The value of a `SET` action.
#[derive(Clone, Debug, PartialEq)]
enum SetValue {
    Operand(Operand),
    ListAppend(Operand, Operand),
    Sum(Operand, Operand),
    Difference(Operand, Operand),
}

/// The value at the first of these paths that exists, or else `last`. This represents nested calls
/// such as `if_not_exists(a, if_not_exists(b, :v))` without nesting.
#[derive(Clone, Debug, PartialEq)]
struct Operand {
    paths: Vec<Path>,
    last: Source,
}

impl Update {
    /// Parses an update.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if the update is invalid.
    pub fn parse(text: &str, substitutions: &mut Substitutions<'_>) -> Result<Self> {
        const KIND: ExpressionKind = ExpressionKind::Update;
        let raw = parse::parse(text)?;
        for action in raw.iter().flat_map(|section| &section.actions) {
            words::check_path(KIND, &action.path)?;
            words::check_terms(KIND, &action.terms)?;
        }
        check::update(raw, Resolver::new(KIND, substitutions))
    }

    /// Whether the update changes this top-level attribute or a value nested in it. Used to refuse
    /// changes of key attributes.
    #[must_use]
    pub fn names_attribute(&self, name: &str) -> bool {
        self.tree.has_root(name)
    }

    /// Returns the document paths that the update changes, in the order in which they appear in the
    /// expression.
    pub fn paths(&self) -> impl Iterator<Item = &Path> {
        self.actions.iter().map(|action| &action.path)
    }

    /// Returns the document paths that the update reads on the right side of its `SET` actions.
    pub(crate) fn operands(&self) -> impl Iterator<Item = &Path> {
        let operands = self.actions.iter().flat_map(|action| match &action.change {
            Change::Set(SetValue::Operand(operand)) => vec![operand],
            Change::Set(
                SetValue::ListAppend(a, b) | SetValue::Sum(a, b) | SetValue::Difference(a, b),
            ) => vec![a, b],
            Change::Remove | Change::Add(_) | Change::Delete(_) => Vec::new(),
        });
        operands.flat_map(|operand| {
            let last = if let Source::Path(path) = &operand.last { Some(path) } else { None };
            operand.paths.iter().chain(last)
        })
    }

    /// Whether the update has the action `SET name = :value` or `ADD name :value`, so that the
    /// attribute's new type is known without the item.
    pub(crate) fn sets_to_value(&self, name: &str) -> bool {
        let adds = |Action { path, change }: &Action| {
            matches!(change, Change::Add(_)) && path.levels() == 1 && **path.root() == *name
        };
        self.value_set_for(name).is_some() || self.actions.iter().any(adds)
    }

    /// The value of the action `SET name = :value`, if the update has it.
    #[doc(hidden)]
    #[must_use]
    pub fn value_set_for(&self, name: &str) -> Option<&AttributeValue> {
        self.actions.iter().find_map(|Action { path, change }| match change {
            Change::Set(SetValue::Operand(Operand { paths, last: Source::Value(value) }))
                if paths.is_empty() && path.levels() == 1 && **path.root() == *name =>
            {
                Some(&**value)
            }
            _ => None,
        })
    }

    /// Whether the update creates a missing item. Only updates with a `SET` or `ADD` action do.
    #[must_use]
    pub fn makes_item(&self) -> bool {
        self.actions.iter().any(|action| matches!(action.change, Change::Set(_) | Change::Add(_)))
    }

    /// Returns the item after the update. `old` is the existing item, or only the key attributes if
    /// no item exists.
    ///
    /// # Errors
    /// `ValidationException` if the update does not fit the item: the parent of a path does not
    /// exist, an operand is missing or has the wrong type, a number is out of range, or the result
    /// is nested too deeply. It also fails if the new values alone exceed the size limit of an
    /// item. The caller checks the size of the whole item.
    pub fn apply(&self, old: &Item) -> Result<Item> {
        apply::apply(&self.actions, old)
    }

    /// Like [`apply`](Self::apply), for a stored item.
    ///
    /// # Errors
    /// The errors of `apply`. `InternalServerError` if the item is malformed.
    #[doc(hidden)]
    pub fn apply_stored(&self, old: &EncodedItem) -> Result<EncodedItem> {
        let names = self.paths().chain(self.operands()).map(|path| &**path.root()).collect();
        old.replace(&names, &self.apply(&old.select(&names)?.decode_stored()?)?)
    }

    /// Like [`touched`](Self::touched), for a stored item. `None` if it has no such parts.
    pub(crate) fn touched_stored(&self, image: &EncodedItem) -> Result<Option<EncodedItem>> {
        Ok(Some(self.tree.project_stored(image)?).filter(|it| !it.as_bytes().is_empty()))
    }

    /// Returns the parts of an item that the update's paths select: from the old item for
    /// `UPDATED_OLD`, and from the new one for `UPDATED_NEW`.
    ///
    /// As in DynamoDB, list indexes are not adjusted. In the new item, an element that was appended
    /// with an index after the end is not found under that index, and the index of a removed
    /// element selects its successor.
    #[must_use]
    pub fn touched(&self, image: &Item) -> Item {
        self.tree.project(image)
    }
}

impl From<Source> for Operand {
    fn from(source: Source) -> Self {
        Self { paths: Vec::new(), last: source }
    }
}
