//! Lets a client's operation on records take effect once.
//!
//! The one write that decides the operation carries the client's call, so the catalog's partition
//! remembers it like a write of an item (R92). A retry first probes that record. The probe finds
//! the earlier write, or sets the fence that keeps earlier attempts from writing (R93).

use futures::future::BoxFuture;
use stator_catalog::calls;
use stator_catalog::client::{CatalogClient, CatalogTransport as _};
use stator_model::api::UpdateItem;
use stator_model::call::CallAttempt;
use stator_model::error::ErrorCode;
use stator_model::{AttributeValue, Error, ErrorKind, Item, Result};

use super::{CatalogRoute, Records};
use crate::context::CallContext;

/// Which attempt of a call has applied an operation.
pub enum AppliedBy<T> {
    /// This attempt, with its result.
    This(T),
    /// An earlier attempt, with the note of its write if that is kept.
    Earlier(Option<AttributeValue>),
}

/// The error of a retry whose answer would describe something that no longer exists.
pub fn answer_lost(subject: &str) -> Error {
    let what = format!(
        "An earlier attempt of this call was applied, and {subject} was deleted or replaced since. \
         This attempt changed nothing"
    );
    Error::new(ErrorKind::AnswerLost, what).with_code(ErrorCode::AlreadyApplied)
}

impl Records {
    /// Like [`Records::client`], for the write that decides an operation. A call may write each
    /// record only once through it, because a second write would count as a retry.
    pub fn client_in_call(&self, cx: &CallContext) -> CatalogClient<CatalogRoute<'_>> {
        let mut client = self.client(cx);
        client.0.cx.call = cx.call;
        client
    }

    /// Runs `operation`, unless an earlier attempt of the call has written the record with this key.
    /// `operation` must write that record through [`Records::client_in_call`].
    pub fn once<'a, T: Send + 'a>(
        &'a self,
        key: Item,
        cx: &'a CallContext,
        operation: BoxFuture<'a, Result<T>>,
    ) -> BoxFuture<'a, Result<AppliedBy<T>>> {
        Box::pin(async move {
            let Some(call) = cx.call.filter(|call| call.is_retry()) else {
                return operation.await.map(AppliedBy::This);
            };
            if let Some(note) = if_found(self.write_in_call(calls::probe(key.clone()), cx).await)? {
                return Ok(AppliedBy::Earlier(note));
            }
            match operation.await {
                // Attempts without numbers overtake each other, so another may have caused the error.
                Err(error) if call.number == CallAttempt::UNNUMBERED => {
                    let note = self.write_in_call(calls::probe(key), cx).await;
                    note.map(AppliedBy::Earlier).map_err(|_| error)
                }
                result => result.map(AppliedBy::This),
            }
        })
    }

    /// Stores a note for the retries of the call, unless an earlier attempt has stored one. Returns
    /// the stored note. `None` if the call has no id, or an earlier note was too large.
    pub async fn keep_note(
        &self,
        note: AttributeValue,
        cx: &CallContext,
    ) -> Result<Option<AttributeValue>> {
        let Some(call) = cx.call else { return Ok(None) };
        self.write_in_call(calls::keep(call, note), cx).await
    }

    /// The note that an earlier attempt of the call has passed to [`Records::keep_note`].
    pub async fn kept_note(&self, cx: &CallContext) -> Result<Option<AttributeValue>> {
        let probed = self.write_in_call(calls::probe(calls::notes_key()), cx).await;
        if_found(probed).map(Option::flatten)
    }

    /// Returns the note of the attempt that has applied the write, if it is kept.
    async fn write_in_call(
        &self,
        request: UpdateItem,
        cx: &CallContext,
    ) -> Result<Option<AttributeValue>> {
        let client = self.client_in_call(cx);
        match client.0.update(request).await {
            Err(error) if error.code() == Some(ErrorCode::AlreadyApplied) => Ok(None),
            attributes => calls::note_in(attributes?),
        }
    }
}

/// The result of a probe. `None` if its condition has failed.
fn if_found<T>(probed: Result<T>) -> Result<Option<T>> {
    match probed {
        Err(error) if error.kind() == ErrorKind::ConditionalCheckFailed => Ok(None),
        probed => probed.map(Some),
    }
}
