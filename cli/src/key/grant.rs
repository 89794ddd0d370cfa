//! The flags that say what a key may do.

use std::fs::File;
use std::path::PathBuf;

use stator_files::user_json;
use stator_proto::policy::{self, policy_of_roles};

use crate::json_argument::read_all;
use crate::number;
use crate::output::{Failure, note};

#[derive(Debug, clap::Args)]
pub(crate) struct Grant {
    /// Allow what these roles allow
    #[arg(long, value_name = "ROLE,...", value_delimiter = ',')]
    role: Vec<Role>,

    /// Limit the roles to the tables with these names, in which * stands for any text [default: all
    /// tables]
    #[arg(long, value_name = "PATTERN,...", value_delimiter = ',', requires = "role", conflicts_with = "policy", value_parser = table)]
    table: Vec<String>,

    /// Allow what the IAM policy in this file allows
    #[arg(long, value_name = "FILE", conflicts_with = "role")]
    policy: Option<PathBuf>,

    /// Allow at most this many requests per second in the whole cluster; 0 for no limit
    #[arg(long, value_name = "PER_SECOND", value_parser = number::from(0..=u32::MAX))]
    pub(super) rate: Option<u32>,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Role {
    /// Read items
    Read,
    /// Read and write items
    ReadWrite,
    /// Read streams
    Stream,
    /// Read the metrics and the status
    Monitor,
    /// Do everything; with --table, only with those tables
    Admin,
}

fn table(text: &str) -> Result<String, String> {
    let fits = |letter: char| letter.is_ascii_alphanumeric() || "_.-*?".contains(letter);
    if text.is_empty() || !text.chars().all(fits) {
        return Err("expected the name of a table, with * for any text".to_owned());
    }
    Ok(text.to_owned())
}

impl Grant {
    /// Whether it has roles for all tables.
    pub(super) const fn is_for_all_tables(&self) -> bool {
        !self.role.is_empty() && self.table.is_empty()
    }

    /// The policy that the flags describe, if they describe one.
    pub(super) fn policy(&self) -> Result<Option<String>, Failure> {
        if let Some(file) = &self.policy {
            let refused = |why: &str| Failure::usage(format!("--policy {}: {why}", file.display()));
            let bytes =
                File::open(file).and_then(read_all).map_err(|it| refused(&it.to_string()))?;
            let text = stator_server::text::decode(bytes).map_err(|why| refused(&why))?;
            let parsed = policy::iam::parse_for_key(&text);
            let (_, skipped) = parsed.map_err(|error| match user_json::check(&text) {
                _ if text.trim().is_empty() => refused("the file is empty"),
                Err(why) => refused(&why.to_string()),
                Ok(()) => refused(error.message()),
            })?;
            if !skipped.is_empty() {
                let services = Vec::from_iter(skipped).join(", ");
                note(format_args!("Skipped the policy's parts about other services: {services}."));
            }
            return Ok(Some(text));
        }
        if !self.table.is_empty() && matches!(self.role[..], [Role::Monitor]) {
            return Err(Failure::usage(
                "--table cannot limit the role monitor, which sees the names of all tables",
            ));
        }
        let roles = self.role.iter().map(|role| match role {
            Role::Read => policy::Role::Read,
            Role::ReadWrite => policy::Role::ReadWrite,
            Role::Stream => policy::Role::Stream,
            Role::Monitor => policy::Role::Monitor,
            Role::Admin => policy::Role::Admin,
        });
        let roles: Vec<_> = roles.collect();
        Ok((!roles.is_empty()).then(|| policy_of_roles(&roles, &self.table)))
    }
}
