//! `stator search`: the items whose vectors are nearest to a given one.

use serde_json::json;
use stator_client::request::search::ScoredItem;
use stator_files::vector::{self, SCORE_COLUMN};
use stator_model::limits::SEARCH_RESULTS_MAX;

use super::endpoints::{Connection, Endpoints};
use super::output::{Failure, Format, Output, print, print_items};
use super::table::vectors;
use super::values::{Dialect, Substitutions};
use super::{json_argument, keys, number};

/// Find the items with the nearest vectors, best first
#[derive(Debug, clap::Args)]
pub(super) struct Search {
    /// Name of the table
    table: String,

    /// Name of the vector index
    index: String,

    /// Search near this vector, as in '[0.5, -1, 0]'
    #[arg(long, value_name = "JSON|@FILE|-", required_unless_present = "like")]
    vector: Option<String>,

    /// Search near the vector of the item with this partition key and sort key
    #[arg(long, value_name = "KEY", num_args = 1..=2, conflicts_with = "vector")]
    like: Vec<String>,

    /// Print this many items, up to 100
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = number::from(1..=SEARCH_RESULTS_MAX))]
    top: u32,

    /// Search only items that meet this condition, as in 'shop = :s AND price < :p'
    ///
    /// It can test the index's filter attributes, and must give the value of its hash attribute.
    #[arg(long, value_name = "EXPRESSION")]
    condition: Option<String>,

    /// Print only these attributes, separated by commas [default: all in the index but the vector]
    #[arg(long, value_name = "EXPRESSION")]
    projection: Option<String>,

    #[command(flatten)]
    substitutions: Substitutions,
    #[command(flatten)]
    dialect: Dialect,
    #[command(flatten)]
    output: Output,
    #[command(flatten)]
    endpoints: Endpoints,
}

impl Search {
    pub(super) async fn run(self) -> Result<(), Failure> {
        let connection = self.endpoints.connect()?.about(&self.table);
        let near = match &self.vector {
            Some(argument) => vector::from_json(&json_argument::read("--vector", argument)?)
                .map_err(|why| Failure::usage(format!("--vector: {why}")))?,
            None => self.vector_of_item(&connection).await?,
        };
        let mut request = connection
            .client
            .search_vectors()
            .table_name(&self.table)
            .index_name(&self.index)
            .search_vector(near)
            .top_k(self.top)
            .set_expression_attribute_names(self.substitutions.names()?)
            .set_expression_attribute_values(self.substitutions.values(self.dialect)?);
        if let Some(condition) = &self.condition {
            request = request.search_condition_expression(condition);
        }
        if let Some(projection) = &self.projection {
            request = request.projection_expression(projection);
        }
        let answer = request.send().await.map_err(|error| connection.failure(error))?;
        self.show(&connection, answer.results).await
    }

    async fn vector_of_item(&self, connection: &Connection) -> Result<Vec<f32>, Failure> {
        let Self { table, index, .. } = self;
        let missing = || vectors::missing(table, index);
        let described = vectors::find(connection, table, index).await?.ok_or_else(missing)?;
        let key = keys::of_values(connection, table, &self.like).await?;
        let answer = connection.client.get_item().table_name(table).set_key(key).send().await;
        let item = answer.map_err(|error| connection.failure(error))?.item;
        let item = item.ok_or_else(|| Failure::refused("--like: no item has this key"))?;
        vector::of_item(&item, &described.index.attribute).map_err(Failure::refused)
    }

    async fn show(&self, connection: &Connection, results: Vec<ScoredItem>) -> Result<(), Failure> {
        if self.output.json(Format::Json) {
            return results.iter().try_for_each(|it| {
                print(json!({ "score": it.score, "item": self.dialect.json(&it.item) }))
            });
        }
        let mut first = keys::names(connection, &self.table).await;
        first.push(SCORE_COLUMN.to_owned());
        let rows = results.into_iter().map(|it| vector::with_score(it.item, it.score));
        print_items(&Vec::from_iter(rows), &first)
    }
}
