//! Reads the shards of a stream at the same time, but a parent before its children (R69).

use std::collections::BTreeSet;

use futures::stream::{self, BoxStream, SelectAll, Stream, StreamExt as _, TryStreamExt as _};
use stator_model::api::Shard;
use tokio::time::sleep;

use super::is_temporary;
use super::shard::{Change, PAUSE_MAX, ShardReader};
use crate::Client;
use crate::error::Result;

/// The id of a shard with its next change, or with `None` at its end.
pub(super) type Event = (String, Option<Change>);

pub(super) struct Lineage {
    client: Client,
    stream_arn: String,
    /// The last listing.
    shards: Vec<Shard>,
    /// The shards that have had a reader, and those of them that have not ended.
    known: BTreeSet<String>,
    unfinished: BTreeSet<String>,
    /// The readers that have not started, with the parents of their shards.
    waiting: Vec<(Option<String>, ShardReader)>,
    reading: SelectAll<BoxStream<'static, Result<Event>>>,
}

impl Lineage {
    /// The events of these shards and of all later ones, until the first error.
    pub(super) fn events(
        client: &Client,
        stream_arn: &str,
        first: Vec<(Shard, ShardReader)>,
    ) -> impl Stream<Item = Result<Event>> + use<> {
        let (client, stream_arn) = (client.clone(), stream_arn.to_owned());
        let (shards, known, unfinished, waiting, reading) = Default::default();
        let mut lineage = Self { client, stream_arn, shards, known, unfinished, waiting, reading };
        for (shard, reader) in first {
            lineage.add(&shard, reader);
            lineage.shards.push(shard);
        }
        lineage.start_readers();
        stream::try_unfold(lineage, |mut lineage| async move {
            let event = lineage.reading.try_next().await?;
            if let Some((shard_id, None)) = &event {
                lineage.continue_after(shard_id).await?;
            }
            Ok(event.map(|event| (event, lineage)))
        })
    }

    fn add(&mut self, shard: &Shard, reader: ShardReader) {
        if self.known.insert(shard.shard_id.clone()) {
            self.unfinished.insert(shard.shard_id.clone());
            self.waiting.push((shard.parent_shard_id.clone(), reader));
        }
    }

    fn start_readers(&mut self) {
        let waits = |parent: &String| self.unfinished.contains(parent);
        for (_, reader) in
            self.waiting.extract_if(.., |(parent, _)| !parent.as_ref().is_some_and(waits))
        {
            let (id, last) = (reader.shard_id.clone(), (reader.shard_id.clone(), None));
            let changes = reader.changes().map_ok(move |change| (id.clone(), Some(change)));
            self.reading.push(changes.chain(stream::iter([Ok(last)])).boxed());
        }
    }

    async fn continue_after(&mut self, ended: &str) -> Result<()> {
        // A listing that shows the end of a shard also shows its children.
        let has_end =
            |shard: &Shard| shard.shard_id == ended && shard.ending_sequence_number.is_some();
        if !self.shards.iter().any(has_end) {
            let mut failures = 0;
            let shards = loop {
                match self.client.shards_after(&self.stream_arn, &[ended.to_owned()].into()).await {
                    Err(error) if is_temporary(&error, &mut failures) => sleep(PAUSE_MAX).await,
                    shards => break shards?,
                }
            };
            for shard in &shards {
                self.add(shard, ShardReader::after_parent(&self.client, &self.stream_arn, shard));
            }
            self.shards = shards;
        }
        self.unfinished.remove(ended);
        self.start_readers();
        Ok(())
    }
}
