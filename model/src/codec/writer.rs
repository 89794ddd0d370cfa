//! Writes a canonical item part by part, without a tree.
//!
//! Each function returns `None` if the item would be invalid. The caller then builds the tree, to
//! get DynamoDB's error.

use std::ops::Range;

use bytes::Bytes;

use super::encode::put_value;
use super::stored::nested;
use super::wire::{begin_nested, delimited_tag, end_nested, put_delimited};
use super::{EncodedItem, field};
use crate::limits::{ATTRIBUTE_NAME_BYTES_MAX, TOP_LEVEL};
use crate::number::canonical;
use crate::value::AttributeValue;

/// Writes items. It keeps its buffers from one to the next.
#[derive(Debug, Default)]
pub struct ItemWriter {
    out: Vec<u8>,
    /// The entries of the maps that are not finished.
    entries: Vec<WrittenEntry>,
    sorted: Vec<u8>,
    level: usize,
}

/// The position of an entry, and of its name, in the output.
#[derive(Debug)]
struct WrittenEntry {
    bytes: Range<usize>,
    name: Range<usize>,
}

impl ItemWriter {
    /// Writes an item. `entries` calls [`entry`](Self::entry) for each attribute, in any order.
    pub fn item(&mut self, entries: impl FnOnce(&mut Self) -> Option<()>) -> Option<EncodedItem> {
        self.out.clear();
        self.out.reserve(1024);
        self.entries.clear();
        self.entries.reserve(16);
        self.level = TOP_LEVEL;
        entries(self)?;
        self.sort_entries(0)?;
        Some(EncodedItem(Bytes::copy_from_slice(&self.out)))
    }

    /// Writes an entry of an item or a map. `value` writes one value.
    #[inline]
    pub fn entry(&mut self, name: &str, value: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        if !(1..=ATTRIBUTE_NAME_BYTES_MAX).contains(&name.len()) {
            return None;
        }
        let (start, mut after_name) = (self.out.len(), 0);
        self.field(field::ENTRIES, |writer| {
            put_delimited(&mut writer.out, delimited_tag(field::KEY), name.as_bytes());
            let name_end = writer.out.len();
            writer.field(field::VALUE, value)?;
            after_name = writer.out.len() - name_end;
            Some(())
        })?;
        // A long entry has moved, so the name's position is counted from the end.
        let (end, name_end) = (self.out.len(), self.out.len() - after_name);
        let name = name_end - name.len()..name_end;
        self.entries.push(WrittenEntry { bytes: start..end, name });
        Some(())
    }

    /// Writes a map. `entries` calls [`entry`](Self::entry) for each, in any order.
    pub fn map(&mut self, entries: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        let first = self.entries.len();
        self.container(field::M, |writer| entries(writer).and_then(|()| writer.sort_entries(first)))
    }

    /// Writes a list. `elements` calls [`element`](Self::element) for each.
    pub fn list(&mut self, elements: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        self.container(field::L, elements)
    }

    /// Writes an element of a list. `value` writes one value.
    pub fn element(&mut self, value: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        self.field(field::VALUES, value)
    }

    /// Writes a string.
    #[inline]
    pub fn string(&mut self, text: &str) {
        put_delimited(&mut self.out, delimited_tag(field::S), text.as_bytes());
    }

    /// Writes a number, which can have any notation.
    pub fn number(&mut self, text: &str) -> Option<()> {
        if canonical::is_canonical(text.as_bytes()) {
            put_delimited(&mut self.out, delimited_tag(field::N), text.as_bytes());
        } else {
            self.value(&AttributeValue::N(text.parse().ok()?));
        }
        Some(())
    }

    /// Writes a scalar, or a set that is not empty.
    pub fn value(&mut self, value: &AttributeValue) {
        put_value(&mut self.out, value);
    }

    fn container(&mut self, number: u8, write: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        self.level = nested(self.level).ok()?;
        self.field(number, write)?;
        self.level -= 1;
        Some(())
    }

    #[inline]
    fn field(&mut self, number: u8, write: impl FnOnce(&mut Self) -> Option<()>) -> Option<()> {
        let start = begin_nested(&mut self.out, delimited_tag(number));
        write(self)?;
        end_nested(&mut self.out, start);
        Some(())
    }

    /// Sorts the last entries, from `first` on, by name. `None` if two have the same name.
    fn sort_entries(&mut self, first: usize) -> Option<()> {
        let (entries, out) = (&mut self.entries[first..], &self.out);
        // Names are short and differ early, so a loop is quicker than a call of `memcmp`.
        let order = |a: &WrittenEntry, b: &WrittenEntry| {
            out[a.name.clone()].iter().cmp(&out[b.name.clone()])
        };
        if !entries.is_sorted_by(|a, b| order(a, b).is_lt()) {
            let start = entries.first()?.bytes.start;
            entries.sort_unstable_by(order);
            if !entries.is_sorted_by(|a, b| order(a, b).is_lt()) {
                return None;
            }
            self.sorted.clear();
            self.sorted.reserve(out.capacity());
            entries.iter().for_each(|it| self.sorted.extend_from_slice(&out[it.bytes.clone()]));
            self.out.truncate(start);
            self.out.extend_from_slice(&self.sorted);
        }
        self.entries.truncate(first);
        Some(())
    }
}
