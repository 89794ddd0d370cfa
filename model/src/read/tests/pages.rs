//! The contents of pages, and where they end.

use std::ops::ControlFlow;

use super::*;
use crate::api::{QueryAnswer, ScanAnswer, Select};
use crate::expiry::Hidden;
use crate::key::KeyRange;
use crate::limits::PAGE_BYTES_MAX;

/// Adds these items to a page until it is full.
fn page(query: &Query, items: impl IntoIterator<Item = (Bytes, EncodedItem)>) -> Page {
    let prepared = query.prepare(&schema()).unwrap();
    let mut page = prepared.page();
    for (key, item) in items {
        if page.push(key, item).unwrap() == ControlFlow::Break(()) {
            assert!(page.is_full());
            break;
        }
    }
    page.finish(false).unwrap()
}

#[test]
fn a_page_without_filter_and_projection_passes_bytes_through() {
    let (bytes, item) = stored(1, 0);
    let answer = page(&query("", &[]), [(bytes, item.clone())]);
    assert_eq!(answer.items[0].as_bytes().as_ptr(), item.as_bytes().as_ptr());
    assert_eq!((answer.count, answer.scanned_count), (1, 1));
    assert_eq!(answer.last_evaluated_key, None);
    let empty = page(&query("", &[]), []);
    assert_eq!(empty, Page::default());
}

#[test]
fn the_limit_counts_what_was_read() {
    let limited = |limit, filter: Option<&str>| Query {
        limit: Some(limit),
        filter_expression: filter.map(str::to_owned),
        expression_attribute_values: Values::from([
            (":p".to_owned(), "p".into()),
            (":a".to_owned(), 1.into()),
        ])
        .into_iter()
        .filter(|(placeholder, _)| placeholder == ":p" || filter.is_some())
        .collect(),
        ..query("", &[])
    };
    let items = || (0..10).map(|sk| stored(sk, 0));
    let answer = page(&limited(4, None), items());
    assert_eq!((answer.count, answer.scanned_count), (4, 4));
    assert_eq!(answer.last_evaluated_key, Some(key("p", 3)));
    let filtered = page(&limited(4, Some("x = :a")), items());
    assert_eq!((filtered.count, filtered.scanned_count), (2, 4));
    assert_eq!(filtered.items.len(), 2);
    assert_eq!(filtered.last_evaluated_key, Some(key("p", 3)));
    // A page that reaches its limit has a `last_evaluated_key`, even if no items follow.
    let exact = page(&limited(10, None), items());
    assert_eq!(exact.last_evaluated_key, Some(key("p", 9)));
    let short = page(&limited(11, None), items());
    assert_eq!((short.count, short.last_evaluated_key), (10, None));
}

#[test]
fn a_page_ends_with_the_item_that_exceeds_one_megabyte() {
    let fill = 100 * 1024;
    let size = stored(0, fill).1.check().unwrap().size;
    let expected = PAGE_BYTES_MAX.div_ceil(size) as u32;
    for filter in [None, some("attribute_exists(nothing)")] {
        let query = Query { filter_expression: filter.clone(), ..query("", &[]) };
        let answer = page(&query, (0..20).map(|sk| stored(sk, fill)));
        assert_eq!(answer.scanned_count, expected);
        assert_eq!(answer.count, if filter.is_some() { 0 } else { expected });
        assert_eq!(answer.last_evaluated_key, Some(key("p", i64::from(expected) - 1)));
    }
}

#[test]
fn a_full_page_ignores_further_items() {
    let prepared = Query { limit: Some(1), ..query("", &[]) }.prepare(&schema()).unwrap();
    let mut page = prepared.page();
    for sk in 0..3 {
        let (key, item) = stored(sk, 0);
        assert_eq!(page.push(key, item).unwrap(), ControlFlow::Break(()));
    }
    assert_eq!(page.scanned_count(), 1);
    assert_eq!(page.finish(false).unwrap().last_evaluated_key, Some(key("p", 0)));
}

#[test]
fn a_stopped_page_has_a_last_evaluated_key() {
    let prepared = query("", &[]).prepare(&schema()).unwrap();
    let mut page = prepared.page();
    let (bytes, item) = stored(7, 0);
    assert_eq!(page.push(bytes, item).unwrap(), ControlFlow::Continue(()));
    assert_eq!(page.finish(true).unwrap().last_evaluated_key, Some(key("p", 7)));
    assert_eq!(prepared.page().finish(true).unwrap().last_evaluated_key, None);
}

