//! `stator completions` and `stator manual`: what a shell and `man` need to know about the commands.

use std::path::PathBuf;

use super::output::{Failure, print};

/// Print a script that completes commands and flags in a shell
///
/// For bash: `source <(stator completions bash)`.
#[derive(Debug, clap::Args)]
pub(super) struct Completions {
    /// Name of the shell
    pub(super) shell: clap_complete::Shell,
}

/// Write a manual page for each command
#[derive(Debug, clap::Args)]
pub(super) struct Manual {
    /// Folder for the pages, which is created if it does not exist
    dir: PathBuf,
}

impl Completions {
    pub(super) fn run(&self, commands: clap::Command) -> Result<(), Failure> {
        print(self.script(commands).trim_end())
    }

    pub(super) fn script(&self, mut commands: clap::Command) -> String {
        let mut script = Vec::new();
        clap_complete::generate(self.shell, &mut commands, "stator", &mut script);
        String::from_utf8_lossy(&script).into_owned()
    }
}

impl Manual {
    pub(super) fn run(&self, commands: clap::Command) -> Result<(), Failure> {
        let created = std::fs::create_dir_all(&self.dir);
        created.and_then(|()| clap_mangen::generate_to(commands, &self.dir)).map_err(|error| {
            Failure::refused(format!("cannot write the pages into {}: {error}", self.dir.display()))
        })
    }
}
