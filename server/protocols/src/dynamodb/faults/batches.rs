//! Leaves a part of BatchGetItem or BatchWriteItem unprocessed.

use std::borrow::Cow;

use stator_model::api::{KeysAndAttributes, WriteRequest};
use stator_model::{Answer, Request};

/// The part of a batch that is not served, by table.
#[derive(Default)]
pub(super) struct Unprocessed {
    gets: Vec<(String, KeysAndAttributes)>,
    writes: Vec<(String, Vec<WriteRequest>)>,
}

/// The number of items for each table of a batch. Empty for other requests.
pub(super) fn sizes(request: &Request) -> Vec<usize> {
    match request {
        Request::BatchGetItem(it) => it.request_items.values().map(|get| get.keys.len()).collect(),
        Request::BatchWriteItem(it) => it.request_items.values().map(Vec::len).collect(),
        _ => Vec::new(),
    }
}

/// How many items of each table are served, if the tables at the positions `covered` lose their last
/// `items`, or else half. As in DynamoDB, at least one item is served.
fn served_sizes(mut sizes: Vec<usize>, covered: &[usize], items: Option<u32>) -> Vec<usize> {
    let half = covered.iter().map(|position| sizes[*position]).sum::<usize>().div_ceil(2);
    let all_but_one = sizes.iter().sum::<usize>().saturating_sub(1);
    let mut to_remove = items.map_or(half, |items| items as usize).min(all_but_one);
    for position in covered.iter().rev() {
        let removed = sizes[*position].min(to_remove);
        sizes[*position] -= removed;
        to_remove -= removed;
    }
    sizes
}

/// Divides a batch as [`served_sizes`] says.
pub(super) fn split<'a>(
    request: &'a Request,
    covered: &[usize],
    items: Option<u32>,
) -> (Cow<'a, Request>, Unprocessed) {
    let sizes = served_sizes(sizes(request), covered, items);
    let (mut served, mut rest) = (request.clone(), Unprocessed::default());
    match &mut served {
        Request::BatchGetItem(batch) => {
            for ((name, get), size) in batch.request_items.iter_mut().zip(sizes) {
                let keys = get.keys.split_off(size);
                rest.gets.push((name.clone(), KeysAndAttributes { keys, ..get.clone() }));
            }
            batch.request_items.retain(|_, get| !get.keys.is_empty());
            rest.gets.retain(|(_, get)| !get.keys.is_empty());
        }
        Request::BatchWriteItem(batch) => {
            for ((name, writes), size) in batch.request_items.iter_mut().zip(sizes) {
                rest.writes.push((name.clone(), writes.split_off(size)));
            }
            batch.request_items.retain(|_, writes| !writes.is_empty());
            rest.writes.retain(|(_, writes)| !writes.is_empty());
        }
        _ => {}
    }
    (Cow::Owned(served), rest)
}

impl Unprocessed {
    pub(super) fn add_to(self, answer: &mut Answer) {
        match answer {
            Answer::BatchGetItem(answer) => {
                for (name, mut get) in self.gets {
                    let keys = std::mem::take(&mut get.keys);
                    answer.responses.entry(name.clone()).or_default();
                    answer.unprocessed_keys.entry(name).or_insert(get).keys.extend(keys);
                }
            }
            Answer::BatchWriteItem(answer) => {
                for (name, writes) in self.writes {
                    answer.unprocessed_items.entry(name).or_default().extend(writes);
                }
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_covered_tables_lose_items_and_one_item_is_served() {
        assert_eq!(served_sizes(vec![5], &[0], None), [2]);
        assert_eq!(served_sizes(vec![3, 2], &[0, 1], Some(3)), [2, 0]);
        assert_eq!(served_sizes(vec![3, 2], &[0, 1], Some(25)), [1, 0]);
        assert_eq!(served_sizes(vec![3, 2], &[0], Some(25)), [0, 2]);
    }
}
