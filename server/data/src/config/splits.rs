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
    use std::io::Write as _;
    use std::os::fd::AsRawFd as _;
    use std::path::PathBuf;

    use super::*;
    use crate::config::PartialConfig;
    use crate::config::layers::load_with_splits;

    #[test]
    fn a_flag_overrides_a_variable_and_that_a_piped_file() {
        let load = |flag: Option<u64>, variable: &str| {
            let (reader, mut writer) = std::io::pipe().expect("a pipe");
            writer.write_all(b"split_size = '3MiB'").expect("written");
            drop(writer);
            let file = PathBuf::from(format!("/dev/fd/{}", reader.as_raw_fd()));
            let flags = SplitSettings { split_size: flag.map(ByteSize::mib) };
            let variables = [("STATOR_SPLIT_SIZE".to_owned(), variable.to_owned())];
            let loaded = load_with_splits(Some(&file), variables, PartialConfig::default(), flags);
            loaded.expect("valid").1.bytes() >> 20
        };
        assert_eq!([load(Some(1), "2MiB"), load(None, "2MiB"), load(None, "")], [1, 2, 3]);
        assert!(PartialConfig::from_toml("split_size = 0").is_err());
    }
}
