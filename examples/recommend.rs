//! A shop that recommends similar products:
//! `cargo run --example recommend [-- http://127.0.0.1:7400]`.
//!
//! Each product has a vector, and a vector index finds the nearest ones. A real shop gets its
//! vectors from an embedding model, with hundreds of dimensions.

#![allow(clippy::print_stdout)]

use std::error::Error;

use serde::{Deserialize, Serialize};
use stator::{Client, DistanceFunction, KeyType, VectorIndex, from_item, to_item};

const TABLE: &str = "recommended-products";
const INDEX: &str = "similar";

#[derive(Serialize)]
struct Product {
    id: &'static str,
    price: u32,
    stock: u32,
    /// How much it has to do with drinks, cooking, the outdoors and electronics.
    embedding: [f32; 4],
}

/// A search returns the vector only on request.
#[derive(Deserialize)]
struct Recommendation {
    id: String,
}

const KETTLE: Product = product("kettle", 40, [0.9, 0.3, 0.0, 0.4]);
const TENT: Product = product("tent", 180, [0.0, 0.0, 1.0, 0.0]);
const PRODUCTS: [Product; 7] = [
    KETTLE,
    TENT,
    product("coffee maker", 120, [0.9, 0.2, 0.0, 0.6]),
    product("teapot", 25, [1.0, 0.1, 0.0, 0.0]),
    product("flask", 20, [0.8, 0.0, 0.6, 0.0]),
    product("camping stove", 45, [0.2, 0.7, 0.8, 0.0]),
    product("headlamp", 30, [0.0, 0.0, 0.8, 0.6]),
];

const fn product(id: &'static str, price: u32, embedding: [f32; 4]) -> Product {
    Product { id, price, stock: 5, embedding }
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // A cluster, if its address is given; else a database in this process.
    let client = match std::env::args().nth(1) {
        Some(endpoint) => Client::connect(endpoint)?,
        None => stator::in_memory().await?.client(),
    };
    println!("{}", run(&client).await?.join("\n"));
    Ok(())
}

/// Fills the shop, asks for recommendations, and returns a report.
pub(crate) async fn run(client: &Client) -> stator::Result<Vec<String>> {
    fill_shop(client).await?;
    let mut report = vec![
        recommend(client, &TENT, 200).await?,
        recommend(client, &KETTLE, 200).await?,
        recommend(client, &KETTLE, 50).await?,
    ];
    // The index follows the table, so the shop has no second system to update.
    let sale = client.update_item().table_name(TABLE).key("id", "teapot");
    sale.update_expression("SET stock = :zero")
        .expression_attribute_values(":zero", 0)
        .send()
        .await?;
    report.push("the teapot is sold out".to_owned());
    report.push(recommend(client, &KETTLE, 50).await?);
    Ok(report)
}

/// Finds the two most similar products that are in stock and within the budget.
async fn recommend(client: &Client, viewed: &Product, budget: u32) -> stator::Result<String> {
    let search = client
        .search_vectors()
        .table_name(TABLE)
        .index_name(INDEX)
        .search_vector(viewed.embedding)
        // One result can be the viewed product itself.
        .top_k(3)
        .search_condition_expression("stock > :zero AND price <= :budget")
        .expression_attribute_values(":zero", 0)
        .expression_attribute_values(":budget", budget);
    let mut others = Vec::new();
    for result in search.send().await?.results {
        let Recommendation { id } = from_item(result.item)?;
        if id != viewed.id && others.len() < 2 {
            others.push(format!("{id} ({:.2})", result.score));
        }
    }
    Ok(format!("like the {}, up to ${budget}: {}", viewed.id, others.join(", ")))
}

async fn fill_shop(client: &Client) -> stator::Result<()> {
    let index = VectorIndex::new(INDEX, "embedding", 4, DistanceFunction::Cosine)
        .filtered_by("price", KeyType::N)
        .filtered_by("stock", KeyType::N);
    let create = client.create_table().table_name(TABLE).partition_key("id", KeyType::S);
    match create.vector_index(index).send().await {
        Err(error) if !error.is_resource_in_use() => return Err(error),
        _ => client.wait_until_active(TABLE).await?,
    }
    for product in &PRODUCTS {
        client.put_item().table_name(TABLE).set_item(to_item(product)?).send().await?;
    }
    Ok(())
}
