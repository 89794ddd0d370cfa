//! Items and keys as text, for page tokens, queues and files.

use stator_model::Item;
use stator_proto::json::{item_from_dynamodb_json, item_to_dynamodb_json, parse};

use crate::error::Result;

/// Converts an item or a key to DynamoDB JSON, such as `{"id":{"N":"7"}}`. [`item_from_json`]
/// converts it back without loss: numbers keep all digits, and binary is base64.
///
/// ```
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// use stator_client::{KeyType, item_from_json, item_to_json};
///
/// # let client = stator::in_memory().await?.client();
/// # client.create_table().table_name("numbers").partition_key("id", KeyType::N).send().await?;
/// # client.wait_until_active("numbers").await?;
/// # for id in 0..5 {
/// #     client.put_item().table_name("numbers").item("id", id).send().await?;
/// # }
/// // A web service gives the caller a token for the next page.
/// let page = client.scan().table_name("numbers").limit(3).send().await?;
/// let token: Option<String> = page.last_evaluated_key.as_ref().map(item_to_json);
///
/// // The caller sends it back.
/// let start = token.as_deref().map(item_from_json).transpose()?;
/// let rest = client.scan().table_name("numbers").set_exclusive_start_key(start).send().await?;
/// assert_eq!(page.count + rest.count, 5);
/// # Ok(())
/// # }
/// ```
#[must_use]
pub fn item_to_json(item: &Item) -> String {
    item_to_dynamodb_json(item).to_string()
}

/// Parses an item or a key in DynamoDB JSON, as [`item_to_json`] writes it.
///
/// # Errors
/// `ValidationException` if the text is not DynamoDB JSON, or contains an invalid value.
pub fn item_from_json(text: &str) -> Result<Item> {
    Ok(item_from_dynamodb_json(&parse(text.as_bytes())?)?)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use stator_model::AttributeValue;

    use super::*;

    #[test]
    fn keys_survive_a_round_trip() {
        let number = |text: &str| AttributeValue::N(text.parse().expect("a number"));
        let key = Item::from([
            ("digits".to_owned(), number("-1.2345678901234567890123456789012345678E-100")),
            ("bytes".to_owned(), Bytes::from_static(&[0, 255, b'"']).into()),
            ("text".to_owned(), "ü\"\\\n".into()),
        ]);
        assert_eq!(item_from_json(&item_to_json(&key)), Ok(key));
        for invalid in ["", "{", "7", r#"{"id":7}"#, r#"{"id":{"N":"x"}}"#] {
            assert!(item_from_json(invalid).expect_err(invalid).is_validation());
        }
    }
}
