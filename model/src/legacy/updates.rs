//! Converts UpdateItem's legacy parameter `AttributeUpdates` to an update expression.

use std::collections::BTreeMap;

use super::invalid;
use crate::api::validate::check_value;
use crate::error::Result;
use crate::expr::placeholders::Placeholders;
use crate::value::{AttributeType, AttributeValue};

/// A change of an attribute.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct AttributeUpdate {
    /// The action. `Put` by default.
    pub action: UpdateAction,
    /// The value to put, add or delete. Only `Delete` can do without one.
    pub value: Option<AttributeValue>,
}

/// An action on an attribute.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub enum UpdateAction {
    /// Replace the attribute's value.
    #[default]
    Put,
    /// Add to a number, set or list. A missing attribute is set to the given value.
    Add,
    /// Delete the attribute. If a set is given as the value, remove only its elements from the
    /// attribute.
    Delete,
}

impl UpdateAction {
    /// All variants.
    pub const ALL: [Self; 3] = [Self::Put, Self::Add, Self::Delete];

    /// DynamoDB's name: `PUT`, `ADD` or `DELETE`.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Put => "PUT",
            Self::Add => "ADD",
            Self::Delete => "DELETE",
        }
    }

    /// The action with this name.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|action| action.name() == name)
    }
}

impl AttributeUpdate {
    fn check(&self) -> Result<()> {
        let Some(value) = &self.value else {
            return match self.action {
                UpdateAction::Delete => Ok(()),
                UpdateAction::Put | UpdateAction::Add => Err(invalid(format_args!(
                    "Only DELETE action is allowed when no attribute value is specified"
                ))),
            };
        };
        check_value(value)?;
        let (kind, name) = (value.attribute_type(), value.type_name());
        let is_set = matches!(kind, AttributeType::Ss | AttributeType::Ns | AttributeType::Bs);
        match self.action {
            UpdateAction::Delete if !is_set => Err(invalid(format_args!(
                "DELETE action with value is not supported for the type {name}"
            ))),
            UpdateAction::Add
                if !is_set && !matches!(kind, AttributeType::N | AttributeType::L) =>
            {
                Err(invalid(format_args!("ADD action is not supported for the type {name}")))
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn check(updates: &BTreeMap<String, AttributeUpdate>) -> Result<()> {
    updates.values().try_for_each(AttributeUpdate::check)
}

/// Converts checked updates to one expression. Returns `None` without updates.
pub(super) fn expression(
    updates: &BTreeMap<String, AttributeUpdate>,
    placeholders: &mut Placeholders<'_>,
) -> Result<Option<String>> {
    let mut sections = [("SET", vec![]), ("REMOVE", vec![]), ("ADD", vec![]), ("DELETE", vec![])];
    let mut no_elements = None;
    for (name, update) in updates {
        let name = placeholders.name(name)?;
        let value = update.value.as_ref().map(|value| placeholders.value(value));
        let (section, change) = match (update.action, value) {
            (_, None) => (1, name),
            (UpdateAction::Put, Some(value)) => (0, format!("{name}={value}")),
            (UpdateAction::Delete, Some(value)) => (3, format!("{name} {value}")),
            // `ADD` in an update expression does not accept lists, so use `SET` with `list_append`.
            (UpdateAction::Add, Some(value)) if is_list(update) => {
                let no_elements = no_elements
                    .get_or_insert_with(|| placeholders.value(&AttributeValue::L(Vec::new())));
                (0, format!("{name}=list_append(if_not_exists({name},{no_elements}),{value})"))
            }
            (UpdateAction::Add, Some(value)) => (2, format!("{name} {value}")),
        };
        sections[section].1.push(change);
    }
    let sections = sections.iter().filter(|(_, changes)| !changes.is_empty());
    let sections: Vec<_> =
        sections.map(|(name, changes)| format!("{name} {}", changes.join(","))).collect();
    Ok((!sections.is_empty()).then(|| sections.join(" ")))
}

const fn is_list(update: &AttributeUpdate) -> bool {
    matches!(update.value, Some(AttributeValue::L(_)))
}