#[test]
fn a_page_projects_or_only_counts() {
    let projected = Query { projection_expression: some("x"), ..query("", &[]) };
    let answer = QueryAnswer::from(page(&projected, [stored(1, 0)]));
    assert_eq!(answer.items, [EncodedItem::encode(&item([("x", 1.into())]))]);
    let counted = Query { select: Some(Select::Count), ..query("", &[]) };
    let answer = ScanAnswer::from(page(&counted, [stored(1, 0), stored(2, 0)]));
    assert_eq!((answer.items.len(), answer.count, answer.scanned_count), (0, 2, 2));
}

#[test]
fn expired_items_count_as_read_but_are_hidden() {
    const YEARS: i64 = 365 * 24 * 60 * 60;
    let now = 50 * YEARS;
    // Only the first two times count as expired. The third is in the future, and the fourth is
    // ignored because it is over five years old.
    let ends = [now - 1, now, now + 1, now - 6 * YEARS];
    let stored = |sk: i64, ends: AttributeValue| {
        let mut item = key("p", sk);
        item.insert("ends".to_owned(), ends);
        EncodedItem::encode(&item)
    };
    let mut items: Vec<_> = (0..).zip(ends).map(|(sk, ends)| stored(sk, ends.into())).collect();
    items.push(stored(4, "1".into()));
    let hidden = Some(Hidden { attribute: "ends".to_owned(), now: now.unsigned_abs() });
    let prepared = query("", &[]).prepare(&schema()).unwrap().without(hidden.clone());
    let mut page = prepared.page();
    for (sk, item) in (0..).zip(&items) {
        let pushed = page.push(encoded_key("p", sk).bytes().clone(), item.clone()).unwrap();
        assert_eq!(pushed, ControlFlow::Continue(()));
    }
    let page = page.finish(false).unwrap();
    assert_eq!((page.count, page.scanned_count), (3, 5));
    assert_eq!(page.items, items[2..]);
    let get = GetItem { key: key("p", 0), ..GetItem::default() };
    let get = PreparedGet { hidden, ..get.prepare(&schema()).unwrap() };
    assert_eq!(get.answer(Some(items[0].clone())).unwrap().item, None);
    assert_eq!(get.answer(Some(items[2].clone())).unwrap().item.as_ref(), Some(&items[2]));
}

#[test]
fn an_unreadable_stored_item_is_an_internal_error() {
    let prepared = query("", &[]).prepare(&schema()).unwrap();
    let not_an_item = EncodedItem::from_bytes(b"not an item".as_slice().into());
    let error = prepared.page().push(Bytes::new(), not_an_item).unwrap_err();
    assert_eq!(error.kind(), ErrorKind::InternalServerError);
    let mut page = prepared.page();
    let _ = page.push(Bytes::from_static(b"no key"), stored(1, 0).1).unwrap();
    assert_eq!(page.finish(true).unwrap_err().kind(), ErrorKind::InternalServerError);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    /// Consecutive pages of any size return every item once, in order, in both directions.
    #[test]
    fn consecutive_pages_return_all_items(count in 0..20i64, limit in 1..7u32, forward: bool) {
        let mut all: Vec<_> = (0..count).map(|sk| stored(sk, 0)).collect();
        if !forward {
            all.reverse();
        }
        let mut seen = Vec::new();
        let mut start = None;
        loop {
            let query = Query {
                limit: Some(limit),
                exclusive_start_key: start,
                scan_index_forward: forward,
                ..query("", &[])
            };
            let range: KeyRange = query.prepare(&schema()).unwrap().range;
            let rest = all.iter().filter(|(key, _)| range.contains(key)).cloned();
            let answer = page(&query, rest);
            seen.extend(answer.items);
            prop_assert!(seen.len() <= all.len(), "pages repeat items");
            start = answer.last_evaluated_key;
            if start.is_none() {
                break;
            }
        }
        let all: Vec<_> = all.into_iter().map(|(_, item)| item).collect();
        prop_assert_eq!(seen, all);
    }
}
