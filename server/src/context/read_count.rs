//! Counts the items that a statement reads before its filter. The console shows this number, and
//! DynamoDB's answer has no field for it.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use stator_model::Result;
use stator_model::api::Answer;

use super::CallContext;

impl CallContext {
    pub(crate) fn with_read_count(self) -> Self {
        Self { read_count: Some(Arc::default()), ..self }
    }

    /// Adds the items that one request of the statement has read.
    pub(crate) fn count_read(&self, answer: &Result<Answer>) {
        let Some(count) = &self.read_count else { return };
        let read = match answer {
            Ok(Answer::GetItem(got)) => got.item.is_some().into(),
            Ok(Answer::Query(page)) => page.scanned_count,
            Ok(Answer::Scan(page)) => page.scanned_count,
            _ => 0,
        };
        count.fetch_add(read.into(), Relaxed);
    }

    pub(crate) fn read_count(&self) -> u64 {
        self.read_count.as_ref().map_or(0, |count| count.load(Relaxed))
    }
}
