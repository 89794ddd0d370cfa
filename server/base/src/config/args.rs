//! The flags of `stator serve`. Their comments are its help text.

use std::path::PathBuf;

use super::layers::load_with_extra;
use super::{ConfigError, ExtraSettings, NodeConfig, PartialConfig};

/// Run a node.
///
/// Each setting can be a flag (--log-budget 2GiB), an environment variable (STATOR_LOG_BUDGET=2GiB)
/// or a line in the --config file (`log_budget = "2GiB"`). A flag overrides a variable, and a
/// variable overrides the file. Sizes look like 512MiB, 1.5GiB or 2GB, and times like 250ms, 1h30m
/// or 7d. Lists are separated by commas.
#[derive(Clone, Debug, Default, clap::Args)]
pub struct ServeArgs {
    /// Read settings from this TOML file, under the names of the flags with _ for -; also
    /// STATOR_CONFIG
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,

    /// The settings given as flags.
    #[command(flatten)]
    pub settings: PartialConfig,
}

impl ServeArgs {
    /// Combines flags, environment variables and the file, and checks the settings.
    ///
    /// # Errors
    /// The file cannot be read, or a setting is unknown or invalid.
    pub fn load(
        self,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<NodeConfig, ConfigError> {
        self.load_with_extra(ExtraSettings::default(), variables).map(|(config, _)| config)
    }

    /// Like [`Self::load`], and also returns the extra settings. `extra` has their flags.
    ///
    /// # Errors
    /// As for [`Self::load`].
    pub fn load_with_extra(
        self,
        extra: ExtraSettings,
        variables: impl IntoIterator<Item = (String, String)>,
    ) -> Result<(NodeConfig, ExtraSettings), ConfigError> {
        let variables: Vec<_> = variables.into_iter().collect();
        let named = |variable| {
            let mut given =
                variables.iter().filter(|(name, _)| name.eq_ignore_ascii_case(variable));
            given.find(|(_, file)| !file.is_empty()).map(|(_, file)| PathBuf::from(file))
        };
        let file = self.config.or_else(|| named("STATOR_CONFIG"));
        #[cfg(feature = "faults")]
        let faults = named("STATOR_FAULTS");
        let (config, extra) = load_with_extra(file.as_deref(), variables, self.settings, extra)?;
        #[cfg(feature = "faults")]
        let config = NodeConfig { faults, ..config };
        Ok((config, extra))
    }
}

/// Describes an invalid command line in one line: what is wrong, and what is allowed instead. It
/// omits the usage and help hints of clap's message.
#[must_use]
pub fn one_line(error: &clap::Error) -> String {
    let text = error.render().to_string();
    let lines = text.lines().map(str::trim);
    let lines =
        lines.take_while(|line| !line.starts_with("Usage:") && !line.starts_with("For more"));
    // Drop clap's tip `to pass '--node' as a value, use '-- --node'`, because no command takes such
    // a value.
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with("tip: to pass"));
    let text = lines.collect::<Vec<_>>().join(" ").replace(" tip: ", "; ");
    text.strip_prefix("error: ").unwrap_or(&text).to_owned()
}
