//! A tree of document paths, which detects overlapping paths and projects items.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::ExpressionKind;
use super::path::{Element, Path};
use crate::codec::stored::{Malformed, StoredValue};
use crate::codec::{EncodedItem, put_entry, put_list, put_list_element, put_map};
use crate::error::{Error, Result};
use crate::limits::NESTING_LEVELS_MAX;
use crate::value::{AttributeType, AttributeValue, Item};

/// Document paths that neither overlap nor conflict.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct PathTree {
    roots: BTreeMap<Arc<str>, Node>,
}

/// The selected part of a value: all of it, or some elements of a map or list. Nodes are nested at
/// most [`NESTING_LEVELS_MAX`] deep, which limits the recursion in this module.
#[derive(Clone, Debug, PartialEq)]
enum Node {
    Whole,
    Map(BTreeMap<Arc<str>, Node>),
    List(BTreeMap<u32, Node>),
}

impl PathTree {
    /// Creates a tree from these paths.
    ///
    /// # Errors
    /// `ValidationException` if two paths overlap (one is equal to the other or is a prefix of it)
    /// or conflict (one treats a value as a list, the other as a map). Overlaps are reported before
    /// conflicts.
    pub(super) fn new(kind: ExpressionKind, paths: &[Path]) -> Result<Self> {
        if let Some(error) = find_conflict(kind, paths) {
            return Err(error);
        }
        let mut tree = Self { roots: BTreeMap::new() };
        for path in paths {
            let node = tree.roots.entry(Arc::clone(path.root())).or_insert(Node::Whole);
            insert(node, path.rest());
        }
        Ok(tree)
    }

    /// The top-level attributes of the paths.
    pub(super) fn roots(&self) -> impl Iterator<Item = &str> {
        self.roots.keys().map(|name| &**name)
    }

    /// Whether a path starts with this attribute.
    pub(super) fn has_root(&self, name: &str) -> bool {
        self.roots.contains_key(name)
    }

    /// Whether any path refers to a value nested in this top-level attribute, as `a.b` does for
    /// `a`.
    pub(super) fn enters_root(&self, name: &str) -> bool {
        self.roots.get(name).is_some_and(|node| *node != Node::Whole)
    }

    /// Returns the selected parts of an item. List elements keep their order, without gaps. Maps
    /// and lists without a selected element are omitted.
    pub(super) fn project(&self, item: &Item) -> Item {
        project_entries(&self.roots, item)
    }

    /// Like [`project`](Self::project), but copies the bytes of a stored item. Nodes use only this.
    pub(super) fn project_stored(&self, item: &EncodedItem) -> Result<EncodedItem> {
        let mut out = Vec::with_capacity(item.as_bytes().len().min(64));
        copy_entries(&self.roots, item.as_stored(), &mut out).map_err(Malformed::error)?;
        Ok(EncodedItem::from_bytes(out.into()))
    }
}

fn project_entries(nodes: &BTreeMap<Arc<str>, Node>, map: &Item) -> Item {
    let found = nodes.iter().filter_map(|(name, node)| {
        let (name, value) = map.get_key_value(&**name)?;
        Some((name.clone(), node.project(value)?))
    });
    found.collect()
}

/// Whether a value has any of the selected parts.
type HasParts = Result<bool, Malformed>;

fn copy_entries(
    nodes: &BTreeMap<Arc<str>, Node>,
    map: StoredValue<'_>,
    out: &mut Vec<u8>,
) -> HasParts {
    let (start, mut entries) = (out.len(), map.entries());
    for (name, node) in nodes {
        let Some(value) = entries.seek(name.as_bytes())? else { continue };
        let before = out.len();
        if !put_entry(out, name.as_bytes(), |out| node.copy(value, out))? {
            out.truncate(before);
        }
    }
    Ok(out.len() > start)
}

fn copy_elements(
    nodes: &BTreeMap<u32, Node>,
    list: StoredValue<'_>,
    out: &mut Vec<u8>,
) -> HasParts {
    let (start, mut elements) = (out.len(), list.elements().zip(0..));
    for (index, node) in nodes {
        let Some((value, _)) = elements.find(|(it, at)| at == index || it.is_err()) else { break };
        let before = out.len();
        if !put_list_element(out, |out| node.copy(value?, out))? {
            out.truncate(before);
        }
    }
    Ok(out.len() > start)
}

impl Node {
    /// Appends the selected parts of an encoded value.
    fn copy(&self, encoded: &[u8], out: &mut Vec<u8>) -> HasParts {
        let value = StoredValue::parse(encoded)?;
        match (self, value.kind) {
            (Self::Whole, _) => {
                out.extend_from_slice(encoded);
                Ok(true)
            }
            (Self::Map(nodes), AttributeType::M) => {
                put_map(out, |out| copy_entries(nodes, value, out))
            }
            (Self::List(nodes), AttributeType::L) => {
                put_list(out, |out| copy_elements(nodes, value, out))
            }
            _ => Ok(false),
        }
    }

