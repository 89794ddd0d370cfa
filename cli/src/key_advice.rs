//! Why a key or an item does not fit the primary key of its table.

use stator_client::Item;
use stator_model::schema::{KeyAttribute, KeySchema};

use super::endpoints::Connection;
use super::output::Failure;

/// Converts a request's error to a [`Failure`]. If the request's key or item does not fit the
/// table's primary key, the message says so.
pub(super) async fn failure(
    connection: &Connection,
    table: &str,
    (flag, given): (&str, &Item),
    error: stator_client::Error,
) -> Failure {
    let is_validation = error.is_validation();
    let failure = connection.failure(error);
    if !is_validation {
        return failure;
    }
    // Ignore a failure: the schema only improves the error message.
    let found = connection.client.describe_table().table_name(table).send().await;
    let advice = found.ok().and_then(|found| explain(table, &found.table.key_schema, flag, given));
    match advice {
        Some(advice) => failure.and(&advice),
        None => failure,
    }
}

/// A key attribute with its type, in the notation of `stator table create`.
pub(super) fn notation(key: &KeyAttribute) -> String {
    format!("{}:{}", key.name, type_of(key))
}

fn type_of(key: &KeyAttribute) -> &'static str {
    key.key_type.attribute_type().name()
}

/// Explains what is wrong with the key attributes; `None` if nothing is.
pub(super) fn explain(table: &str, schema: &KeySchema, flag: &str, given: &Item) -> Option<String> {
    let keys: Vec<&KeyAttribute> =
        std::iter::once(&schema.partition).chain(schema.sort.as_ref()).collect();
    let missing = keys.iter().find(|key| !given.contains_key(&key.name));
    let mistyped = keys.iter().find_map(|key| {
        let found = given.get(&key.name)?.type_name();
        (found != type_of(key)).then_some((key, found))
    });
    let unknown = given.keys().find(|name| !keys.iter().any(|key| key.name == **name));
    let why = match (missing, mistyped, unknown) {
        (Some(key), ..) => format!("{flag} has no attribute {}", key.name),
        (None, Some((key, found)), _) => {
            format!("{flag} has {} with type {found}, not {}", key.name, type_of(key))
        }
        (None, None, Some(name)) if flag == "--key" => {
            format!("{flag} has the attribute {name}, which is not part of the key")
        }
        _ => return None,
    };
    let keys = Vec::from_iter(keys.into_iter().map(notation)).join(" and ");
    Some(format!("{why}. The primary key of the table {table} is {keys}."))
}

#[cfg(test)]
mod tests {
    use stator_client::{AttributeValue, KeyType};

    use super::*;

    #[test]
    fn the_wrong_attribute_is_named_with_the_key() {
        let key = |name: &str, key_type| KeyAttribute { name: name.to_owned(), key_type };
        let schema = KeySchema::new(key("artist", KeyType::S), Some(key("year", KeyType::N)));
        let explained = |flag: &str, names: &[(&str, AttributeValue)]| {
            let given = names.iter().map(|(name, value)| ((*name).to_owned(), value.clone()));
            explain("music", &schema, flag, &given.collect())
        };
        let (text, number) = (AttributeValue::from("a"), AttributeValue::from(7));
        for (given, part) in [
            (vec![("artst", text.clone()), ("year", number.clone())], "no attribute artist"),
            (vec![("artist", text.clone()), ("year", text.clone())], "year with type S, not N"),
            (
                vec![("artist", text.clone()), ("year", number.clone()), ("song", text.clone())],
                "the attribute song, which is not part of the key",
            ),
        ] {
            let message = explained("--key", &given).expect("explained");
            assert!(
                message.contains(part) && message.ends_with("music is artist:S and year:N."),
                "{message}"
            );
        }
        let item = [("artist", text.clone()), ("year", number), ("song", text)];
        assert_eq!(explained("--item", &item), None);
    }
}
