//! Stores a field as a DynamoDB set. Mark it with
//! `#[serde(with = "stator_client::serde_sets::string_set")]`. The field can have any type that
//! serde treats as a sequence, such as `Vec`, `BTreeSet` or `HashSet`.
//!
//! DynamoDB has no empty sets. So mark a field that may be empty with
//! `#[serde(default, skip_serializing_if = "Vec::is_empty")]` as well.
//!
//! ```
//! use std::collections::BTreeSet;
//!
//! use serde::{Deserialize, Serialize};
//!
//! #[derive(Serialize, Deserialize)]
//! struct Song {
//!     #[serde(with = "stator_client::serde_sets::number_set")]
//!     years: BTreeSet<u16>,
//! }
//!
//! let item = stator_client::to_item(&Song { years: [1974, 2015].into() })?;
//! assert_eq!(item["years"].type_name(), "NS");
//! # Ok::<(), stator_client::Error>(())
//! ```

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Defines a module with `serialize` and `deserialize` for each type of set.
macro_rules! sets {
    ($($(#[$doc:meta])* $module:ident is $name:ident;)*) => { $(
        $(#[$doc])*
        pub mod $module {
            use super::{Deserialize, Deserializer, Serialize, Serializer};

            /// Serializes a sequence as a set. Other formats, such as JSON, receive a plain
            /// sequence.
            ///
            /// # Errors
            /// `ValidationException` if the set is empty, or a member has another type.
            pub fn serialize<T, S>(members: &T, serializer: S) -> Result<S::Ok, S::Error>
            where
                T: Serialize + ?Sized,
                S: Serializer,
            {
                serializer.serialize_newtype_struct(crate::serde_item::$name, members)
            }

            /// Deserializes a set or a list as a sequence.
            ///
            /// # Errors
            /// The value cannot be deserialized as `T`.
            pub fn deserialize<'de, T, D>(deserializer: D) -> Result<T, D::Error>
            where
                T: Deserialize<'de>,
                D: Deserializer<'de>,
            {
                T::deserialize(deserializer)
            }
        }
    )* };
}

sets! {
    /// Stores a field as `SS`.
    string_set is STRING_SET;
    /// Stores a field as `NS`.
    number_set is NUMBER_SET;
    /// Stores a field as `BS`. Its members must serialize as bytes.
    binary_set is BINARY_SET;
}
