//! Finds the memory limit of this process's container or service, in cgroups v1 or v2.
//!
//! The limits of parent groups do not count, because other processes share them.

use stator_server::config::ByteSize;

/// Version 1 shows a missing limit as a number close to 2^63.
const UNLIMITED_FROM: u64 = 1 << 60;

/// Returns the limit, capped by the machine's memory.
pub(super) fn read() -> Option<ByteSize> {
    limit_in(|file| std::fs::read_to_string(file).ok()).map(ByteSize::new)
}

fn limit_in(read: impl Fn(&str) -> Option<String>) -> Option<u64> {
    let groups = read("/proc/self/cgroup")?;
    let of_controller = |controller: &str, mount: &str, file: &str| {
        let mut all = groups.lines().filter_map(|line| line.split_once(':')?.1.split_once(':'));
        let (_, group) = all.find(|(names, _)| names.split(',').any(|it| it == controller))?;
        // A container without a cgroup namespace has its own group at the root of the mount.
        let places = [group.trim_end_matches('/'), ""];
        places.into_iter().find_map(|group| read(&format!("{mount}{group}/{file}")))
    };
    let text = of_controller("memory", "/sys/fs/cgroup/memory", "memory.limit_in_bytes")
        .or_else(|| of_controller("", "/sys/fs/cgroup", "memory.max"))?;
    let limit = text.trim().parse::<u64>().ok().filter(|it| *it < UNLIMITED_FROM)?;
    let machine = read("/proc/meminfo").and_then(|text| {
        let kib = text.strip_prefix("MemTotal:")?.split_whitespace().next()?;
        kib.parse::<u64>().ok()?.checked_mul(1024)
    });
    Some(limit.min(machine.unwrap_or(u64::MAX)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_limit_of_the_own_group_counts() {
        let first = "5:cpu:/b\n4:memory:/a\n0::/";
        for (groups, file, text, expected) in [
            ("0::/", "memory.max", "1000", Some(1000)),
            ("0::/", "memory.max", "max", None),
            ("0::/", "memory.max", "9000", Some(4096)),
            ("0::/a/b:c", "a/b:c/memory.max", "1000", Some(1000)),
            ("0::/a/b", "a/memory.max", "1000", None),
            (first, "memory/a/memory.limit_in_bytes", "1000", Some(1000)),
            (first, "memory/memory.limit_in_bytes", "1000", Some(1000)),
            (first, "memory/a/memory.limit_in_bytes", "9223372036854771712", None),
        ] {
            let found = limit_in(|path| match path {
                "/proc/self/cgroup" => Some(groups.to_owned()),
                "/proc/meminfo" => Some("MemTotal:    4 kB\nMemFree: 1 kB\n".to_owned()),
                _ => (path == format!("/sys/fs/cgroup/{file}")).then(|| format!("{text}\n")),
            });
            assert_eq!(found, expected, "{file}: {text}");
        }
    }
}
