//! The settings of splits. They are separate, because programs build [`NodeConfig`](super::NodeConfig)
//! and [`PartialConfig`](super::PartialConfig) by literals, which a new field would break.

use super::ByteSize;
use super::value::Value;

/// The settings of splits from one source. `Node::set_split_size` applies them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[cfg_attr(feature = "cli", derive(clap::Args))]
#[non_exhaustive]
pub struct SplitSettings {
    /// Split a partition when its items exceed this size [default: 4GiB]
    ///
    /// Give all nodes the same value: the node that leads the catalog decides.
    #[cfg_attr(feature = "cli", arg(long, value_name = "SIZE", value_parser = parse_size))]
    pub split_size: Option<ByteSize>,
}

impl SplitSettings {
    /// The default of `split_size`.
    pub const DEFAULT_SIZE: ByteSize = ByteSize::mib(4096);
}

impl Value for SplitSettings {
    fn parse(text: &str) -> Result<Self, String> {
        Ok(Self { split_size: Some(parse_size(text)?) })
    }
}

fn parse_size(text: &str) -> Result<ByteSize, String> {
    let size = <ByteSize as Value>::parse(text)?;
    if size < ByteSize::mib(1) { Err("expected at least 1MiB".into()) } else { Ok(size) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::PartialConfig;

    #[test]
    fn a_flag_overrides_a_variable_and_that_the_file() {
        let file = tempfile::NamedTempFile::new().expect("a file");
        std::fs::write(&file, "split_size = '3MiB'").expect("written");
        let load = |flag: Option<u64>, variable: &str| {
            let flags = SplitSettings { split_size: flag.map(ByteSize::mib) };
            let variables = [("STATOR_SPLIT_SIZE".to_owned(), variable.to_owned())];
            flags.load_size(Some(file.path()), variables).expect("valid").bytes() >> 20
        };
        assert_eq!([load(Some(1), "2MiB"), load(None, "2MiB"), load(None, "")], [1, 2, 3]);
        assert!(PartialConfig::from_file(file.path()).is_ok());
        assert!(PartialConfig::from_toml("split_size = 0").is_err());
    }
}
