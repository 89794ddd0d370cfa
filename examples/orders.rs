//! An order service whose changes feed an inventory service:
//! `cargo run --example orders [-- http://127.0.0.1:7400]`.
//!
//! The services are independent: one writes orders, and the other one follows their changes. The
//! inventory service can be restarted, run on several machines, or added years later. It continues
//! where it was.

#![allow(clippy::print_stdout)]

use std::error::Error;

use stator::consumer::{Consumer, Stopper};
use stator::{Client, ItemChange, KeyType, StreamView};
use tokio::task::JoinHandle;

const PRODUCTS: [&str; 3] = ["kettle", "lamp", "teapot"];

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    // A cluster, if its address is given; else a database in this process.
    let database = stator::in_memory().await?;
    let client = match std::env::args().nth(1) {
        Some(endpoint) => Client::connect(endpoint)?,
        None => database.client(),
    };
    make_tables(&client).await?;
    let (stop, inventory) = start_inventory(&client);

    // The order service.
    for number in 0..30 {
        let order = client.put_item().table_name("orders").item("id", number);
        order.item("product", PRODUCTS[number as usize % 3]).item("pieces", 2).send().await?;
    }
    client.delete_item().table_name("orders").key("id", 7).send().await?; // cancelled

    // Ten orders of two pieces each, less the one that was cancelled.
    for (product, pieces) in [("kettle", 20), ("lamp", 18), ("teapot", 20)] {
        while reserved(&client, product).await? != pieces {
            tokio::time::sleep(std::time::Duration::from_millis(20)).await;
        }
        println!("{product}: {pieces} reserved");
    }
    stop.stop();
    inventory.await??;
    Ok(())
}

/// The inventory service: keeps how many pieces of each product are reserved, and for which order.
fn start_inventory(client: &Client) -> (Stopper, JoinHandle<stator::Result<()>>) {
    let consumer = Consumer::new(client, "orders", "inventory");
    let (stop, client) = (consumer.stopper(), client.clone());
    let handle = move |changes: Vec<ItemChange>| {
        let client = client.clone();
        async move {
            for change in &changes {
                reserve(&client, change)
                    .await
                    .inspect_err(|error| println!("once more: {error}"))?;
            }
            Ok::<_, stator::Error>(())
        }
    };
    (stop, tokio::spawn(consumer.run(handle)))
}

/// Processes a change of an order. After a failure, the same change may arrive again, and then
/// writes the same.
async fn reserve(client: &Client, change: &ItemChange) -> stator::Result<()> {
    let order = change.keys["id"].clone();
    let image = change.new_image.as_ref().or(change.old_image.as_ref());
    let product = image.map(|image| image["product"].clone()).unwrap_or("unknown".into());
    if let Some(new) = &change.new_image {
        let put = client.put_item().table_name("reserved").item("product", product);
        put.item("order", order).item("pieces", new["pieces"].clone()).send().await?;
    } else {
        let delete = client.delete_item().table_name("reserved").key("product", product);
        delete.key("order", order).send().await?;
    }
    Ok(())
}

async fn reserved(client: &Client, product: &str) -> stator::Result<i64> {
    let query = client.query().table_name("reserved").key_condition_expression("product = :p");
    let found = query.expression_attribute_values(":p", product).send().await?;
    let pieces = found.items.iter().filter_map(|item| item.get("pieces")?.as_n()?.to_i64());
    Ok(pieces.sum())
}

async fn make_tables(client: &Client) -> stator::Result<()> {
    let orders = client.create_table().table_name("orders").partition_key("id", KeyType::N);
    let reserved =
        client.create_table().table_name("reserved").partition_key("product", KeyType::S);
    let made = [
        orders.stream(StreamView::NewAndOldImages).send().await,
        reserved.sort_key("order", KeyType::N).send().await,
    ];
    for made in made {
        match made {
            Err(error) if !error.is_resource_in_use() => return Err(error),
            _ => {}
        }
    }
    client.wait_until_active("orders").await?;
    client.wait_until_active("reserved").await
}
