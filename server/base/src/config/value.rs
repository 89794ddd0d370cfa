//! The types of settings. Each has one parser for all sources.

use std::fmt;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use stator_storage::engine::EngineKind;

mod units;

/// How a flag takes its value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Single,
    /// The flag alone means `true`.
    Switch,
    /// Commas separate the values, and the flag can be repeated.
    List,
}

/// A value that can be parsed from a flag, a variable or a file.
pub(super) trait Value: Sized {
    const FORM: Form = Form::Single;
    /// Stands for the value in the help, unless the setting declares another word.
    const PLACEHOLDER: &'static str = "VALUE";

    /// Parses a text.
    ///
    /// # Errors
    /// The text is invalid. The error describes the allowed values, as in `expected true or false`.
    fn parse(text: &str) -> Result<Self, String>;

    /// Parses a value of a file, which may be `memory = "1GiB"` or `memory = 1073741824`.
    fn from_toml(value: &toml::Value) -> Result<Self, String> {
        Self::parse(&text_of(value)?)
    }

    /// Formats the value so that `parse` reads it. `None` if there is no value to show.
    fn show(&self) -> Option<String>;
}

/// The text of a single value in a file.
pub(super) fn text_of(value: &toml::Value) -> Result<String, String> {
    match value {
        toml::Value::String(text) => Ok(text.clone()),
        toml::Value::Integer(number) => Ok(number.to_string()),
        toml::Value::Boolean(flag) => Ok(flag.to_string()),
        _ => Err("expected one value: text, a whole number, true or false".into()),
    }
}

/// Reads a time with a unit, as in `250ms` or `1h30m`.
///
/// # Errors
/// The text is no such time. The message says what is expected.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    Value::parse(text)
}

/// A number of bytes. Text gives a unit: `512MiB`, `1.5Gi`, `2GB`; a bare number is bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ByteSize(u64);

const SIZE_UNITS: [(&str, u64); 5] =
    [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10), ("B", 1)];

impl ByteSize {
    /// Creates a size from bytes.
    #[must_use]
    pub const fn new(bytes: u64) -> Self {
        Self(bytes)
    }

    /// Creates a size from mebibytes (1,048,576 bytes).
    #[must_use]
    pub const fn mib(mebibytes: u64) -> Self {
        Self(mebibytes.saturating_mul(1 << 20))
    }

    /// The number of bytes.
    #[must_use]
    pub const fn bytes(self) -> u64 {
        self.0
    }
}

impl fmt::Display for ByteSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let fits = |&&(_, unit): &&(&str, u64)| self.0 >= unit && self.0.is_multiple_of(unit);
        match SIZE_UNITS.iter().find(fits) {
            Some((name, unit)) => write!(f, "{}{name}", self.0 / unit),
            None => write!(f, "{}B", self.0),
        }
    }
}

impl std::str::FromStr for ByteSize {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Value::parse(text)
    }
}

impl Value for ByteSize {
    const PLACEHOLDER: &'static str = "SIZE";

    fn parse(text: &str) -> Result<Self, String> {
        units::bytes(text)
            .map(Self)
            .ok_or_else(|| "expected a number with a unit, as in 512MiB, 1.5GiB or 2GB".into())
    }

    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }
}

const TIME_UNITS: [(&str, u64); 4] = [("ms", 1), ("s", 1_000), ("m", 60_000), ("h", 3_600_000)];

impl Value for Duration {
    const PLACEHOLDER: &'static str = "TIME";

    fn parse(text: &str) -> Result<Self, String> {
        units::time(text).ok_or_else(|| {
            "expected a number with a unit, ms, s, m, h or d, as in 250ms, 1.5s or 1h30m".into()
        })
    }

    fn show(&self) -> Option<String> {
        let ms = u64::try_from(self.as_millis()).unwrap_or(u64::MAX);
        let fits = |&&(_, unit): &&(&str, u64)| ms >= unit && ms.is_multiple_of(unit);
        let (name, unit) = TIME_UNITS.iter().rev().find(fits).unwrap_or(&TIME_UNITS[0]);
        Some(format!("{}{name}", ms / unit))
    }
}

/// Serializes an `EngineKind` as its name, for `#[serde(with)]`.
pub mod engine_name {
    use serde::de::{Deserialize as _, Deserializer, Error as _};
    use serde::ser::Serializer;

    use super::EngineKind;

    /// Writes the engine's name.
    ///
    /// # Errors
    /// The serializer fails.
    pub fn serialize<S: Serializer>(engine: &EngineKind, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(engine.name())
    }

    /// Parses an engine from its name.
    ///
    /// # Errors
    /// If there is no engine of that name.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<EngineKind, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(D::Error::custom)
    }
}

/// How strongly consistent reads are served.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadMode {
    /// The leader answers alone while it holds a lease, and otherwise asks a quorum.
    Lease,
    /// A quorum confirms the leader for every read. This needs no clock.
    ReadIndex,
}

/// The format of log messages on standard error.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text for people.
    Text,
    /// One JSON object per line.
    Json,
}

