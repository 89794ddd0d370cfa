//! Infers a schema from items, in bounded memory. Surveys of a table's parts can be stored and
//! merged.
//!
//! A full survey forgets its rarest attributes. That loses no data, because the writer accepts any
//! item with any schema.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use stator_model::schema::{KeyAttribute, KeyType};
use stator_model::{AttributeValue, Item, Number};

use super::number::{PRECISION_MAX, SHORT_PRECISION, is_double};
use super::schema::{
    ColumnType, DEPTH_MAX, Field, SCHEMA_BYTES_MAX, Scalar, Schema, UniqueNames, is_valid_name,
};

/// The maximum number of inferred columns. Each field of a struct counts.
const LEAVES_MAX: usize = 256;
/// Maps with more names than this probably use them as data, and become JSON.
const FIELDS_MAX: usize = 100;
/// Numbers with a longer fraction probably were doubles.
const DECIMAL_SCALE_MAX: u8 = 9;
/// The weight that pruning keeps, and the growth after which it runs again.
const WEIGHT_MAX: usize = 512 << 10;
/// The weight of a profile without its name: about its stored size in bytes.
const PROFILE_WEIGHT: usize = 80;

/// The types and frequencies of the attributes of some items.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Survey {
    keys: Vec<String>,
    /// The number of items with each attribute, and its profile.
    attributes: BTreeMap<String, (u64, Profile)>,
    /// The weight added since the last pruning.
    growth: usize,
}

/// A summary of the values at one path.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
enum Profile {
    /// No value, or only `NULL`.
    #[default]
    Empty,
    String,
    Binary,
    Boolean,
    Number(NumberRange),
    Set(Box<Profile>),
    List(Box<Profile>),
    Map(BTreeMap<String, Profile>),
    Mixed,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
struct NumberRange {
    /// The most digits before the point.
    whole: u8,
    /// The most digits after the point.
    scale: u8,
    exceeds_long: bool,
    exceeds_double: bool,
}

impl Survey {
    /// Starts a survey of a table with these key attributes. They become the first columns.
    pub fn new<'a>(keys: impl IntoIterator<Item = &'a KeyAttribute>) -> Self {
        let mut survey = Self { keys: Vec::new(), attributes: BTreeMap::new(), growth: 0 };
        for key in keys {
            let profile = match key.key_type {
                KeyType::S => Profile::String,
                KeyType::N => Profile::Number(NumberRange::default()),
                KeyType::B => Profile::Binary,
            };
            survey.keys.push(key.name.clone());
            survey.attributes.insert(key.name.clone(), (0, profile));
        }
        survey
    }

    /// Records the attributes of an item.
    pub fn add(&mut self, item: &Item) {
        for (name, value) in item {
            let (count, profile) = match self.attributes.get_mut(name) {
                Some(known) => known,
                None if is_valid_name(name) => {
                    self.growth += name.len() + PROFILE_WEIGHT;
                    self.attributes.entry(name.clone()).or_default()
                }
                None => continue,
            };
            *count = count.saturating_add(1);
            profile.add(value, 0, &mut self.growth);
        }
        if self.growth > WEIGHT_MAX {
            self.prune();
        }
    }

    /// Adds a survey of other items of the same table.
    pub fn merge(&mut self, other: Self) {
        for (name, (count, profile)) in other.attributes {
            let known = self.attributes.entry(name).or_default();
            known.0 = known.0.saturating_add(count);
            known.1.merge(profile);
        }
        self.prune();
    }

    /// Returns the stored form.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        serde_json::to_vec(self).unwrap_or_default()
    }

    /// Reads the result of [`Survey::to_bytes`].
    ///
    /// # Errors
    /// If the bytes are damaged.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, String> {
        let survey = serde_json::from_slice::<Self>(bytes).ok();
        let survey = survey.filter(|it| it.growth <= WEIGHT_MAX);
        survey.ok_or_else(|| "the stored survey of the columns is damaged".to_owned())
    }

    /// Returns columns for the keys, and then for the most frequent attributes by name.
    #[must_use]
    pub fn schema(&self) -> Schema {
        let mut ranked = Vec::from_iter(&self.attributes);
        ranked.sort_by_key(|(name, (count, _))| (self.key_position(name), Reverse(*count)));
        let (mut fields, mut names) = (Vec::new(), UniqueNames::default());
        let mut free = (LEAVES_MAX, SCHEMA_BYTES_MAX);
        for (name, (_, profile)) in ranked.into_iter().filter(|it| names.insert(it.0)) {
            for kind in [profile.column_type(), ColumnType::Scalar(Scalar::Json)] {
                let field = Field { name: name.clone(), kind };
                let bytes = free.1.checked_sub(field.to_string().len() + ", ".len());
                if let Some(left) = free.0.checked_sub(field.kind.leaves()).zip(bytes) {
                    free = left;
                    fields.push(field);
                    break;
                }
            }
        }
        fields.sort_by_cached_key(|field| (self.key_position(&field.name), field.name.clone()));
        Schema { fields }
    }

    fn key_position(&self, name: &str) -> usize {
        self.keys.iter().position(|key| key == name).unwrap_or(usize::MAX)
    }

    fn prune(&mut self) {
        let mut ranked = Vec::from_iter(std::mem::take(&mut self.attributes));
        ranked.sort_by_key(|(name, (count, _))| (self.key_position(name), Reverse(*count)));
        let mut weight = 0;
        for (name, (count, mut profile)) in ranked {
            if profile.weight() > WEIGHT_MAX / 8 {
                profile = Profile::Mixed;
            }
            weight += name.len() + profile.weight();
            if weight > WEIGHT_MAX {
                break;
            }
            self.attributes.insert(name, (count, profile));
        }
        self.growth = 0;
    }
}

