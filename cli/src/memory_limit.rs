//! Finds out how much memory nodes may take, from the machine and from cgroups v1 or v2.
//!
//! The limit of the own group belongs to this process. Other processes share the limit of a parent
//! group, so that counts like the memory of a machine.

use std::path::Path;

use stator_server::config::{ByteSize, NodeConfig};

/// Version 1 shows a missing limit as a number close to 2^63.
const UNLIMITED_FROM: u64 = 1 << 60;
/// The controller, the mount and the file of a limit, in each version.
const VERSIONS: [(&str, &str, &str); 2] = [
    ("memory", "/sys/fs/cgroup/memory", "memory.limit_in_bytes"),
    ("", "/sys/fs/cgroup", "memory.max"),
];

type ReadFile<'a> = &'a dyn Fn(&str) -> Option<String>;

fn read_file(file: &str) -> Option<String> {
    std::fs::read_to_string(file).ok()
}

/// Returns the limit of this process's container or service, capped by the machine's memory.
pub(super) fn read() -> Option<ByteSize> {
    own_limit(&read_file).map(ByteSize::new)
}

/// The default of `--memory` for each of so many nodes on this machine.
pub(super) fn default_for(nodes: usize) -> ByteSize {
    part_of(shared_memory(&read_file).or_else(memory_of_mac).unwrap_or(0), nodes)
}

fn part_of(machine_bytes: u64, nodes: usize) -> ByteSize {
    let mib = (machine_bytes >> 20) / 4 / nodes.max(1) as u64;
    ByteSize::mib(mib).max(NodeConfig::default().memory)
}

fn own_limit(read: ReadFile<'_>) -> Option<u64> {
    let text = VERSIONS.into_iter().find_map(|(controller, mount, file)| {
        let group = own_group(read, controller)?;
        // A container without a cgroup namespace has its own group at the root of the mount.
        [&group, ""].into_iter().find_map(|group| read(&limit_file(mount, group, file)))
    })?;
    Some(parse_limit(&text)?.min(installed_memory(read).unwrap_or(u64::MAX)))
}

/// The machine's memory, capped by the limits of all groups that contain this process.
fn shared_memory(read: ReadFile<'_>) -> Option<u64> {
    let limits = VERSIONS.into_iter().filter_map(|(controller, mount, file)| {
        let own = own_group(read, controller)?;
        let groups = Path::new(&own).ancestors().filter_map(Path::to_str);
        groups.filter_map(|group| parse_limit(&read(&limit_file(mount, group, file))?)).min()
    });
    limits.chain(installed_memory(read)).min()
}

fn own_group(read: ReadFile<'_>, controller: &str) -> Option<String> {
    let groups = read("/proc/self/cgroup")?;
    let mut all = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
    Some(all.find(|(names, _)| names.split(',').any(|it| it == controller))?.1.to_owned())
}

fn limit_file(mount: &str, group: &str, file: &str) -> String {
    format!("{mount}{}/{file}", group.trim_end_matches('/'))
}

fn parse_limit(text: &str) -> Option<u64> {
    text.trim().parse().ok().filter(|it| *it < UNLIMITED_FROM)
}

fn installed_memory(read: ReadFile<'_>) -> Option<u64> {
    let text = read("/proc/meminfo")?;
    let kib = text.strip_prefix("MemTotal:")?.split_whitespace().next()?;
    kib.parse::<u64>().ok()?.checked_mul(1024)
}

fn memory_of_mac() -> Option<u64> {
    let run = || std::process::Command::new("/usr/sbin/sysctl").args(["-n", "hw.memsize"]).output();
    parse_limit(str::from_utf8(&cfg!(target_os = "macos").then(run)?.ok()?.stdout).ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_divide_a_quarter_of_the_machine() {
        let parts =
            [(24, 1), (24, 3), (4, 3), (0, 0)].map(|(gib, nodes)| part_of(gib << 30, nodes));
        assert_eq!(parts, [6144, 2048, 512, 512].map(ByteSize::mib));
    }

    #[test]
    fn the_limit_of_a_parent_group_counts_only_as_shared_memory() {
        let first = "5:cpu:/b\n4:memory:/a\n0::/";
        for (groups, file, text, own, shared) in [
            ("0::/", "memory.max", "1000", Some(1000), 1000),
            ("0::/", "memory.max", "max", None, 4096),
            ("0::/", "memory.max", "9000", Some(4096), 4096),
            ("0::/a/b:c", "a/b:c/memory.max", "1000", Some(1000), 1000),
            ("0::/a/b", "a/memory.max", "1000", None, 1000),
            (first, "memory/a/memory.limit_in_bytes", "1000", Some(1000), 1000),
            (first, "memory/memory.limit_in_bytes", "1000", Some(1000), 1000),
            (first, "memory/a/memory.limit_in_bytes", "9223372036854771712", None, 4096),
        ] {
            let read = |path: &str| match path {
                "/proc/self/cgroup" => Some(groups.to_owned()),
                "/proc/meminfo" => Some("MemTotal:    4 kB\nMemFree: 1 kB\n".to_owned()),
                _ => (path == format!("/sys/fs/cgroup/{file}")).then(|| format!("{text}\n")),
            };
            assert_eq!(
                (own_limit(&read), shared_memory(&read)),
                (own, Some(shared)),
                "{file}: {text}"
            );
        }
    }
}
