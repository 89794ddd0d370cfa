//! TransactWriteItems and TransactGetItems.

use stator_model::api::{
    TransactGetItems, TransactGetItemsAnswer, TransactWriteItems, TransactWriteItemsAnswer,
};
use stator_model::{Error, Result};

use crate::context::CallContext;
use crate::serve::Service;

impl Service {
    /// Applies all actions, or none.
    pub(crate) async fn transact_write_items(
        &self,
        _: &TransactWriteItems,
        _: &CallContext,
    ) -> Result<TransactWriteItemsAnswer> {
        Err(Error::internal("Transactions have no handler"))
    }

    /// Reads items at one point in time.
    pub(crate) async fn transact_get_items(
        &self,
        _: &TransactGetItems,
        _: &CallContext,
    ) -> Result<TransactGetItemsAnswer> {
        Err(Error::internal("Transactions have no handler"))
    }
}