    fn project(&self, value: &AttributeValue) -> Option<AttributeValue> {
        match (self, value) {
            (Self::Whole, _) => Some(value.clone()),
            (Self::Map(nodes), AttributeValue::M(map)) => {
                let found = project_entries(nodes, map);
                (!found.is_empty()).then_some(AttributeValue::M(found))
            }
            (Self::List(nodes), AttributeValue::L(list)) => {
                let found = nodes
                    .iter()
                    .filter_map(|(index, node)| node.project(list.get(*index as usize)?));
                let found: Vec<_> = found.collect();
                (!found.is_empty()).then_some(AttributeValue::L(found))
            }
            _ => None,
        }
    }
}

/// Adds the remaining elements of a path below `node`. Paths never overlap, so any [`Node::Whole`]
/// on the way was just created and can be replaced.
fn insert(mut node: &mut Node, rest: &[Element]) {
    for element in rest {
        if *node == Node::Whole {
            *node = match element {
                Element::Name(_) => Node::Map(BTreeMap::new()),
                Element::Index(_) => Node::List(BTreeMap::new()),
            };
        }
        node = match (node, element) {
            (Node::Map(nodes), Element::Name(name)) => {
                nodes.entry(Arc::clone(name)).or_insert(Node::Whole)
            }
            (Node::List(nodes), Element::Index(index)) => {
                nodes.entry(*index).or_insert(Node::Whole)
            }
            // Unreachable: `find_conflict` refuses paths that use the same value as both a map and
            // a list.
            _ => return,
        };
    }
}

/// Returns the error for two paths that overlap or conflict, if there are any. Of several overlaps,
/// the first one in the text is reported.
///
/// Sorting puts each path after its prefixes, and makes conflicting paths such as `a.b` and `a[0]`
/// adjacent. So it is enough to compare each path with the previous one and with its prefixes.
fn find_conflict(kind: ExpressionKind, paths: &[Path]) -> Option<Error> {
    let mut sorted: Vec<usize> = (0..paths.len()).collect();
    sorted.sort_by(|a, b| paths[*a].cmp(&paths[*b]).then(a.cmp(b)));
    let (mut overlap, mut conflict): (Option<PathPair>, Option<PathPair>) = (None, None);
    // The indexes of the paths that are prefixes of the current path. Duplicates are skipped, so
    // there is at most one per nesting level.
    let mut prefixes: Vec<usize> = Vec::new();
    let mut previous = None;
    for at in sorted {
        let pair = |other: usize| PathPair { second: at.max(other), first: at.min(other) };
        if let Some(previous) = previous
            && matches!(compare_paths(&paths[previous], &paths[at]), PathRelation::Conflict)
        {
            conflict = conflict.into_iter().chain([pair(previous)]).min();
        }
        previous = Some(at);
        prefixes.retain(|prefix| {
            matches!(compare_paths(&paths[*prefix], &paths[at]), PathRelation::Overlap)
        });
        overlap = overlap.into_iter().chain(prefixes.iter().map(|prefix| pair(*prefix))).min();
        if prefixes.last().is_none_or(|prefix| paths[*prefix] != paths[at]) {
            prefixes.push(at);
        }
    }
    let (how, pair) = match (overlap, conflict) {
        (Some(pair), _) => ("overlap", pair),
        (None, Some(pair)) => ("conflict", pair),
        (None, None) => return None,
    };
    Some(kind.invalid(format_args!(
        "Two document paths {how} with each other; must remove or rewrite one of these paths; \
         path one: {}, path two: {}",
        paths[pair.first], paths[pair.second]
    )))
}

/// Two paths that overlap or conflict, by their index in the expression.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct PathPair {
    second: usize,
    first: usize,
}

enum PathRelation {
    Separate,
    Overlap,
    Conflict,
}

/// Returns whether two paths overlap (`a` and `a.b`), conflict (`a.b` and `a[0]`), or are separate.
fn compare_paths(a: &Path, b: &Path) -> PathRelation {
    debug_assert!(a.levels() <= NESTING_LEVELS_MAX && b.levels() <= NESTING_LEVELS_MAX);
    if a.root() != b.root() {
        return PathRelation::Separate;
    }
    match a.rest().iter().zip(b.rest()).find(|(a, b)| a != b) {
        None => PathRelation::Overlap,
        Some((Element::Name(_), Element::Index(_)) | (Element::Index(_), Element::Name(_))) => {
            PathRelation::Conflict
        }
        Some(_) => PathRelation::Separate,
    }
}
