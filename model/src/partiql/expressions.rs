//! Formats the conditions, changes and paths of a PartiQL statement as DynamoDB expressions.

use super::ast::{Change, Condition, Operand};
use crate::error::{Error, Result};
use crate::expr::path::{Element, Path};
use crate::expr::placeholders::Placeholders;

/// Operator precedence. A condition needs parentheses inside an operator with higher precedence.
fn binding(condition: &Condition) -> u8 {
    match condition {
        Condition::Any(_) => 0,
        Condition::All(_) => 1,
        Condition::Not(_) => 2,
        _ => 3,
    }
}

/// Formats a condition as the text of a condition, filter or key condition expression.
pub(super) fn condition(
    condition: &Condition,
    placeholders: &mut Placeholders<'_>,
) -> Result<String> {
    let mut part = |part: &Condition, level: u8| {
        let text = self::condition(part, placeholders)?;
        Ok(if binding(part) < level { format!("({text})") } else { text })
    };
    match condition {
        Condition::Any(parts) => {
            let parts = parts.iter().map(|it| part(it, 1)).collect::<Result<Vec<_>>>()?;
            Ok(parts.join(" OR "))
        }
        Condition::All(parts) => {
            let parts = parts.iter().map(|it| part(it, 2)).collect::<Result<Vec<_>>>()?;
            Ok(parts.join(" AND "))
        }
        Condition::Not(negated) => Ok(format!("NOT {}", part(negated, 2)?)),
        Condition::Compare(a, operator, b) => {
            Ok(format!("{}{operator}{}", operand(a, placeholders)?, operand(b, placeholders)?))
        }
        Condition::Between(value, lower, upper) => Ok(format!(
            "{} BETWEEN {} AND {}",
            operand(value, placeholders)?,
            operand(lower, placeholders)?,
            operand(upper, placeholders)?
        )),
        Condition::In(value, others) => Ok(format!(
            "{} IN ({})",
            operand(value, placeholders)?,
            operands(others, placeholders)?
        )),
        Condition::Test(test) => operand(test, placeholders),
    }
}

fn operands(operands: &[Operand], placeholders: &mut Placeholders<'_>) -> Result<String> {
    let operands = operands.iter().map(|it| operand(it, placeholders));
    Ok(operands.collect::<Result<Vec<_>>>()?.join(","))
}

fn operand(operand: &Operand, placeholders: &mut Placeholders<'_>) -> Result<String> {
    match operand {
        Operand::Path(path) => self::path(path, placeholders),
        Operand::Value(value) => Ok(placeholders.value(value)),
        Operand::Call(name, arguments) => {
            Ok(format!("{name}({})", operands(arguments, placeholders)?))
        }
    }
}

/// Formats a document path, with a `#name` placeholder for each name.
pub(super) fn path(path: &Path, placeholders: &mut Placeholders<'_>) -> Result<String> {
    let mut text = placeholders.name(path.root())?;
    for element in path.rest() {
        match element {
            Element::Name(name) => {
                text.push('.');
                text.push_str(&placeholders.name(name)?);
            }
            Element::Index(index) => text.push_str(&format!("[{index}]")),
        }
    }
    Ok(text)
}

/// Formats the changes of an `UPDATE` statement as an update expression.
pub(super) fn update(changes: &[Change], placeholders: &mut Placeholders<'_>) -> Result<String> {
    let mut sections = [("SET", vec![]), ("REMOVE", vec![]), ("ADD", vec![]), ("DELETE", vec![])];
    for change in changes {
        let (section, text) = match change {
            Change::Remove(target) => (1, path(target, placeholders)?),
            Change::Set(target, Operand::Call(name, arguments), None)
                if name == "set_add" || name == "set_delete" =>
            {
                let [_, elements @ Operand::Value(_)] = &arguments[..] else {
                    return Err(Error::validation(format!(
                        "{name} must have a path and a set as its operands"
                    )));
                };
                let section = if name == "set_add" { 2 } else { 3 };
                let target = path(target, placeholders)?;
                (section, format!("{target} {}", operand(elements, placeholders)?))
            }
            Change::Set(target, first, second) => {
                let mut text = path(target, placeholders)?;
                text.push('=');
                text.push_str(&operand(first, placeholders)?);
                if let Some((sign, second)) = second {
                    text.push(*sign);
                    text.push_str(&operand(second, placeholders)?);
                }
                (0, text)
            }
        };
        sections[section].1.push(text);
    }
    let sections = sections.iter().filter(|(_, changes)| !changes.is_empty());
    let sections = sections.map(|(name, changes)| format!("{name} {}", changes.join(",")));
    Ok(sections.collect::<Vec<_>>().join(" "))
}
