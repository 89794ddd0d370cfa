//! Applies an update to an item.

use std::collections::BTreeSet;

use super::{Action, Change, Operand, SetValue};
use crate::error::{Error, ErrorCode, Result};
use crate::expr::path::{Element, Path};
use crate::limits::{self, ITEM_BYTES_MAX};
use crate::number::Number;
use crate::value::{AttributeValue, Item};

/// Computes all changes from the old item, then applies them.
pub(super) fn apply(actions: &[Action], old: &Item) -> Result<Item> {
    let mut changes =
        Changes { old, bytes_left: ITEM_BYTES_MAX, puts: Vec::new(), removals: Vec::new() };
    for action in actions {
        changes.plan(action)?;
    }
    let Changes { mut puts, mut removals, .. } = changes;
    let mut item = old.clone();
    // Sort by path, so that elements set beyond the end of a list are appended in the order of
    // their indexes.
    puts.sort_by_key(|(path, _)| *path);
    for (path, value) in puts {
        store_value(&mut item, path, value)?;
    }
    // Remove the last elements first, so that the other indexes remain valid. New elements cannot
    // be affected, because the removed ones exist in the old item.
    removals.sort_unstable_by(|a, b| b.cmp(a));
    for path in removals {
        remove_value(&mut item, path);
    }
    Ok(item)
}

struct Changes<'u> {
    old: &'u Item,
    /// The number of bytes that the update may still write before it exceeds the item size limit.
    /// This bounds memory use, because one expression can copy a large value 500 times.
    bytes_left: usize,
    puts: Vec<(&'u Path, AttributeValue)>,
    /// The paths to remove. All of them exist in the old item.
    removals: Vec<&'u Path>,
}

impl<'u> Changes<'u> {
    fn plan(&mut self, Action { path, change }: &'u Action) -> Result<()> {
        match change {
            Change::Set(value) => {
                let value = self.evaluate(value, path.levels())?;
                self.puts.push((path, value));
            }
            Change::Remove if path.get(self.old).is_some() => self.removals.push(path),
            // A missing value needs no removal, but its parent must exist.
            Change::Remove => check_parent(self.old, path)?,
            Change::Add(addend) => {
                let sum = match path.get(self.old) {
                    Some(old) => add(old, addend)?,
                    None => (**addend).clone(),
                };
                self.check_size_and_depth(&sum, path.levels())?;
                self.puts.push((path, sum));
            }
            Change::Delete(elements) => match path.get(self.old) {
                Some(old) => match remove_elements(old, elements)? {
                    Some(left) => self.puts.push((path, left)),
                    None => self.removals.push(path),
                },
                None => check_parent(self.old, path)?,
            },
        }
        Ok(())
    }

    /// Computes the value of a SET action. `level` is its nesting level.
    fn evaluate(&mut self, value: &'u SetValue, level: usize) -> Result<AttributeValue> {
        match value {
            SetValue::Operand(operand) => {
                let value = self.read_operand(operand)?;
                self.check_size_and_depth(value, level)?;
                Ok(value.clone())
            }
            SetValue::ListAppend(head, tail) => {
                let (AttributeValue::L(head), AttributeValue::L(tail)) =
                    (self.read_operand(head)?, self.read_operand(tail)?)
                else {
                    return Err(wrong_type());
                };
                self.spend(3 + head.len() + tail.len())?;
                let level = deeper(level)?;
                for element in head.iter().chain(tail) {
                    self.check_size_and_depth(element, level)?;
                }
                Ok(AttributeValue::L([&**head, &**tail].concat()))
            }
            SetValue::Sum(a, b) => self.arithmetic(a, b, Number::checked_add),
            SetValue::Difference(a, b) => self.arithmetic(a, b, Number::checked_sub),
        }
    }

    fn arithmetic(
        &self,
        a: &'u Operand,
        b: &'u Operand,
        operation: impl Fn(&Number, &Number) -> Result<Number>,
    ) -> Result<AttributeValue> {
        match (self.read_operand(a)?, self.read_operand(b)?) {
            (AttributeValue::N(a), AttributeValue::N(b)) => operation(a, b).map(AttributeValue::N),
            _ => Err(wrong_type()),
        }
    }

