//! Reads the calls of a truncated table's partition, for its successor (R96).

use bytes::Bytes;
use stator_storage::partition::calls::CallPage;
use stator_storage::partition::transactions::Step;
use stator_storage::partition::transactions::records::{Record as _, Summary};

use super::{Calls, losses_before};
use crate::Replica;
use crate::transactions::{Failure, Reply};

impl Calls {
    pub(super) async fn read_page(
        &self,
        replica: &Replica,
        from: Bytes,
        deadline_ns: u64,
    ) -> Result<Reply, Failure> {
        let (retention, _) = self.retention();
        let losses = losses_before(replica.view.applied());
        let read = self.read_data(replica, move |reader, spec, _| {
            let summary = Summary::read(reader, &Summary::key(spec.group))?.unwrap_or_default();
            Ok((summary, CallPage::read(reader, spec, (&from, CallPage::BYTES), retention)?))
        });
        let (Summary { is_closed, call_gap: gap, .. }, (mut page, next)) = read.await?;
        if !is_closed {
            // The deletion has not waited for this partition. The next request finds it closed.
            self.transactions.step(replica, Step::Close, deadline_ns).await?;
            return Err(Failure::NotHere(None));
        }
        let until_ms = if gap.losses < losses { retention.now_ms } else { gap.until_ms };
        if next.is_none() && until_ms > retention.from_ms {
            page.gap_until_ms = until_ms;
        }
        Ok(Reply::Calls(Box::new(page), next))
    }
}
