//! Reads a page of changes from all shards of a stream, and follows the shards that split (R69).

use stator_model::api::{GetRecordsAnswer, Shard, WatchAnswer};
use stator_model::limits::GET_RECORDS_BYTES_MAX;
use stator_model::stream::{SequenceNumber, ShardId, ShardIterator, StreamArn, WatchPlace};
use stator_model::{Error, ErrorKind, Result};

use crate::serve::streams::{answered, bytes_of};

/// The shards of streams.
pub(super) trait Shards {
    /// Reads the changes from a position on, for an answer that has `answered_bytes` already.
    async fn read(
        &self,
        stream: &StreamArn,
        from: (ShardId, SequenceNumber),
        answered_bytes: usize,
    ) -> Result<GetRecordsAnswer>;

    async fn list(&self, stream: &StreamArn) -> Result<Vec<Shard>>;
}

/// Reads the next changes of each shard until a page is full. The next request starts with the
/// remaining shards. Shards that no node serves now come last, so that the others do not wait
/// for them.
pub(super) async fn next_changes(source: &impl Shards, place: WatchPlace) -> Result<WatchAnswer> {
    let WatchPlace { stream, copying, shards } = place;
    let mut answer = WatchAnswer { has_all_items: true, is_all: true, ..WatchAnswer::default() };
    let mut bytes = 0;
    let (mut left, mut read, mut unserved) = (Vec::new(), Vec::new(), Vec::new());
    let (mut failure, mut ended) = (None, Vec::new());
    for (shard, next) in shards {
        if bytes >= GET_RECORDS_BYTES_MAX {
            answer.is_all = false;
            left.push((shard, next));
            continue;
        }
        match source.read(&stream, (shard, next), bytes).await {
            Ok(page) => {
                answer.is_all &= page.records.is_empty();
                bytes += bytes_of(&page.records);
                answer.records.extend(page.records);
                let next = page.next_shard_iterator.and_then(|next| next.parse().ok());
                ended.extend(next.is_none().then(|| shard.to_string()));
                read.extend(next.map(|next: ShardIterator| (shard, next.next)));
            }
            Err(error) if is_temporary(&error) => {
                unserved.push((shard, next));
                failure = Some(error);
            }
            Err(error) => return Err(error),
        }
    }
    // Fail only if every remaining shard was unavailable.
    if let Some(error) = failure.filter(|_| left.is_empty() && read.is_empty() && ended.is_empty())
    {
        return Err(error);
    }
    if !ended.is_empty() {
        let children = children(&source.list(&stream).await?, &ended)?;
        answer.is_all &= children.is_empty();
        left.extend(children);
    }
    left.append(&mut read);
    left.append(&mut unserved);
    let place = WatchPlace { stream, copying, shards: left };
    answer.place = (!place.shards.is_empty()).then(|| place.to_string());
    Ok(answer)
}

/// The starts of the shards that continue those that have ended (R69). Unlike the oldest position,
/// they exclude the parent, and fail if changes are trimmed.
fn children(shards: &[Shard], ended: &[String]) -> Result<Vec<(ShardId, SequenceNumber)>> {
    let is_child =
        |shard: &&Shard| shard.parent_shard_id.as_ref().is_some_and(|it| ended.contains(it));
    let start = |shard: &Shard| -> Result<(ShardId, SequenceNumber)> {
        let first = shard.starting_sequence_number.as_deref().unwrap_or_default();
        Ok((answered(&shard.shard_id)?, answered(first)?))
    };
    shards.iter().filter(is_child).map(start).collect()
}

/// Whether an error is temporary, so that the shard can be read later.
fn is_temporary(error: &Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::Unavailable | ErrorKind::Throttling | ErrorKind::DeadlineExceeded
    )
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use super::*;

    const FIRST: SequenceNumber = SequenceNumber { index: 7, ordinal: 0 };

    /// Shard 1 has split into 2 and 3, and 2 into 4. Each parent ends at its second read.
    #[derive(Default)]
    struct Split(RefCell<Vec<u64>>);

    impl Shards for Split {
        async fn read(
            &self,
            stream: &StreamArn,
            (shard, next): (ShardId, SequenceNumber),
            _: usize,
        ) -> Result<GetRecordsAnswer> {
            assert_eq!(next == FIRST, shard.0 > 1, "a child starts at its first number");
            let is_open = shard.0 > 2 || !self.0.borrow().contains(&shard.0);
            self.0.borrow_mut().push(shard.0);
            let next = ShardIterator { stream: stream.clone(), shard, next, given_ms: 0 };
            let next_shard_iterator = is_open.then(|| next.to_string());
            Ok(GetRecordsAnswer { next_shard_iterator, ..GetRecordsAnswer::default() })
        }

        async fn list(&self, _: &StreamArn) -> Result<Vec<Shard>> {
            let name = |number| ShardId(number).to_string();
            let shard = |(own, parent): (u64, Option<u64>)| Shard {
                shard_id: name(own),
                parent_shard_id: parent.map(name),
                starting_sequence_number: Some(FIRST.to_string()),
                ..Shard::default()
            };
            Ok([(1, None), (2, Some(1)), (3, Some(1)), (4, Some(2))].map(shard).into())
        }
    }

    #[tokio::test]
    async fn a_watch_reads_the_children_of_a_shard_after_its_end() {
        let stream =
            "arn:aws:dynamodb:local:000000000000:table/music/stream/2026-01-01T00:00:00.000";
        let shards = vec![(ShardId(1), SequenceNumber::default())];
        let mut place = WatchPlace { stream: stream.parse().unwrap(), copying: None, shards };
        let (source, mut is_all) = (Split::default(), Vec::new());
        for _ in 0..5 {
            let answer = next_changes(&source, place).await.unwrap();
            place = answer.place.expect("the stream goes on").parse().unwrap();
            is_all.push(answer.is_all);
        }
        assert_eq!(source.0.into_inner(), [1, 1, 2, 3, 2, 3, 4, 3]);
        assert_eq!(is_all, [true, false, true, false, true], "a new shard may have changes");
    }
}
