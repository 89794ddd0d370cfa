//! Vector searches, compared with an exact scan of the written items.

use std::collections::{BTreeMap, BTreeSet};

use stator::request::search::{ScoredItem, SearchVectorsBuilder};
use stator::{AttributeValue, Client, DistanceFunction, ErrorKind, KeyType, Select, VectorIndex};
use stator_sim::rng::Rng;
use stator_test_support::wait::Wait;

use super::deployments::{Deployment, table_name};
use super::tables::assert_refused;

const INDEX: &str = "similar";

async fn table_with(deployment: Deployment, index: VectorIndex) -> (Client, String) {
    let (client, name) = (deployment.client().await, table_name());
    let create = client.create_table().table_name(&name).partition_key("id", KeyType::N);
    create.partitions(2).vector_index(index).send().await.expect("created");
    client.wait_until_active(&name).await.expect("active");
    client.wait_until_indexed(&name, INDEX).await.expect("indexed");
    (client, name)
}

fn list(vector: &[f32]) -> AttributeValue {
    AttributeValue::L(vector.iter().copied().map(AttributeValue::from).collect())
}

/// Repeats a search until its results are right. It can miss the writes through another node.
async fn check(
    search: SearchVectorsBuilder,
    expected: &str,
    is_right: impl Fn(&[ScoredItem]) -> bool,
) {
    let wait = Wait::start();
    loop {
        let found = search.clone().send().await.expect(expected).results;
        if is_right(&found) {
            return;
        }
        wait.again(format!("expected {expected}, found {found:?}")).await;
    }
}

struct Product {
    vector: Option<[f32; 4]>,
    shop: Option<u64>,
    price: Option<u64>,
}

