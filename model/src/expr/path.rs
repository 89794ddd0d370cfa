//! Document paths, which point to values in an item.

use std::fmt;
use std::sync::Arc;

use crate::value::{AttributeValue, Item};

/// One step of a document path.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Element {
    /// The attribute of an item, or the entry of a map, with this name.
    Name(Arc<str>),
    /// The element of a list with this index, from 0.
    Index(u32),
}

/// A document path, such as `orders[2].lines`: an attribute name, followed by steps into maps and
/// lists.
///
/// `Display` formats it as in DynamoDB's errors: `[orders, [2], lines]`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Path {
    root: Arc<str>,
    rest: Vec<Element>,
}

impl Path {
    /// Creates a path from a top-level attribute and the steps after it.
    #[must_use]
    pub fn new(root: Arc<str>, rest: Vec<Element>) -> Self {
        Self { root, rest }
    }

    /// The top-level attribute.
    #[must_use]
    pub fn root(&self) -> &Arc<str> {
        &self.root
    }

    /// The steps after the top-level attribute.
    #[must_use]
    pub fn rest(&self) -> &[Element] {
        &self.rest
    }

    /// The number of nesting levels. A top-level attribute has level 1.
    #[must_use]
    pub fn levels(&self) -> usize {
        1 + self.rest.len()
    }

    /// Returns the value at this path in an item, if any.
    #[must_use]
    pub fn get<'a>(&self, item: &'a Item) -> Option<&'a AttributeValue> {
        self.rest.iter().try_fold(item.get(&*self.root)?, |value, element| match (element, value) {
            (Element::Name(name), AttributeValue::M(map)) => map.get(&**name),
            (Element::Index(index), AttributeValue::L(list)) => list.get(*index as usize),
            _ => None,
        })
    }
}

impl fmt::Display for Path {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "[{}", self.root)?;
        for element in &self.rest {
            match element {
                Element::Name(name) => write!(f, ", {name}")?,
                Element::Index(index) => write!(f, ", [{index}]")?,
            }
        }
        f.write_str("]")
    }
}
