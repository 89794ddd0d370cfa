//! Projections, which select the parts of an item that a read returns.

use super::lexer::{Cursor, TokenKind};
use super::resolve::Resolver;
use super::substitutions::Substitutions;
use super::syntax::Syntax;
use super::tree::PathTree;
use super::{ExpressionKind, words};
use crate::codec::EncodedItem;
use crate::error::Result;
use crate::value::Item;

/// A projection: a list of document paths that do not overlap.
///
/// ```
/// use stator_model::api::{Names, Values};
/// use stator_model::expr::{Projection, Substitutions};
/// use stator_model::{AttributeValue, Item};
///
/// let (names, values) = (Names::new(), Values::new());
/// let mut substitutions = Substitutions::new(&names, &values)?;
/// let projection = Projection::parse("tracks[2], tracks[0], label", &mut substitutions)?;
///
/// let tracks = ["one", "two", "three"].map(AttributeValue::from).to_vec();
/// let item = Item::from([("tracks".to_owned(), AttributeValue::L(tracks))]);
/// let tracks = ["one", "three"].map(AttributeValue::from).to_vec();
/// assert_eq!(projection.project(&item), Item::from([("tracks".to_owned(), AttributeValue::L(tracks))]));
/// # Ok::<(), stator_model::Error>(())
/// ```
#[derive(Clone, Debug, PartialEq)]
pub struct Projection {
    tree: PathTree,
}

impl Projection {
    /// Parses a projection.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text if the projection is invalid.
    pub fn parse(text: &str, substitutions: &mut Substitutions<'_>) -> Result<Self> {
        const KIND: ExpressionKind = ExpressionKind::Projection;
        let mut syntax = Syntax::new(Cursor::new(KIND, text)?, &[]);
        let mut raw = vec![syntax.path()?];
        while syntax.cursor.take(TokenKind::Comma) {
            raw.push(syntax.path()?);
        }
        syntax.cursor.expect(TokenKind::End)?;
        raw.iter().try_for_each(|path| words::check_path(KIND, path))?;
        let mut resolver = Resolver::new(KIND, substitutions);
        let mut paths = Vec::with_capacity(raw.len());
        for path in &raw {
            match resolver.path(path) {
                Ok(path) => paths.push(path),
                // If the paths before this invalid one overlap, report the overlap instead.
                Err(error) => return PathTree::new(KIND, &paths).and(Err(error)),
            }
        }
        Ok(Self { tree: PathTree::new(KIND, &paths)? })
    }

    /// Returns the selected parts of an item. Maps and lists contain only the selected elements.
    /// List elements keep their order, without gaps. Missing parts are omitted.
    #[must_use]
    pub fn project(&self, item: &Item) -> Item {
        self.tree.project(item)
    }

    /// Like [`project`](Self::project), for a stored item.
    ///
    /// # Errors
    /// `InternalServerError` if the item is malformed.
    #[doc(hidden)]
    pub fn project_stored(&self, item: &EncodedItem) -> Result<EncodedItem> {
        self.tree.project_stored(item)
    }

    /// Returns the top-level attributes that the projection selects, completely or in part.
    pub fn attributes(&self) -> impl Iterator<Item = &str> {
        self.tree.roots()
    }

    /// Whether the projection selects this top-level attribute or a value nested in it.
    #[must_use]
    pub fn names_attribute(&self, name: &str) -> bool {
        self.tree.has_root(name)
    }

    /// Whether the projection selects a value nested in this top-level attribute, as `a.b` does for
    /// `a`.
    pub(super) fn names_part_of(&self, name: &str) -> bool {
        self.tree.enters_root(name)
    }
}
