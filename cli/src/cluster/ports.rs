//! The ports of a cluster's nodes.

use std::net::{Ipv4Addr, TcpListener};

/// The distance between the ports of two nodes.
const STEP: u16 = 10;
/// Each node gets three consecutive ports: one for clients and peers, the admin port, and a
/// reserved one.
const PORTS_OF_A_NODE: u16 = 3;
/// The range to search for free ports. It is below the ephemeral range, so that no outgoing
/// connection takes the port of a restarting node.
const FREE: std::ops::Range<u16> = 10_000..30_000;
const ATTEMPTS: usize = 200;
/// How many nodes fit between the base ports of two regions.
const SLOTS: usize = 20;

/// Lists the first port of each node.
///
/// # Errors
/// If the last node's ports would exceed 65535.
pub(super) fn from_base(base: u16, nodes: u16) -> Result<Vec<u16>, String> {
    let last = u32::from(base) + u32::from((nodes - 1) * STEP + PORTS_OF_A_NODE - 1);
    if u16::try_from(last).is_err() {
        return Err(format!(
            "the last node's ports would end at {last}; the highest port is 65535"
        ));
    }
    Ok((0..nodes).map(|node| base + node * STEP).collect())
}

/// Picks a random base port such that the ports of all nodes are currently free.
///
/// # Errors
/// If each of the `ATTEMPTS` candidates has a port in use.
pub(super) fn free_base(nodes: u16) -> Result<u16, String> {
    let width = u64::from(FREE.end - FREE.start);
    (0..ATTEMPTS)
        .filter_map(|_| u16::try_from(stator_machine::random() % width).ok())
        .map(|offset| FREE.start + offset)
        .find(|base| from_base(*base, nodes).is_ok_and(|ports| ports.iter().all(is_free)))
        .ok_or_else(|| format!("no free ports were found in {ATTEMPTS} attempts"))
}

/// Picks the port for the added node `number`: the one that follows from the base, or else the next
/// free one.
pub(super) fn for_added(base: u16, number: usize, used: &[u16]) -> Option<u16> {
    let slots = (0..SLOTS).filter_map(|skipped| {
        u16::try_from((number.saturating_sub(1) % SLOTS + skipped) % SLOTS).ok()
    });
    let mut ports = slots.filter_map(|slot| from_base(base, slot + 1).ok()?.pop());
    ports.find(|port| !used.contains(port) && is_free(port))
}

/// Returns the first node (from 1) whose ports are taken, and why.
pub(super) fn taken(ports: &[u16]) -> Option<(usize, String)> {
    (1..).zip(ports).find_map(|(node, first)| {
        // Check only the client and admin ports, because the node does not bind its reserved third
        // port.
        let why = [*first, first + 1].into_iter().find_map(|port| {
            let address = (Ipv4Addr::LOCALHOST, port);
            TcpListener::bind(address).err().map(|error| format!("127.0.0.1:{port}: {error}"))
        });
        why.map(|why| (node, why))
    })
}

fn is_free(port: &u16) -> bool {
    (*port..port + PORTS_OF_A_NODE)
        .all(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok())
}