/// A condition on the value `:p`, and the same as a function of an item's price and that value.
type Filter = (&'static str, fn(Option<u64>, u64) -> bool);

const FILTERS: [Filter; 5] = [
    ("", |_, _| true),
    ("price = :p", |price, value| price == Some(value)),
    ("price <> :p", |price, value| price != Some(value)),
    ("price < :p", |price, value| price.is_some_and(|it| it < value)),
    ("NOT price >= :p", |price, value| price.is_none_or(|it| it < value)),
];

fn random_vector(rng: &mut Rng) -> [f32; 4] {
    std::array::from_fn(|_| (rng.below(2000) as f32 - 999.5) / 1000.0)
}

/// The score, negated if a higher one is nearer.
fn exact_distance(function: DistanceFunction, a: [f32; 4], b: [f32; 4]) -> f64 {
    let dot = |a: [f32; 4], b: [f32; 4]| -> f64 {
        a.into_iter().zip(b).map(|(a, b)| f64::from(a) * f64::from(b)).sum()
    };
    match function {
        DistanceFunction::Cosine => 1.0 - dot(a, b) / (dot(a, a) * dot(b, b)).sqrt(),
        DistanceFunction::Euclidean => (dot(a, a) + dot(b, b) - 2.0 * dot(a, b)).sqrt(),
        _ => -dot(a, b),
    }
}

/// A table, and the items that it must contain.
struct Model {
    client: Client,
    table: String,
    index: VectorIndex,
    products: BTreeMap<u64, Product>,
}

impl Model {
    async fn write(&mut self, rng: &mut Rng) {
        let (client, table, id) = (&self.client, &self.table, rng.below(30));
        if rng.below(5) == 0 {
            client.delete_item().table_name(table).key("id", id).send().await.expect("deleted");
            self.products.remove(&id);
            return;
        }
        let product = Product {
            vector: (rng.below(10) > 0).then(|| random_vector(rng)),
            shop: (rng.below(10) > 0).then(|| rng.below(2)),
            price: (rng.below(5) > 0).then(|| rng.below(4)),
        };
        let mut put = client.put_item().table_name(table).item("id", id);
        for (name, value) in [
            ("v", product.vector.map(|vector| list(&vector))),
            ("shop", product.shop.map(AttributeValue::from)),
            ("price", product.price.map(AttributeValue::from)),
        ] {
            if let Some(value) = value {
                put = put.item(name, value);
            }
        }
        put.send().await.expect("put");
        self.products.insert(id, product);
    }

    async fn search(&self, (filter, accepts): Filter, rng: &mut Rng) {
        let (vector, top_k, price) = (random_vector(rng), 1 + rng.below(12), rng.below(4));
        let shop = self.index.hash.as_ref().map(|_| rng.below(2));
        let search = self.client.search_vectors().table_name(&self.table).index_name(INDEX);
        let (mut search, mut tests) =
            (search.search_vector(vector).top_k(top_k as u32), Vec::new());
        let used_price = (!filter.is_empty()).then_some(price);
        for (test, name, value) in [("shop = :s", ":s", shop), (filter, ":p", used_price)] {
            if let Some(value) = value {
                tests.push(test);
                search = search.expression_attribute_values(name, value);
                search = search.search_condition_expression(tests.join(" AND "));
            }
        }

        let function = self.index.distance;
        let exact: BTreeMap<u64, f64> = (self.products.iter())
            .filter(|(_, it)| accepts(it.price, price) && (shop.is_none() || it.shop == shop))
            .filter_map(|(id, it)| Some((*id, exact_distance(function, vector, it.vector?))))
            .collect();
        let mut nearest: Vec<f64> = exact.values().copied().collect();
        nearest.sort_by(f64::total_cmp);
        nearest.truncate(top_k as usize);
        let sign = if function == DistanceFunction::DotProduct { -1.0 } else { 1.0 };
        let id = |result: &ScoredItem| result.item["id"].as_n()?.to_u64();
        // Items with almost equal scores may change places.
        let fits = |(result, at_rank): (&ScoredItem, &f64)| {
            let is_score = |distance: &f64| f64::abs(result.score - sign * *distance) < 1e-4;
            is_score(at_rank) && id(result).and_then(|id| exact.get(&id)).is_some_and(is_score)
        };
        let is_right = |found: &[ScoredItem]| {
            let ids: BTreeSet<_> = found.iter().map(id).collect();
            [found.len(), ids.len()] == [nearest.len(); 2] && found.iter().zip(&nearest).all(fits)
        };
        let expected = format!("the nearest {top_k} of {exact:?} by {function:?} for {tests:?}");
        check(search, &expected, is_right).await;
    }
}

pub(crate) async fn searches_equal_an_exact_scan(deployment: Deployment) {
    use DistanceFunction::{Cosine, DotProduct, Euclidean};
    for (seed, function, has_hash) in
        [(1, Cosine, false), (2, Euclidean, true), (3, DotProduct, false)]
    {
        let index = VectorIndex::new(INDEX, "v", 4, function).filtered_by("price", KeyType::N);
        let index = if has_hash { index.partitioned_by("shop", KeyType::N) } else { index };
        let (client, table) = table_with(deployment, index.clone()).await;
        let mut model = Model { client, table, index, products: BTreeMap::new() };
        let mut rng = Rng::new(seed);
        for _ in 0..8 {
            for _ in 0..10 {
                model.write(&mut rng).await;
            }
            for filter in FILTERS {
                model.search(filter, &mut rng).await;
            }
        }
    }
}

pub(crate) async fn extreme_vectors_have_finite_scores(deployment: Deployment) {
    let index = VectorIndex::new(INDEX, "v", 4096, DistanceFunction::Cosine);
    let (client, table) = table_with(deployment, index).await;
    for (id, element) in [f32::MAX, 0.0, -f32::MIN_POSITIVE].into_iter().enumerate() {
        let put = client.put_item().table_name(&table).item("id", id);
        put.item("v", list(&[element; 4096])).send().await.expect("put");
    }
    for (element, scores) in [(f32::MAX, [0.0_f64, 1.0, 2.0]), (0.0, [1.0; 3])] {
        let search = client.search_vectors().table_name(&table).index_name(INDEX);
        let is_right = |found: &[ScoredItem]| {
            found.len() == 3 && found.iter().zip(scores).all(|(a, b)| (a.score - b).abs() < 1e-4)
        };
        let search = search.search_vector(vec![element; 4096]);
        check(search, &format!("{scores:?}"), is_right).await;
    }
}

pub(crate) async fn invalid_reads_of_a_vector_index_are_refused(deployment: Deployment) {
    let index = VectorIndex::new(INDEX, "v", 2, DistanceFunction::Cosine);
    let (client, table) = table_with(deployment, index).await;
    for (index, expected) in [
        (INDEX, "Input search vector dimension 1 does not match vector index dimension 2"),
        ("other", "The table does not have the specified index: other"),
    ] {
        let search = client.search_vectors().table_name(&table).index_name(index);
        assert_refused(
            search.search_vector([1.0_f32]).send().await,
            ErrorKind::Validation,
            expected,
        );
    }
    let scan = client.scan().table_name(&table).index_name(INDEX);
    let expected = "Scan operation not supported on this index type";
    assert_refused(scan.clone().send().await, ErrorKind::Validation, expected);
    scan.select(Select::AllProjectedAttributes).send().await.expect("the stored entries");
}
