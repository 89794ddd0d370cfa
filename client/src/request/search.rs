//! The search of a vector index.

use stator_model::Item;
use stator_model::api::SearchVectors;

use super::{builder, setters};
use crate::Client;
use crate::error::Result;

const TOP_K_DEFAULT: u32 = 10;

impl Client {
    /// Finds the items whose vectors are nearest to a given one.
    pub fn search_vectors(&self) -> SearchVectorsBuilder {
        SearchVectorsBuilder::new(self, SearchVectors::default()).top_k(TOP_K_DEFAULT)
    }
}

/// The output of a search.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct SearchOutput {
    /// The results, the nearest first.
    pub results: Vec<ScoredItem>,
    /// The consumed capacity, which DynamoDB calls `VectorSearchRequestBytes`.
    pub request_bytes: u64,
}

/// An item that a search has found.
#[derive(Clone, Debug, Default, PartialEq)]
#[non_exhaustive]
pub struct ScoredItem {
    /// The requested attributes. The vector is among them only if the projection names it.
    pub item: Item,
    /// The value of the index's distance function. Lower is nearer, except for the dot product.
    pub score: f64,
}

builder! {
    /// Finds the items whose vectors are nearest to a given one.
    ///
    /// ```
    /// # #[tokio::main]
    /// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
    /// use stator_client::{AttributeValue, DistanceFunction, KeyType, VectorIndex};
    ///
    /// # let client = stator::in_memory().await?.client();
    /// let index = VectorIndex::new("nearby", "place", 2, DistanceFunction::Euclidean);
    /// let shops = client.create_table().table_name("shops").partition_key("id", KeyType::S);
    /// shops.vector_index(index).send().await?;
    /// # client.wait_until_active("shops").await?;
    /// for (id, place) in [("bakery", [3, 4]), ("florist", [9, 9])] {
    ///     let place = place.map(AttributeValue::from).to_vec();
    ///     client.put_item().table_name("shops").item("id", id).item("place", place).send().await?;
    /// }
    ///
    /// let search = client.search_vectors().table_name("shops").index_name("nearby");
    /// for found in search.search_vector([0.0, 0.0]).top_k(1).send().await?.results {
    ///     assert_eq!((found.item["id"].as_s(), found.score), (Some("bakery"), 5.0));
    /// }
    /// # Ok(())
    /// # }
    /// ```
    SearchVectorsBuilder of SearchVectors
}

impl SearchVectorsBuilder {
    setters! { table_name projection names values }

    /// Sets the vector index to search.
    pub fn index_name(mut self, name: impl Into<String>) -> Self {
        self.request.index_name = name.into();
        self
    }

    /// Sets the vector to compare with. It has a number for each dimension of the index.
    pub fn search_vector(mut self, vector: impl Into<Vec<f32>>) -> Self {
        self.request.search_vector = vector.into();
        self
    }

    /// Sets the maximum number of results, from 1 to 100. The default is 10.
    pub fn top_k(mut self, results: u32) -> Self {
        self.request.top_k = results;
        self
    }

    /// Sets a condition on the index's `HASH` and filter attributes. It applies before `top_k`.
    pub fn search_condition_expression(mut self, text: impl Into<String>) -> Self {
        self.request.search_condition_expression = Some(text.into());
        self
    }

    /// Sends the request.
    ///
    /// # Errors
    /// Its [kind](crate::ErrorKind) and [code](crate::ErrorCode) name the cause.
    pub async fn send(self) -> Result<SearchOutput> {
        let answer = self.client.call(self.request, self.settings).await?;
        let mut results = Vec::with_capacity(answer.results.len());
        for result in answer.results {
            results.push(ScoredItem { item: result.item.decode()?, score: result.score });
        }
        Ok(SearchOutput { results, request_bytes: answer.request_bytes })
    }
}
