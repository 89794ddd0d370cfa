//! Three etcd members on this machine, with default settings and new directories.

use std::net::TcpStream;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use crate::cluster::free_ports;
use stator_test_support::process::{eventually, http_get};

pub(super) struct Etcd {
    pub(super) endpoints: Vec<String>,
    members: Vec<Child>,
}

impl Etcd {
    /// Starts the members, if etcd and `setpriv` are installed, and waits until they serve.
    pub(super) fn start(dir: &Path) -> Option<Self> {
        // Each member ends with this process, however that ends.
        let command = || {
            let mut command = Command::new("setpriv");
            // `stator cluster` gives its nodes the same scheduling policy. It saves etcd a tenth of
            // its CPU time.
            command
                .args(["--pdeathsig", "KILL", "chrt", "--batch", "0", "etcd"])
                .stdin(Stdio::null());
            command.stdout(Stdio::null()).stderr(Stdio::null());
            command
        };
        let found = command().arg("--version").status();
        if !found.is_ok_and(|status| status.success()) {
            return None;
        }
        let ports = free_ports::<6>();
        let url = |port: u16| format!("http://127.0.0.1:{port}");
        let (clients, peers) = ports.split_at(3);
        let all: Vec<_> = peers
            .iter()
            .enumerate()
            .map(|(n, port)| format!("member-{n}={}", url(*port)))
            .collect();
        let member = |n: usize| {
            let (client, peer) = (url(clients[n]), url(peers[n]));
            let name = format!("member-{n}");
            let mut command = command();
            command.args(["--name", &name, "--data-dir", &name]);
            command.args(["--listen-client-urls", &client, "--advertise-client-urls", &client]);
            command.args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer]);
            command.args(["--initial-cluster", &all.join(","), "--log-level", "error"]);
            command.current_dir(dir).spawn().expect("etcd starts")
        };
        let etcd = Self {
            members: (0..3).map(member).collect(),
            endpoints: clients.iter().map(|port| url(*port)).collect(),
        };
        let serves = |port: &u16| {
            let address = format!("127.0.0.1:{port}");
            TcpStream::connect(&address).is_ok() && http_get(&address, "/health").contains("true")
        };
        assert!(eventually(|| clients.iter().all(serves)), "etcd does not serve");
        Some(etcd)
    }

    pub(super) fn pids(&self) -> Vec<String> {
        self.members.iter().map(|member| member.id().to_string()).collect()
    }
}

impl Drop for Etcd {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}
