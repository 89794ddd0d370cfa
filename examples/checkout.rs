//! A shop that takes an order, its stock and its payment in one transaction:
//! `cargo run --example checkout [-- http://127.0.0.1:7400]`.
//!
//! Either the order is stored, the stock reserved and the customer charged, or nothing changes. The
//! reasons of a cancelled transaction say which step has failed.

#![allow(clippy::print_stdout)]

use std::error::Error;

use serde::{Deserialize, Serialize};
use stator::{CancellationCode, Client, KeyType, to_item};

#[derive(Serialize)]
struct Order {
    id: String,
    customer: String,
    product: String,
    pieces: i64,
    cents: i64,
}

#[derive(Serialize, Deserialize)]
struct Product {
    id: String,
    stock: i64,
}

#[derive(Serialize, Deserialize)]
struct Customer {
    id: String,
    cents: i64,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // A cluster, if its address is given; else a database in this process.
    let client = match std::env::args().nth(1) {
        Some(endpoint) => Client::connect(endpoint)?,
        None => stator::in_memory().await?.client(),
    };
    for line in run(&client).await? {
        println!("{line}");
    }
    Ok(())
}

/// Opens the shop, tries four orders, and returns a report.
pub(crate) async fn run(client: &Client) -> stator::Result<Vec<String>> {
    open_shop(client).await?;
    let mut report = Vec::new();
    for (id, pieces) in [("order-1", 2), ("order-1", 2), ("order-2", 9), ("order-3", 3)] {
        let (customer, product) = ("ada".to_owned(), "kettle".to_owned());
        let order = Order { id: id.to_owned(), customer, product, pieces, cents: 2500 * pieces };
        report.push(format!("{id}, {pieces} kettles: {}", check_out(client, &order).await?));
    }

    // Both items are read at the same point in time.
    let get = |table: &str, id: &str| client.get_item().table_name(table).key("id", id);
    let both = client.transact_get_items().get(get("shop-products", "kettle"));
    let both = both.get(get("shop-customers", "ada")).send().await?;
    if let (Some(Product { stock, .. }), Some(Customer { cents, .. })) =
        (both.item_as(0)?, both.item_as(1)?)
    {
        report.push(format!("{stock} kettles are in stock, and ada has {cents} cents"));
    }
    Ok(report)
}

/// Takes an order, and returns the answer for the customer.
async fn check_out(client: &Client, order: &Order) -> stator::Result<String> {
    let store = client.put_item().table_name("shop-orders").set_item(to_item(order)?);
    let subtract = |table: &str, id: &str, attribute: &str, amount: i64| {
        client
            .update_item()
            .table_name(table)
            .key("id", id)
            .update_expression("SET #left = #left - :amount")
            .condition_expression("#left >= :amount")
            .expression_attribute_names("#left", attribute)
            .expression_attribute_values(":amount", amount)
            .return_old_on_condition_failure(true)
    };
    // If an answer is lost, the client repeats the transaction, and its token prevents a second
    // charge.
    let transaction = client
        .transact_write_items()
        .put(store.condition_expression("attribute_not_exists(id)"))
        .update(subtract("shop-products", &order.product, "stock", order.pieces))
        .update(subtract("shop-customers", &order.customer, "cents", order.cents));
    let Err(error) = transaction.send().await else { return Ok("accepted".to_owned()) };

    let mut codes = error.cancellation_reasons().iter().map(|reason| reason.code);
    Ok(match codes.position(|code| code == CancellationCode::ConditionalCheckFailed) {
        Some(0) => "this order exists already".to_owned(),
        Some(1) => {
            let product: Option<Product> = error.cancellation_item_as(1)?;
            format!("only {} are in stock", product.map_or(0, |product| product.stock))
        }
        Some(2) => {
            let customer: Option<Customer> = error.cancellation_item_as(2)?;
            format!("only {} cents are left", customer.map_or(0, |customer| customer.cents))
        }
        _ => return Err(error),
    })
}

/// Creates the tables if necessary, and resets the items of the example.
async fn open_shop(client: &Client) -> stator::Result<()> {
    for table in ["shop-orders", "shop-products", "shop-customers"] {
        let create = client.create_table().table_name(table).partition_key("id", KeyType::S);
        match create.send().await {
            Err(error) if !error.is_resource_in_use() => return Err(error),
            _ => client.wait_until_active(table).await?,
        }
    }
    let kettle = to_item(&Product { id: "kettle".to_owned(), stock: 5 })?;
    let ada = to_item(&Customer { id: "ada".to_owned(), cents: 10_000 })?;
    let reset = client
        .transact_write_items()
        .put(client.put_item().table_name("shop-products").set_item(kettle))
        .put(client.put_item().table_name("shop-customers").set_item(ada))
        .delete(client.delete_item().table_name("shop-orders").key("id", "order-1"));
    reset.send().await.map(drop)
}
