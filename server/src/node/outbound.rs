//! Applies the settings for the calls of triggers, and lists the ports that they must not reach.

use stator_server_control::backups::trigger_credentials;
use stator_server_data::config::{ConfigError, TriggerSettings};

use super::Node;

impl Node {
    /// Sets the hosts that triggers may call, and their secrets and endpoints. Until then, the node
    /// calls no host. Call this on every node, right after its start.
    ///
    /// # Errors
    /// A setting is invalid. The node keeps its earlier ones.
    pub fn set_trigger_settings(&self, settings: &TriggerSettings) -> Result<(), ConfigError> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let mut resolved = settings.resolve()?;
        resolved.aws.region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
        resolved.aws.credentials =
            trigger_credentials(settings.trigger_credentials.as_deref(), variable)?;
        self.inner.membership.outbound.configure(resolved, Box::new(self.cluster_ports()));
        Ok(())
    }

    fn cluster_ports(&self) -> impl Fn() -> Vec<(String, u16)> + Send + Sync + use<> {
        // A separate database has no sockets, and its settings name the admin port that it shares.
        let admin = self.admin.or(self.inner.config.admin_listen);
        let bound = [self.listening, admin, self.http].into_iter().flatten();
        let bound: Vec<_> = bound.map(|it| (it.ip().to_string(), it.port())).collect();
        let advertised = self.inner.membership.record.address.clone();
        let (config, peers) = (self.inner.config.clone(), self.inner.peers.clone());
        move || {
            let mut others: Vec<_> =
                config.peer_address.iter().map(|it| it.address.clone()).collect();
            if let Some(peers) = &peers {
                others.extend(peers.nodes().into_iter().filter_map(|node| peers.address(node)));
            }
            list_ports(&bound, &advertised, &others)
        }
    }
}

/// Other nodes advertise only one port. Their further ports are taken to be the next one, which is
/// the default admin port, and those of this node.
fn list_ports(bound: &[(String, u16)], advertised: &str, others: &[String]) -> Vec<(String, u16)> {
    let mut all = bound.to_vec();
    for address in others.iter().map(String::as_str).chain([advertised]) {
        let Some((host, port)) = address.rsplit_once(':') else { continue };
        let Ok(port) = port.parse::<u16>() else { continue };
        let next = port.checked_add(1).filter(|_| address != advertised);
        let ports = bound.iter().map(|it| it.1).chain([port]).chain(next);
        all.extend(ports.map(|port| (host.to_owned(), port)));
    }
    all.sort_unstable();
    all.dedup();
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ports_of_all_nodes_are_listed() {
        let all = list_ports(&[("::".to_owned(), 10)], "a:20", &["b:30".to_owned()]);
        let all: Vec<_> = all.iter().map(|(host, port)| format!("{host} {port}")).collect();
        assert_eq!(all, [":: 10", "a 10", "a 20", "b 10", "b 30", "b 31"]);
    }
}
