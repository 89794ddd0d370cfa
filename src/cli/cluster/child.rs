//! The process of one node.

use std::fs::{self, OpenOptions};
use std::io;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use stator_server::config::ByteSize;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::process::{ChildStdin, ChildStdout, Command};

use super::plan::NodePlan;
use crate::cli::serve::ReadyLine;

/// How long a node may take to stop: longer than its own limit.
const STOP_TIMEOUT: Duration = Duration::from_secs(25);
/// Variables that cannot be valid for several nodes at once.
const NOT_PASSED_ON: [&str; 4] =
    ["STATOR_CONFIG", "STATOR_ADVERTISE", "STATOR_JOIN", "STATOR_ZONE"];

/// Variables with an address, which only one node can have.
pub(super) const SINGLE_NODE_VARIABLES: [&str; 1] = ["STATOR_HTTP_LISTEN"];

/// Removes variables from a command's environment. Ignores the case of names, as nodes do.
pub(super) fn remove_variables(command: &mut Command, names: &[&str]) {
    for (variable, _) in std::env::vars_os() {
        let is_named =
            |name: &&str| variable.to_str().is_some_and(|it| it.eq_ignore_ascii_case(name));
        if names.iter().any(is_named) {
            command.env_remove(variable);
        }
    }
}

/// The allocator reads its settings only from the environment. Freed memory stays with the process until the system needs it: nodes
/// that write need it again all the time, and zeroed pages cost a tenth of a write.
const KEEP_FREED: (&str, &str) = ("MIMALLOC_PURGE_DECOMMITS", "0");
/// Nodes with less memory return it to the system at once, because freed memory counts as used and could exceed their limit.
const KEEP_FREED_MIN: ByteSize = ByteSize::mib(512);
const RETURN_FREED: (&str, &str) = ("MIMALLOC_PURGE_DELAY", "0");

/// The process of a node. The node ends when this is dropped, because its pipe closes.
pub(super) struct Child {
    process: tokio::process::Child,
    pub(super) pid: u32,
    stdout: BufReader<ChildStdout>,
    pipe: Option<ChildStdin>,
}

impl Child {
    /// Starts a node; with `rebuild`, it rebuilds its engine first.
    ///
    /// # Errors
    /// The errors of the operating system.
    pub(super) fn start(plan: &NodePlan, rebuild: bool) -> io::Result<Self> {
        if let Some(dir) = plan.log_file.parent() {
            fs::create_dir_all(dir)?;
        }
        let log = OpenOptions::new().create(true).append(true).open(&plan.log_file)?;
        let mut command = Command::new(std::env::current_exe()?);
        command
            .arg("serve")
            .args(["--parent-pipe", "--json"])
            .arg("--data-dir")
            .arg(&plan.data_dir)
            .arg(format!("--listen=127.0.0.1:{}", plan.port))
            .arg(format!("--admin-listen=127.0.0.1:{}", plan.port + 1))
            .arg(format!("--initial-nodes={}", plan.founders.join(",")))
            .arg(format!("--engine={}", plan.engine))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log)
            .process_group(0);
        if let Some(dir) = &plan.temporary {
            command.arg("--temporary").arg(dir);
        }
        if rebuild {
            command.arg("--rebuild-engine");
        }
        if let Some(memory) = plan.memory {
            command.arg(format!("--memory={memory}"));
        }
        let is_small = plan.memory.is_some_and(|memory| memory < KEEP_FREED_MIN);
        let (variable, value) = if is_small { RETURN_FREED } else { KEEP_FREED };
        if std::env::var_os(variable).is_none() {
            command.env(variable, value);
        }
        remove_variables(&mut command, &NOT_PASSED_ON);
        if plan.index > 0 {
            remove_variables(&mut command, &SINGLE_NODE_VARIABLES);
        }
        let mut process = command.spawn()?;
        let missing = || io::Error::other("the process has no pipes");
        let stdout = process.stdout.take().ok_or_else(missing)?;
        Ok(Self {
            pid: process.id().ok_or_else(missing)?,
            stdout: BufReader::new(stdout),
            pipe: process.stdin.take(),
            process,
        })
    }

    /// Waits until the node is ready. Returns false if it ended before.
    pub(super) async fn ready(&mut self) -> bool {
        let mut line = String::new();
        loop {
            line.clear();
            match self.stdout.read_line(&mut line).await {
                Ok(0) | Err(_) => return false,
                Ok(_) if serde_json::from_str::<ReadyLine>(&line).is_ok_and(|line| line.ready) => {
                    return true;
                }
                Ok(_) => {}
            }
        }
    }

    /// Waits until the process ends.
    pub(super) async fn ended(&mut self) -> io::Result<ExitStatus> {
        // `wait` would close the standard input of the process, but `start` has already taken it.
        self.process.wait().await
    }

    /// Stops the node together with the others, and kills it if that takes too long. Closing the pipe stops it without a handover of its
    /// leaderships, which a signal would start.
    pub(super) async fn stop(mut self) -> io::Result<ExitStatus> {
        drop(self.pipe.take());
        match tokio::time::timeout(STOP_TIMEOUT, self.process.wait()).await {
            Ok(ended) => ended,
            Err(_) => {
                self.process.start_kill()?;
                self.process.wait().await
            }
        }
    }
}
