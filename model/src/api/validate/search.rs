//! Validation of SearchVectors.

use super::expressions::check_placeholders;
use crate::api::SearchVectors;
use crate::error::{Error, Result};
use crate::limits::{SEARCH_RESULTS_MAX, VECTOR_DIMENSIONS_MAX};
use crate::search::check_finite;
use crate::shape::{Document, check};

impl SearchVectors {
    /// Checks everything that does not depend on the index.
    ///
    /// # Errors
    /// `ValidationException` with DynamoDB's text.
    pub fn validate(&self) -> Result<()> {
        const LENGTH_MAX: usize = VECTOR_DIMENSIONS_MAX as usize;
        let vector = match self.search_vector.len() {
            1..=LENGTH_MAX => Document::Present,
            length => Document::List(vec![Document::Present; length.min(LENGTH_MAX + 1)]),
        };
        let request = [
            Document::text("TableName", &self.table_name),
            Document::text("IndexName", &self.index_name),
            ("SearchVector".into(), vector),
            Document::optional_number("TopK", Some(self.top_k)),
        ];
        check("SearchVectors", &request)?;
        check_placeholders(
            self.search_condition_expression.is_some(),
            self.projection_expression.is_some(),
            &self.expression_attribute_names,
            &self.expression_attribute_values,
        )?;
        check_finite(&self.search_vector)?;
        if self.top_k > SEARCH_RESULTS_MAX {
            return Err(Error::validation(format!(
                "Provided TopK value '{}' is out of valid range. The value must be between 1 and \
                 {SEARCH_RESULTS_MAX} inclusive",
                self.top_k
            )));
        }
        Ok(())
    }
}
