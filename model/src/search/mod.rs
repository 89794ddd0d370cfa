//! A search that was checked against its vector index: which entries it accepts, and what it
//! returns of them.

pub(crate) mod label;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

pub use self::label::label_of;
use crate::api::{SearchResult, SearchVectors, SearchVectorsAnswer};
use crate::error::{Error, ErrorCode, Result};
pub use crate::expr::search_condition::SearchFilter;
use crate::expr::search_condition::{self, SearchCondition};
use crate::expr::{Condition, Projection, Substitutions};
use crate::limits::SEARCH_BYTES_MAX;
use crate::vector::{DistanceFunction, VectorIndex, to_list};
use crate::{AttributeValue, EncodedItem, Item};

/// The least capacity that a search consumes.
const REQUEST_BYTES_MIN: usize = 1024;

/// A search that fits its index.
#[derive(Clone, Debug)]
pub struct PreparedSearch {
    index: VectorIndex,
    vector: Vec<f32>,
    top_k: usize,
    condition: SearchCondition,
    projection: Option<Projection>,
}

impl SearchVectors {
    /// Checks a validated request against its index, and parses its expressions.
    ///
    /// # Errors
    /// `ValidationException` if the vector or an expression does not fit the index.
    #[doc(hidden)]
    pub fn prepare(&self, index: &VectorIndex) -> Result<PreparedSearch> {
        let (condition, projection) = self.parse_expressions()?;
        let (given, expected) = (self.search_vector.len(), index.dimensions as usize);
        if given != expected {
            return Err(Error::validation(format!(
                "Input search vector dimension {given} does not match vector index dimension {expected}"
            )));
        }
        Ok(PreparedSearch {
            condition: SearchCondition::new(condition.as_ref(), index)?,
            index: index.clone(),
            vector: self.search_vector.clone(),
            top_k: self.top_k as usize,
            projection,
        })
    }

    pub(crate) fn parse_expressions(&self) -> Result<(Option<Condition>, Option<Projection>)> {
        let (names, values) = (&self.expression_attribute_names, &self.expression_attribute_values);
        let mut substitutions = Substitutions::new(names, values)?;
        let projection = (self.projection_expression.as_deref())
            .map(|text| Projection::parse(text, &mut substitutions))
            .transpose()?;
        let condition = (self.search_condition_expression.as_deref())
            .map(|text| search_condition::parse(text, &mut substitutions))
            .transpose()?;
        substitutions.finish()?;
        Ok((condition, projection))
    }
}

impl PreparedSearch {
    /// The vector to compare with.
    #[must_use]
    pub fn vector(&self) -> &[f32] {
        &self.vector
    }

    /// The maximum number of results.
    #[must_use]
    pub const fn top_k(&self) -> usize {
        self.top_k
    }

    /// The required value of the `HASH` attribute, if the index has one.
    #[must_use]
    pub const fn hash_value(&self) -> Option<&AttributeValue> {
        self.condition.hash_value.as_ref()
    }

    /// The condition on the filter attributes, if there is one.
    #[must_use]
    pub const fn filter(&self) -> Option<&SearchFilter> {
        self.condition.filter.as_ref()
    }

    /// Converts an entry to the item of a result. It has the vector only if the projection names it.
    ///
    /// # Errors
    /// `InternalServerError` if the entry is malformed.
    pub fn project(&self, entry: &EncodedItem) -> Result<EncodedItem> {
        let name = self.index.attribute.as_str();
        let replace_vector = |new: &Item| entry.replace(&BTreeSet::from([name]), new);
        match &self.projection {
            None => replace_vector(&Item::new()),
            Some(projection) if projection.names_attribute(name) => {
                let list = to_list(self.index.packed_vector(entry)?)?;
                projection.project_stored(&replace_vector(&Item::from([(name.to_owned(), list)]))?)
            }
            Some(projection) => projection.project_stored(entry),
        }
    }

    /// Merges results: keeps the nearest that fit into an answer, and counts the capacity. Results
    /// with equal scores keep their order.
    #[must_use]
    pub fn answer(&self, mut results: Vec<SearchResult>) -> SearchVectorsAnswer {
        if self.index.distance == DistanceFunction::DotProduct {
            results.sort_by(|a, b| b.score.total_cmp(&a.score));
        } else {
            results.sort_by(|a, b| a.score.total_cmp(&b.score));
        }
        let (mut count, mut bytes) = (0, 0);
        for result in results.iter().take(self.top_k) {
            let total = bytes + result.item.as_bytes().len();
            if total > SEARCH_BYTES_MAX {
                break;
            }
            (count, bytes) = (count + 1, total);
        }
        results.truncate(count);
        let request_bytes = REQUEST_BYTES_MIN.max(size_of_val(self.vector()) + bytes) as u64;
        SearchVectorsAnswer { results, request_bytes }
    }
}

/// Checks the elements of a search vector.
///
/// # Errors
/// `ValidationException` if one is infinite or not a number.
pub fn check_finite(vector: &[f32]) -> Result<()> {
    if vector.iter().all(|element| element.is_finite()) { Ok(()) } else { Err(invalid_element()) }
}

/// The error for an invalid element of a search vector.
#[must_use]
pub fn invalid_element() -> Error {
    Error::validation(
        "Search vector contains invalid values. All values in the search vector must be a 32-bit \
         floating-point number attribute",
    )
}

/// The error for a read of an unknown index.
#[must_use]
pub fn no_such_index(name: &str) -> Error {
    Error::validation(format!("The table does not have the specified index: {name}"))
        .with_code(ErrorCode::IndexNotFound)
}

/// The error for a search of an index that does not have all items yet.
#[must_use]
pub fn backfilling(name: &str) -> Error {
    Error::validation(format!("Cannot search backfilling vector index: {name}"))
        .with_code(ErrorCode::IndexNotReady)
}

/// The error for another operation that reads a vector index. DynamoDB's text for Scan has no full
/// stop.
#[must_use]
pub fn unsupported_read(operation: &str) -> Error {
    let end = if operation == "Scan" { "" } else { "." };
    Error::validation(format!("{operation} operation not supported on this index type{end}"))
}
