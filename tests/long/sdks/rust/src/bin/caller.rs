//! The caller for the SDK for Rust. `tests/long/once/check.py` has the protocol.

use std::time::Duration;

use aws_sdk_dynamodb::config::retry::RetryConfig;
use aws_sdk_dynamodb::config::{BehaviorVersion, Config, Credentials, Region};
use aws_sdk_dynamodb::error::ProvideErrorMetadata as _;
use aws_sdk_dynamodb::types::AttributeValue::{N, S};
use aws_sdk_dynamodb::types::ReturnValue;
use aws_sdk_dynamodb::{Client, Error};

/// Returns the new value of a counter.
async fn write(client: &Client, table: &str, operation: &str, key: &str) -> Result<String, Error> {
    let (id, one) = (S(key.to_owned()), N("1".to_owned()));
    if operation == "put" {
        let put = client.put_item().table_name(table).item("id", id).item("n", one);
        put.condition_expression("attribute_not_exists(id)").send().await?;
        return Ok(String::new());
    }
    let add = client.update_item().table_name(table).key("id", id).update_expression("ADD n :one");
    let add = add.expression_attribute_values(":one", one).return_values(ReturnValue::UpdatedNew);
    let attributes = add.send().await?.attributes.expect("the updated attributes");
    Ok(attributes["n"].as_n().expect("a number").clone())
}

async fn call(client: Client, table: String, line: String) {
    let (operation, key) = line.split_once(' ').expect("an operation and a key");
    match write(&client, &table, operation, key).await {
        Ok(value) => println!("{key} ok {value}"),
        Err(error) => println!("{key} failed {}", error.code().unwrap_or("NoAnswer")),
    }
}

#[tokio::main(flavor = "current_thread")]
async fn main() {
    let argument = |position| std::env::args().nth(position).expect("ENDPOINT and TABLE");
    let retries =
        RetryConfig::standard().with_max_attempts(10).with_max_backoff(Duration::from_millis(200));
    let config = Config::builder()
        .behavior_version(BehaviorVersion::latest())
        .endpoint_url(argument(1))
        .region(Region::new("us-east-1"))
        .credentials_provider(Credentials::new("any", "any", None, None, "tests"))
        .retry_config(retries)
        .http_client(aws_smithy_http_client::Builder::new().build_http());
    let (client, table) = (Client::from_conf(config.build()), argument(2));
    let reader = tokio::task::spawn_blocking(move || {
        for line in std::io::stdin().lines() {
            tokio::spawn(call(client.clone(), table.clone(), line.expect("a line")));
        }
    });
    reader.await.expect("the end of the input");
}
