use proptest::prelude::*;
use proptest::sample::select;

use super::*;
use crate::api::{Request, Values};
use crate::codec::tests::seeded;
use crate::schema::KeyType;

fn index() -> VectorIndex {
    VectorIndex::new("similar", "v", 2, DistanceFunction::Cosine)
        .partitioned_by("h", KeyType::S)
        .filtered_by("s", KeyType::S)
        .filtered_by("n", KeyType::N)
}

fn number(text: &str) -> AttributeValue {
    AttributeValue::N(text.parse().unwrap())
}

/// A search with the placeholders that its condition uses.
fn search(condition: &str) -> SearchVectors {
    let texts =
        [(":a", "a"), (":b", "b"), (":empty", "")].map(|(k, v)| (k, AttributeValue::from(v)));
    let numbers = [(":1", "-1.5"), (":2", "2"), (":close", "2.000000000000000000000001")];
    let values = texts.into_iter().chain(numbers.map(|(k, v)| (k, number(v))));
    let values: Values =
        values.filter(|(k, _)| condition.contains(*k)).map(|(k, v)| (k.to_owned(), v)).collect();
    SearchVectors {
        search_condition_expression: (!condition.is_empty()).then(|| condition.to_owned()),
        expression_attribute_values: values,
        ..SearchVectors::new("songs", "similar", [1.0_f32, 0.0], 3)
    }
}

fn entry(s: Option<&str>, n: Option<&str>) -> Item {
    let packed = [0.1_f32, -2.0].into_iter().flat_map(f32::to_le_bytes).collect();
    let mut entry = Item::from([("h".into(), "a".into()), ("v".into(), AttributeValue::B(packed))]);
    entry.extend(s.map(|s| ("s".to_owned(), AttributeValue::from(s))));
    entry.extend(n.map(|n| ("n".to_owned(), number(n))));
    entry
}

fn accepts(search: &SearchVectors, entry: &Item) -> bool {
    let label = label_of(&index(), &EncodedItem::encode(entry)).unwrap();
    search.prepare(&index()).unwrap().filter().unwrap().matches(&label)
}

#[track_caller]
fn assert_refused(search: &SearchVectors, expected: &str) {
    let error = search.validate().and_then(|()| search.prepare(&index())).expect_err(expected);
    let condition = &search.search_condition_expression;
    assert!(error.message().contains(expected), "{condition:?}: {error}");
}

fn conditions() -> impl Strategy<Value = String> {
    const TESTS: &str = "s = :a; s <> :a; :empty = s; s IN (:a, :b); attribute_exists(s); \
        attribute_not_exists(n); n = :2; n <> :1; n < :2; n <= :2; n > :1; n >= :1; :2 > n; \
        :1 <= n; n BETWEEN :1 AND :2; n IN (:1, :2)";
    let tests: Vec<String> = TESTS.split("; ").map(str::to_owned).collect();
    select(tests).prop_recursive(4, 12, 2, |inner| {
        (inner.clone(), inner, 0..4_u8).prop_map(|(a, b, form)| match form {
            0 => format!("{a} AND {b}"),
            1 => format!("{a} OR {b}"),
            2 => format!("({a}) AND ({b})"),
            _ => format!("NOT ({a})"),
        })
    })
}

proptest! {
    #![proptest_config(seeded(500))]

    #[test]
    fn a_label_matches_if_a_filter_accepts_its_entry(
        before in conditions(),
        after in conditions(),
        s in select(vec![None, Some(""), Some("a"), Some("ab"), Some("b")]),
        n in select(vec![None, Some("-7"), Some("-1.5"), Some("0"), Some("2"), Some("1e100")]),
    ) {
        let (search, entry) = (search(&format!("({before}) AND h = :a AND ({after})")), entry(s, n));
        let filter = search.parse_expressions().unwrap().0.unwrap();
        prop_assert_eq!(accepts(&search, &entry), filter.holds(&entry));
    }
}

#[test]
fn numbers_compare_as_floats() {
    assert!(accepts(&search("h = :a AND n = :close"), &entry(None, Some("2"))));
}

#[test]
fn a_test_of_the_hash_attribute_needs_no_filter() {
    let prepared = search(":b = h").prepare(&index()).unwrap();
    assert_eq!(prepared.hash_value(), Some(&AttributeValue::from("b")));
    assert!(prepared.filter().is_none());
}

