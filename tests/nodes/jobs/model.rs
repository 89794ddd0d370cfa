//! The items that a table must have, in DynamoDB's JSON.

use std::collections::BTreeMap;

use serde_json::{Value, json};

const ITEMS: usize = 36;
/// With this, each of two partitions fills several files of a simulated export (4 KiB).
const PAD_BYTES: usize = 500;
/// The key of the index. Some items lack it.
pub(super) const INDEX_KEY: &str = "shelf";

#[derive(Clone, Default)]
pub(super) struct Model {
    items: BTreeMap<String, Value>,
    round: usize,
}

impl Model {
    /// Changes the items, and returns the requests that do the same to a table. The first round
    /// puts all items. Each later one replaces or deletes a quarter of them.
    pub(super) fn next_writes(&mut self) -> Vec<Value> {
        let (round, mut writes) = (self.round, Vec::new());
        for number in (0..ITEMS).filter(|number| round == 0 || number % 4 == round % 4) {
            let id = format!("item-{number}");
            let mut item = json!({"id": {"S": id}});
            if round > 0 && (number + round) % 3 == 1 {
                writes.push(json!({"DeleteRequest": {"Key": item}}));
                self.items.remove(&id);
                continue;
            }
            item["round"] = json!({"N": round.to_string()});
            item["text"] = json!({"S": "x".repeat(PAD_BYTES)});
            let shelf = (number + round) % 5;
            if shelf > 0 {
                item[INDEX_KEY] = json!({"N": shelf.to_string()});
            }
            writes.push(json!({"PutRequest": {"Item": item}}));
            self.items.insert(id, item);
        }
        self.round += 1;
        writes
    }

    /// The items of the index.
    pub(super) fn indexed(mut self) -> Self {
        self.items.retain(|_, item| item.get(INDEX_KEY).is_some());
        self
    }

    /// Checks that `what` has each item once, and no others.
    pub(super) fn compare(&self, what: &str, items: &[Value]) -> Result<(), String> {
        let mut found = BTreeMap::new();
        for item in items {
            let id = item["id"]["S"].as_str().unwrap_or_default().to_owned();
            if found.insert(id, item.clone()).is_some() {
                return Err(format!("{what} repeats the item {}", item["id"]));
            }
        }
        for id in self.items.keys().chain(found.keys()) {
            let [actual, expected] = [found.get(id), self.items.get(id)];
            if actual != expected {
                let (has, wanted) = (found.len(), self.items.len());
                let (actual, expected) = (json!(actual), json!(expected));
                return Err(format!(
                    "{what} has {has} of {wanted} items, and {id} is {actual} instead of {expected}"
                ));
            }
        }
        Ok(())
    }
}
