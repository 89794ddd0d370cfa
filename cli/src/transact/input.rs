//! Converts the JSON of a transaction to typed actions. Errors name the action, counted from 1.

use serde::de::DeserializeOwned;
use serde_json::value::RawValue;
use serde_json::{Map, Value};
use stator_client::api::{
    ConditionCheck, DeleteItem, GetItem, PutItem, TransactAction, UpdateItem,
};
use stator_client::{EncodedItem, Item};
use stator_files::item::{from_dynamodb_json, may_fit};
use stator_model::limits::{ITEM_BYTES_MAX, TRANSACTION_ACTIONS_MAX, TRANSACTION_BYTES_MAX};

use crate::json_argument::{self, too_large};
use crate::output::{Failure, note};

/// The name of the argument in error messages.
const ARGUMENT: &str = "transact";
const KINDS: &str = "Put, Update, Delete, ConditionCheck or Get";

/// A transaction, as the user has written it.
#[derive(Debug)]
pub(super) struct Input {
    pub(super) work: Work,
    pub(super) token: Option<String>,
}

#[derive(Debug)]
pub(super) enum Work {
    Write(Vec<TransactAction>),
    Read(Vec<GetItem>),
}

enum Element {
    Action(TransactAction),
    Get(GetItem),
}

impl Input {
    /// Reads a list of actions, or a whole request with such a list.
    pub(super) fn read(argument: &str) -> Result<Self, Failure> {
        let text = json_argument::read_text(ARGUMENT, argument)?;
        if !may_fit(&text, TRANSACTION_BYTES_MAX.div_ceil(ITEM_BYTES_MAX)) {
            return Err(too_large(ARGUMENT, "it has too many values"));
        }
        let invalid = |why| Failure::usage(format!("{ARGUMENT}: {why}"));
        // A text that cannot be split is invalid, and parsing all of it shows why.
        let (actions, rest) = split(&text).unwrap_or_else(|| (Vec::new(), text.clone()));
        let token =
            Self::token(json_argument::parse(ARGUMENT, argument, &rest)?).map_err(invalid)?;
        if actions.len() > TRANSACTION_ACTIONS_MAX {
            let why = format!("it has more than {TRANSACTION_ACTIONS_MAX} actions");
            return Err(too_large(ARGUMENT, &why));
        }
        let elements = (1..).zip(actions).map(|(number, action)| {
            let name = format!("{ARGUMENT}: action {number}");
            let json = json_argument::parse(&name, "", action.get())?;
            Element::parse(json).map_err(|why| Failure::usage(format!("{name}: {why}")))
        });
        let work = Work::new(elements.collect::<Result<_, _>>()?).map_err(invalid)?;
        Ok(Self { work, token })
    }

    /// Checks the JSON around the actions, and returns its token.
    fn token(json: Value) -> Result<Option<String>, String> {
        match json {
            Value::Array(_) => Ok(None),
            Value::Object(request) if request.contains_key("TransactItems") => {
                let mut request = Members(request);
                for name in ["ReturnConsumedCapacity", "ReturnItemCollectionMetrics"] {
                    if request.optional::<String>(name)?.is_some_and(|it| it != "NONE") {
                        note(format_args!("warning: ignoring {name}"));
                    }
                }
                let token = request.optional("ClientRequestToken")?;
                request.required::<Vec<Value>>("TransactItems")?;
                request.finish()?;
                Ok(token)
            }
            _ => {
                Err("expected a list of actions, as in [{\"Put\": {...}}], or an object with such \
                      a list as TransactItems"
                    .to_owned())
            }
        }
    }
}

/// Returns the text of each action, and the text without them. Parsing them one at a time bounds
/// the memory.
fn split(text: &str) -> Option<(Vec<&RawValue>, String)> {
    #[derive(serde::Deserialize)]
    struct Request<'a> {
        #[serde(borrow, rename = "TransactItems")]
        list: &'a RawValue,
    }
    let list = match text.trim_start().starts_with('{') {
        true => serde_json::from_str::<Request<'_>>(text).ok()?.list.get(),
        false => text,
    };
    let start = list.as_ptr().addr() - text.as_ptr().addr();
    let rest = format!("{}[]{}", text.get(..start)?, text.get(start + list.len()..)?);
    Some((serde_json::from_str(list).ok()?, rest))
}

impl Work {
    fn new(elements: Vec<Element>) -> Result<Self, String> {
        let (mut actions, mut gets) = (Vec::new(), Vec::new());
        for element in elements {
            match element {
                Element::Action(action) => actions.push(action),
                Element::Get(get) => gets.push(get),
            }
        }
        match (actions.is_empty(), gets.is_empty()) {
            (false, true) => Ok(Self::Write(actions)),
            (true, false) => Ok(Self::Read(gets)),
            (true, true) => Err("the list of actions is empty".to_owned()),
            (false, false) => Err("a transaction cannot mix Get with other actions; use a \
                                   ConditionCheck to depend on an item"
                .to_owned()),
        }
    }
}