#[test]
fn invalid_conditions_are_refused_in_order() {
    const ONE_EQUAL: &str = "SearchConditionExpression must use = on the HASH attribute, not inside \
        OR or NOT; HASH attribute: h";
    const NESTED: &str = "Invalid SearchConditionExpression: SearchConditionExpression cannot have \
        conditions on nested attributes";
    for (condition, expected) in [
        ("", "must be provided when SearchSchema has a HASH key"),
        ("x = ", "Invalid SearchConditionExpression: Syntax error"),
        ("x = :a", "must have all HASH attributes"),
        ("h <> :a", ONE_EQUAL),
        ("h IN (:a)", ONE_EQUAL),
        ("h = :a AND h = :b", "must contain only one condition on the HASH attribute; to search"),
        ("h = :a AND h < :b", ONE_EQUAL),
        ("h = :a OR h = :b", ONE_EQUAL),
        ("h = :a OR s = :a", ONE_EQUAL),
        ("s = :a OR h = :a", ONE_EQUAL),
        ("h = :a AND n = :1 OR s = :a", ONE_EQUAL),
        ("(s = :a OR h = :a) AND n = :1", ONE_EQUAL),
        ("NOT (h = :a AND s = :a)", ONE_EQUAL),
        ("NOT (NOT h = :a)", ONE_EQUAL),
        ("h = :empty", "has 0 bytes"),
        (
            "h = :1",
            "Type of 'h' attribute in SearchConditionExpression (N) does not match type in search schema (S)",
        ),
        ("h = :a AND x = :a AND s < :a", "not in SearchSchema. Invalid attribute: x"),
        (
            "h = :a AND s < :1 AND x = :a",
            "attributes; operator: <, attribute: s, attribute type: S",
        ),
        ("h = :a AND n IN (:1, :a)", "Type of 'n' attribute"),
        ("h = :a AND s.x = :a", NESTED),
        ("h < :a AND attribute_exists(x[0])", NESTED),
        ("h = :a AND s IN (:a, n)", "The IN operator list must contain only expression attribute"),
        ("n BETWEEN :1 AND s", "The BETWEEN operator bounds must be expression attribute values"),
        ("h = s", "in SearchConditionExpression: Multiple attribute names used in one condition"),
        ("h = :a AND :a = :b", "No attribute names used in a condition"),
        ("begins_with(s, :a)", "is not allowed in a search condition; function: begins_with"),
        ("h = :a AND size(s) = :2", "function: size"),
    ] {
        assert_refused(&search(condition), expected);
    }
    let with_filters = |count| search(&format!("h = :a{}", " AND s = :a".repeat(count)));
    with_filters(49).prepare(&index()).unwrap();
    assert_refused(&with_filters(50), "too many conditions; number of conditions: 51, maximum: 50");
    let projection_expression = Some("a,,b".to_owned());
    let both = SearchVectors { projection_expression, ..search("x = ") };
    assert_refused(&both, "Invalid ProjectionExpression");
    let first = Request::from(search("s.x = :a")).first_error(no_such_index("similar"));
    assert_eq!(first.message(), NESTED);
}

#[test]
fn invalid_vectors_and_counts_are_refused() {
    for (search_vector, top_k, expected) in [
        (vec![], 1, "length greater than or equal to 1"),
        (vec![0.0; 4097], 1, "length less than or equal to 4096"),
        (vec![0.0; 4096], 100, "dimension 4096 does not match vector index dimension 2"),
        (vec![0.0, f32::NAN], 1, "Search vector contains invalid values"),
        (vec![f32::INFINITY, 0.0], 1, "Search vector contains invalid values"),
        (vec![0.0; 2], 0, "value greater than or equal to 1"),
        (vec![0.0; 2], 101, "Provided TopK value '101' is out of valid range"),
    ] {
        assert_refused(&SearchVectors { search_vector, top_k, ..search("h = :a") }, expected);
    }
}

#[test]
fn a_result_has_the_vector_only_if_the_projection_names_it() {
    let list = |texts: &[&str]| AttributeValue::L(texts.iter().copied().map(number).collect());
    for (projection, name, value) in [
        (None, "h", AttributeValue::from("a")),
        (Some("h, x"), "h", AttributeValue::from("a")),
        (Some("v"), "v", list(&["0.1", "-2"])),
        (Some("v[1]"), "v", list(&["-2"])),
    ] {
        let mut search = search("h = :a");
        search.projection_expression = projection.map(str::to_owned);
        let item =
            search.prepare(&index()).unwrap().project(&EncodedItem::encode(&entry(None, None)));
        assert_eq!(item.unwrap().decode(), Ok(Item::from([(name.to_owned(), value)])));
    }
}

#[test]
fn an_answer_has_the_nearest_results_that_fit() {
    for (distance, item_bytes, expected, request_bytes) in [
        (DistanceFunction::Euclidean, 1, vec![1.0, 2.0, 3.0], 1024),
        (DistanceFunction::DotProduct, 1000, vec![4.0, 3.0, 2.0], 3008),
        (DistanceFunction::Cosine, SEARCH_BYTES_MAX / 2, vec![1.0, 2.0], SEARCH_BYTES_MAX + 8),
    ] {
        let item = EncodedItem::from_bytes(vec![0_u8; item_bytes].into());
        let results = [2.0, 4.0, 1.0, 3.0].map(|score| SearchResult::new(item.clone(), score));
        let prepared = search("h = :a").prepare(&VectorIndex { distance, ..index() }).unwrap();
        let answer = prepared.answer(results.into());
        let scores: Vec<f64> = answer.results.iter().map(|result| result.score).collect();
        assert_eq!((scores, answer.request_bytes), (expected, request_bytes as u64));
    }
}