/// Implements the names of an enum's variants, for printing and parsing.
macro_rules! words {
    ($type:ident { $($variant:ident = $word:literal),+ } $allowed:literal) => {
        impl $type {
            /// The name in settings.
            #[must_use]
            pub const fn name(self) -> &'static str {
                match self { $(Self::$variant => $word),+ }
            }
        }

        impl fmt::Display for $type {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }

        impl Value for $type {
            fn parse(text: &str) -> Result<Self, String> {
                match text {
                    $($word => Ok(Self::$variant),)+
                    _ => Err($allowed.into()),
                }
            }

            fn show(&self) -> Option<String> {
                Some(self.to_string())
            }
        }
    };
}

words!(ReadMode { Lease = "lease", ReadIndex = "read-index" } "expected lease or read-index");
words!(LogFormat { Text = "text", Json = "json" } "expected text or json");

impl Value for EngineKind {
    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|_| "expected fjall or sled".into())
    }

    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }
}

/// Parses an address to listen on. `off` is `None`.
pub(super) fn address_or_off(text: &str) -> Result<Option<SocketAddr>, String> {
    if text == "off" {
        return Ok(None);
    }
    SocketAddr::parse(text).map(Some).map_err(|allowed| format!("{allowed}, or off"))
}

/// Parses a path. `off` is `None`.
pub(super) fn path_or_off(text: &str) -> Result<Option<PathBuf>, String> {
    PathBuf::parse(text).map(|path| Some(path).filter(|path| path != Path::new("off")))
}

/// Parses how long a node may be missing. `off` is `None`.
pub(super) fn time_or_off(text: &str) -> Result<Option<Duration>, String> {
    match Duration::parse(text) {
        _ if text == "off" => Ok(None),
        // Nodes send each other a message once per second.
        Ok(time) if time >= Duration::from_secs(1) => Ok(Some(time)),
        _ => Err("expected a time of at least 1s, as in 30s or 10m, or off".into()),
    }
}

impl Value for SocketAddr {
    const PLACEHOLDER: &'static str = "IP:PORT";

    fn parse(text: &str) -> Result<Self, String> {
        // Other host names are refused, because they can have several addresses, or change them.
        let loopback = text.strip_prefix("localhost:").map(|port| format!("127.0.0.1:{port}"));
        loopback.as_deref().unwrap_or(text).parse().map_err(|_| {
            "expected an IP address and a port, as in 127.0.0.1:7400 or [::1]:7400".into()
        })
    }

    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }
}

impl Value for PathBuf {
    const PLACEHOLDER: &'static str = "FILE";

    fn parse(text: &str) -> Result<Self, String> {
        if text.is_empty() { Err("expected a path".into()) } else { Ok(text.into()) }
    }

    fn show(&self) -> Option<String> {
        Some(self.display().to_string())
    }
}

impl Value for String {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(text.into())
    }

    fn show(&self) -> Option<String> {
        Some(self.clone())
    }
}

impl Value for bool {
    const FORM: Form = Form::Switch;
    const PLACEHOLDER: &'static str = "true|false";

    fn parse(text: &str) -> Result<Self, String> {
        text.parse().map_err(|_| "expected true or false".into())
    }

    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }
}

/// The address for another node, instead of the one that it advertises: `2=10.0.0.9:7400`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The node's id.
    pub node: u64,
    /// The address to connect to, as `host:port`.
    pub address: String,
}

impl fmt::Display for PeerAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.node, self.address)
    }
}

impl Value for PeerAddress {
    fn parse(text: &str) -> Result<Self, String> {
        let parts = text.split_once('=').and_then(|(node, address)| {
            Some(Self { node: node.trim().parse().ok()?, address: address.trim().to_owned() })
        });
        parts.ok_or_else(|| "expected a node's id and its address, as in 2=10.0.0.9:7400".into())
    }

    fn show(&self) -> Option<String> {
        Some(self.to_string())
    }
}

/// A list. In text, commas separate its values.
impl<T: Value> Value for Vec<T> {
    const FORM: Form = Form::List;

    fn parse(text: &str) -> Result<Self, String> {
        let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
        parts.map(T::parse).collect()
    }

    fn from_toml(value: &toml::Value) -> Result<Self, String> {
        match value {
            toml::Value::String(text) => Self::parse(text),
            toml::Value::Array(parts) => parts.iter().map(T::from_toml).collect(),
            _ => Err("expected a list of texts".into()),
        }
    }

    fn show(&self) -> Option<String> {
        let parts = Vec::from_iter(self.iter().filter_map(T::show));
        (!parts.is_empty()).then(|| parts.join(","))
    }
}

/// A setting without a default.
impl<T: Value> Value for Option<T> {
    const FORM: Form = T::FORM;
    const PLACEHOLDER: &'static str = T::PLACEHOLDER;

    fn parse(text: &str) -> Result<Self, String> {
        T::parse(text).map(Some)
    }

    fn from_toml(value: &toml::Value) -> Result<Self, String> {
        T::from_toml(value).map(Some)
    }

    fn show(&self) -> Option<String> {
        self.as_ref()?.show()
    }
}

macro_rules! whole_numbers {
    ($($type:ty),*) => {$(
        impl Value for $type {
            const PLACEHOLDER: &'static str = "COUNT";

            fn parse(text: &str) -> Result<Self, String> {
                text.parse().map_err(|_| "expected a whole number".into())
            }

            fn show(&self) -> Option<String> {
                Some(self.to_string())
            }
        }
    )*};
}

whole_numbers!(u32, u64, usize);