impl Element {
    fn parse(json: Value) -> Result<Self, String> {
        let members = if let Value::Object(members) = json { members } else { Map::new() };
        let names: Vec<_> = members.keys().cloned().collect();
        let mut members = members.into_iter().filter(|(_, value)| !value.is_null());
        let (Some((kind, Value::Object(fields))), None) = (members.next(), members.next()) else {
            return Err(format!("expected an object with exactly one of {KINDS}; found {names:?}"));
        };
        if !["Put", "Update", "Delete", "ConditionCheck", "Get"].contains(&kind.as_str()) {
            return Err(format!("unknown action {kind:?}: expected {KINDS}"));
        }
        let mut fields = Members(fields);
        let element = Self::of_kind(&kind, &mut fields);
        element.and_then(|it| fields.finish().map(|()| it)).map_err(|why| format!("{kind}: {why}"))
    }

    fn of_kind(kind: &str, fields: &mut Members) -> Result<Self, String> {
        let table_name: String = fields.required("TableName")?;
        let names = fields.optional("ExpressionAttributeNames")?.unwrap_or_default();
        let member = if kind == "Put" { "Item" } else { "Key" };
        let key = fields.item(member)?.ok_or_else(|| missing(member))?;
        if kind == "Get" {
            return Ok(Self::Get(GetItem {
                table_name,
                key,
                projection_expression: fields.optional("ProjectionExpression")?,
                expression_attribute_names: names,
                consistent_read: true,
            }));
        }
        let values = fields.item("ExpressionAttributeValues")?.unwrap_or_default();
        let condition: Option<String> = fields.optional("ConditionExpression")?;
        let returns_old = fields.returns_old()?;
        macro_rules! write_action {
            ($request:ident { $($field:ident: $value:expr),* }) => {
                TransactAction::from($request {
                    table_name,
                    $($field: $value,)*
                    condition_expression: condition,
                    expression_attribute_names: names,
                    expression_attribute_values: values,
                    return_old_on_condition_failure: returns_old,
                    ..$request::default()
                })
            };
        }
        Ok(Self::Action(match kind {
            "Put" => write_action!(PutItem { item: EncodedItem::encode(&key) }),
            "Delete" => write_action!(DeleteItem { key: key }),
            "Update" => {
                let update = Some(fields.required("UpdateExpression")?);
                write_action!(UpdateItem { key: key, update_expression: update })
            }
            _ => {
                let condition = condition.ok_or_else(|| missing("ConditionExpression"))?;
                let mut check = ConditionCheck::new(table_name, key, condition);
                check.expression_attribute_names = names;
                check.expression_attribute_values = values;
                check.return_old_on_condition_failure = returns_old;
                check.into()
            }
        }))
    }
}

/// The members of an object that have not been read yet. `null` counts as absent.
struct Members(Map<String, Value>);

impl Members {
    fn optional<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, String> {
        let value = self.0.remove(name).unwrap_or(Value::Null);
        serde_json::from_value(value).map_err(|error| format!("{name}: {error}"))
    }

    fn required<T: DeserializeOwned>(&mut self, name: &str) -> Result<T, String> {
        self.optional(name)?.ok_or_else(|| missing(name))
    }

    fn item(&mut self, name: &str) -> Result<Option<Item>, String> {
        let json = self.0.remove(name).filter(|json| !json.is_null());
        let has_types =
            |json: &Value| json.as_object().is_some_and(|it| it.values().all(Value::is_object));
        json.as_ref().map(from_dynamodb_json).transpose().map_err(|why| {
            if json.as_ref().is_some_and(has_types) {
                return format!("{name}: {why}");
            }
            format!(
                "{name}: {why}. Values need their types, as in {{\"year\": {{\"N\": \"1971\"}}}}"
            )
        })
    }

    fn returns_old(&mut self) -> Result<bool, String> {
        const NAME: &str = "ReturnValuesOnConditionCheckFailure";
        match self.optional::<String>(NAME)?.as_deref() {
            None | Some("NONE") => Ok(false),
            Some("ALL_OLD") => Ok(true),
            Some(other) => {
                Err(format!("{NAME}: invalid value {other:?}: expected ALL_OLD or NONE"))
            }
        }
    }

    /// Refuses the members that are left. Ignoring a misspelt condition would write without it.
    fn finish(self) -> Result<(), String> {
        self.0.keys().next().map_or(Ok(()), |name| Err(format!("unknown member {name:?}")))
    }
}

fn missing(name: &str) -> String {
    format!("{name} is missing")
}
