//! Measures encoding, checking and decoding an item, and reading one attribute. `check` and
//! `attribute` matter most: every write is checked once, and reads return items without decoding
//! them.

use std::hint::black_box;

use criterion::{Criterion, Throughput};
use stator::{AttributeValue, EncodedItem, Item};

use crate::Measure as _;

/// An item as in benchmarks: a key and a long text.
fn plain() -> Item {
    Item::from([
        ("pk".to_owned(), AttributeValue::from("user0123456789abcdef")),
        ("field0".to_owned(), AttributeValue::from("x".repeat(400))),
    ])
}

/// An item as in applications: numbers, flags and a list of maps.
fn rich() -> Item {
    let line = |n: i64| {
        AttributeValue::from(Item::from([
            ("article".to_owned(), AttributeValue::from(format!("article-{n}"))),
            ("count".to_owned(), AttributeValue::from(n)),
            ("gift".to_owned(), AttributeValue::from(n % 2 == 0)),
        ]))
    };
    let mut item = Item::from([
        ("pk".to_owned(), AttributeValue::from("order-4711")),
        ("lines".to_owned(), AttributeValue::from((0..10).map(line).collect::<Vec<_>>())),
    ]);
    for n in 0..10 {
        item.insert(format!("total{n}"), AttributeValue::from(n * 1_000_003));
    }
    item
}

fn codec(criterion: &mut Criterion, name: &str, item: &Item) {
    let encoded = EncodedItem::encode(item);
    let mut group = criterion.benchmark_group(format!("item/{name}"));
    group.throughput(Throughput::Bytes(encoded.as_bytes().len() as u64));
    group.measure("encode", |b| b.iter(|| EncodedItem::encode(black_box(item))));
    group.measure("check", |b| b.iter(|| black_box(&encoded).check()));
    group.measure("attribute", |b| b.iter(|| black_box(&encoded).attribute("pk")));
    group.measure("decode", |b| b.iter(|| black_box(&encoded).decode()));
    group.finish();
}

pub(crate) fn run(criterion: &mut Criterion) {
    codec(criterion, "plain", &plain());
    codec(criterion, "rich", &rich());
}
