//! Counts the items of a reading transaction against the node's memory for requests.
//!
//! Their size is known only after they are read, and they outlive the call that has read them. So
//! the items themselves hold the reservation, until the last one is dropped.

use std::sync::Arc;

use bytes::Bytes;
use stator_model::api::Memory;
use stator_model::{EncodedItem, Result};
use stator_replicas::transactions::{Reply, Results, Verdict};

use crate::serve::Service;
use crate::throttling::Permit;

/// Items up to this size in total need no reservation of their own.
const FREE_BYTES: usize = 16 << 10;

struct ReservedItem {
    bytes: Bytes,
    _permit: Arc<Permit>,
}

impl AsRef<[u8]> for ReservedItem {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Service {
    /// Reserves memory for the items in another node's reply.
    ///
    /// # Errors
    /// As for [`Service::admit_items`].
    pub(super) fn admit_reply(&self, mut reply: Option<Reply>) -> Result<Option<Reply>> {
        match &mut reply {
            Some(Reply::Prepared(results, _)) => self.admit_items(std::slice::from_mut(results))?,
            Some(Reply::Verdict(Verdict::Evaluated(all))) => self.admit_items(all)?,
            _ => {}
        }
        Ok(reply)
    }

    /// Reserves memory for the items that were read. A writing transaction reads none.
    ///
    /// # Errors
    /// `ThrottlingException` if the node has no memory for them.
    pub(super) fn admit_items(&self, results: &mut [Results]) -> Result<()> {
        let effects = results.iter_mut().flatten().flatten();
        let items: Vec<_> = effects.filter_map(|effect| effect.item.as_mut()).collect();
        let bytes: usize = items.iter().map(|item| item.as_bytes().len()).sum();
        if bytes <= FREE_BYTES {
            return Ok(());
        }
        let permit = Arc::new(self.admission.admit(Memory::Message, bytes)?);
        for item in items {
            let reserved = ReservedItem { bytes: item.as_bytes().clone(), _permit: permit.clone() };
            *item = EncodedItem::from_bytes(Bytes::from_owner(reserved));
        }
        Ok(())
    }
}