impl Profile {
    fn add(&mut self, value: &AttributeValue, depth: usize, growth: &mut usize) {
        use AttributeValue::{B, Bool, Bs, L, M, N, Ns, Null, S, Ss};
        match (&mut *self, value) {
            (Self::Mixed, _) | (_, Null) => {}
            (_, S(_)) => self.merge(Self::String),
            (_, B(_)) => self.merge(Self::Binary),
            (_, Bool(_)) => self.merge(Self::Boolean),
            (_, N(number)) => self.merge(Self::Number(NumberRange::of(number))),
            _ if depth == DEPTH_MAX => *self = Self::Mixed,
            (Self::Empty, _) => {
                *growth += PROFILE_WEIGHT;
                *self = match value {
                    L(_) => Self::List(Box::default()),
                    M(_) => Self::Map(BTreeMap::new()),
                    _ => Self::Set(Box::default()),
                };
                self.add(value, depth, growth);
            }
            (Self::Set(element), Ss(_)) => element.merge(Self::String),
            (Self::Set(element), Bs(_)) => element.merge(Self::Binary),
            (Self::Set(element), Ns(set)) => {
                set.iter().for_each(|it| element.merge(Self::Number(NumberRange::of(it))));
            }
            (Self::List(element), L(list)) => {
                list.iter().for_each(|it| element.add(it, depth + 1, growth));
            }
            (Self::Map(fields), M(map)) => {
                for (name, value) in map {
                    if let Some(field) = fields.get_mut(name) {
                        field.add(value, depth + 1, growth);
                    } else if fields.len() < FIELDS_MAX && is_valid_name(name) {
                        *growth += name.len() + PROFILE_WEIGHT;
                        fields.entry(name.clone()).or_default().add(value, depth + 1, growth);
                    } else {
                        *self = Self::Mixed;
                        return;
                    }
                }
            }
            _ => *self = Self::Mixed,
        }
    }

    fn merge(&mut self, other: Self) {
        match (&mut *self, other) {
            (_, Self::Empty)
            | (Self::String, Self::String)
            | (Self::Binary, Self::Binary)
            | (Self::Boolean, Self::Boolean) => {}
            (Self::Empty, other) => *self = other,
            (Self::Number(range), Self::Number(other)) => range.merge(other),
            (Self::Set(element), Self::Set(other)) | (Self::List(element), Self::List(other)) => {
                element.merge(*other);
            }
            (Self::Map(fields), Self::Map(others)) => {
                others.into_iter().for_each(|(name, it)| fields.entry(name).or_default().merge(it));
                if fields.len() > FIELDS_MAX {
                    *self = Self::Mixed;
                }
            }
            _ => *self = Self::Mixed,
        }
    }

    fn weight(&self) -> usize {
        let inner = match self {
            Self::Set(element) | Self::List(element) => element.weight(),
            Self::Map(fields) => fields.iter().map(|(name, it)| name.len() + it.weight()).sum(),
            _ => 0,
        };
        PROFILE_WEIGHT + inner
    }

    fn column_type(&self) -> ColumnType {
        let mut names = UniqueNames::default();
        match self {
            Self::List(element) => ColumnType::List(Box::new(element.column_type())),
            Self::Set(element) if **element != Self::Mixed => ColumnType::Set(element.scalar()),
            Self::Map(fields) if !fields.is_empty() && fields.keys().all(|it| names.insert(it)) => {
                let fields = fields
                    .iter()
                    .map(|(name, it)| Field { name: name.clone(), kind: it.column_type() });
                ColumnType::Struct(fields.collect())
            }
            _ => ColumnType::Scalar(self.scalar()),
        }
    }

    fn scalar(&self) -> Scalar {
        match self {
            Self::Empty | Self::String => Scalar::String,
            Self::Binary => Scalar::Binary,
            Self::Boolean => Scalar::Boolean,
            Self::Number(range) => range.scalar(),
            _ => Scalar::Json,
        }
    }
}

impl NumberRange {
    fn of(number: &Number) -> Self {
        let (digits, exponent) = number.to_parts();
        let length = digits.unsigned_abs().checked_ilog10().map_or(0, |log| log as i32 + 1);
        Self {
            whole: u8::try_from(length + exponent).unwrap_or(0),
            scale: u8::try_from(-exponent).unwrap_or(0),
            exceeds_long: number.to_i64().is_none(),
            exceeds_double: !is_double(number),
        }
    }

    fn merge(&mut self, other: Self) {
        self.whole = self.whole.max(other.whole);
        self.scale = self.scale.max(other.scale);
        self.exceeds_long |= other.exceeds_long;
        self.exceeds_double |= other.exceeds_double;
    }

    fn scalar(self) -> Scalar {
        let (scale, digits) = (self.scale, self.whole.saturating_add(self.scale));
        match [SHORT_PRECISION, PRECISION_MAX].into_iter().find(|it| digits <= *it) {
            _ if !self.exceeds_long => Scalar::Long,
            Some(precision) if scale <= DECIMAL_SCALE_MAX || self.exceeds_double => {
                Scalar::Decimal { precision, scale }
            }
            _ if self.exceeds_double => Scalar::Digits,
            _ => Scalar::Double,
        }
    }
}