    fn read_operand(&self, operand: &'u Operand) -> Result<&'u AttributeValue> {
        let found = operand.paths.iter().find_map(|path| path.get(self.old));
        found.or_else(|| operand.last.get(self.old)).ok_or_else(|| {
            Error::validation(
                "The provided expression refers to an attribute that does not exist in the item",
            )
        })
    }

    /// Subtracts the approximate size of a value from the remaining bytes, and refuses a value that
    /// is nested too deeply. `level` is its nesting level.
    fn check_size_and_depth(&mut self, value: &AttributeValue, level: usize) -> Result<()> {
        self.spend(match value {
            AttributeValue::S(text) => text.len(),
            AttributeValue::B(bytes) => bytes.len(),
            AttributeValue::N(_) | AttributeValue::Bool(_) | AttributeValue::Null => 1,
            AttributeValue::Ss(set) => set.iter().map(String::len).sum(),
            AttributeValue::Ns(set) => set.len(),
            AttributeValue::Bs(set) => set.iter().map(bytes::Bytes::len).sum(),
            AttributeValue::L(list) => 3 + list.len(),
            AttributeValue::M(map) => 3 + map.keys().map(|name| 1 + name.len()).sum::<usize>(),
        })?;
        match value {
            AttributeValue::L(list) => {
                let level = deeper(level)?;
                list.iter().try_for_each(|value| self.check_size_and_depth(value, level))
            }
            AttributeValue::M(map) => {
                let level = deeper(level)?;
                map.values().try_for_each(|value| self.check_size_and_depth(value, level))
            }
            _ => Ok(()),
        }
    }

    fn spend(&mut self, bytes: usize) -> Result<()> {
        self.bytes_left = self.bytes_left.checked_sub(bytes).ok_or_else(|| {
            Error::validation("Item size to update has exceeded the maximum allowed size")
        })?;
        Ok(())
    }
}

/// Returns the next nesting level. DynamoDB's error message is shorter here than for a value in a
/// request.
fn deeper(level: usize) -> Result<usize> {
    let too_deep = |_| Error::validation("Nesting Levels have exceeded supported limits");
    limits::deeper(level).map_err(too_deep)
}

/// Adds two numbers, or combines two sets of the same type.
fn add(old: &AttributeValue, addend: &AttributeValue) -> Result<AttributeValue> {
    Ok(match (old, addend) {
        (AttributeValue::N(old), AttributeValue::N(addend)) => {
            AttributeValue::N(old.checked_add(addend)?)
        }
        (AttributeValue::Ss(old), AttributeValue::Ss(new)) => AttributeValue::Ss(old | new),
        (AttributeValue::Ns(old), AttributeValue::Ns(new)) => AttributeValue::Ns(old | new),
        (AttributeValue::Bs(old), AttributeValue::Bs(new)) => AttributeValue::Bs(old | new),
        _ => return Err(wrong_type()),
    })
}

/// Removes elements from a set. Returns `None` if the set becomes empty, because empty sets are not
/// allowed.
fn remove_elements(
    old: &AttributeValue,
    elements: &AttributeValue,
) -> Result<Option<AttributeValue>> {
    fn non_empty<T: Ord>(left: BTreeSet<T>) -> Option<BTreeSet<T>> {
        (!left.is_empty()).then_some(left)
    }
    Ok(match (old, elements) {
        (AttributeValue::Ss(old), AttributeValue::Ss(out)) => {
            non_empty(old - out).map(AttributeValue::Ss)
        }
        (AttributeValue::Ns(old), AttributeValue::Ns(out)) => {
            non_empty(old - out).map(AttributeValue::Ns)
        }
        (AttributeValue::Bs(old), AttributeValue::Bs(out)) => {
            non_empty(old - out).map(AttributeValue::Bs)
        }
        _ => return Err(wrong_type()),
    })
}

/// Checks that the parent of a path exists and is a map or list.
fn check_parent(item: &Item, path: &Path) -> Result<()> {
    let Some((last, rest)) = path.rest().split_last() else { return Ok(()) };
    let parent = Path::new(path.root().clone(), rest.to_vec());
    match (parent.get(item), last) {
        (Some(AttributeValue::M(_)), Element::Name(_))
        | (Some(AttributeValue::L(_)), Element::Index(_)) => Ok(()),
        _ => Err(invalid_path()),
    }
}

/// Stores a value at this path.
fn store_value(item: &mut Item, path: &Path, value: AttributeValue) -> Result<()> {
    let Some((last, parents)) = path.rest().split_last() else {
        item.insert(path.root().to_string(), value);
        return Ok(());
    };
    match (parent_mut(item, path, parents).ok_or_else(invalid_path)?, last) {
        (AttributeValue::M(map), Element::Name(name)) => {
            map.insert(name.to_string(), value);
        }
        (AttributeValue::L(list), Element::Index(index)) => match list.get_mut(*index as usize) {
            Some(element) => *element = value,
            None => list.push(value),
        },
        _ => return Err(invalid_path()),
    }
    Ok(())
}

/// Removes the value at this path.
fn remove_value(item: &mut Item, path: &Path) {
    let Some((last, parents)) = path.rest().split_last() else {
        item.remove(&**path.root());
        return;
    };
    match (parent_mut(item, path, parents), last) {
        (Some(AttributeValue::M(map)), Element::Name(name)) => {
            map.remove(&**name);
        }
        (Some(AttributeValue::L(list)), Element::Index(index))
            if (*index as usize) < list.len() =>
        {
            list.remove(*index as usize);
        }
        _ => {}
    }
}

fn parent_mut<'a>(
    item: &'a mut Item,
    path: &Path,
    parents: &[Element],
) -> Option<&'a mut AttributeValue> {
    let root = item.get_mut(&**path.root())?;
    parents.iter().try_fold(root, |value, element| match (element, value) {
        (Element::Name(name), AttributeValue::M(map)) => map.get_mut(&**name),
        (Element::Index(index), AttributeValue::L(list)) => list.get_mut(*index as usize),
        _ => None,
    })
}

fn wrong_type() -> Error {
    Error::validation("An operand in the update expression has an incorrect data type")
        .with_code(ErrorCode::OperandTypeMismatch)
}

fn invalid_path() -> Error {
    Error::validation("The document path provided in the update expression is invalid for update")
}
