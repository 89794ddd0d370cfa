//! The settings of the allocator, which reads them from the environment before `main`.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use stator_server::config::ByteSize;

/// Huge pages take 20 MB in an idle server, and up to 100 MB in a busy one.
const NO_HUGE_PAGES: (&str, &str) = ("MIMALLOC_ALLOW_THP", "0");

/// Keeps freed memory until the system needs it. Otherwise, zeroing new pages accounts for a tenth
/// of the cost of a write.
const KEEP_FREED: [(&str, &str); 2] =
    [("MIMALLOC_PURGE_DECOMMITS", "0"), ("MIMALLOC_PURGE_DELAY", "25")];
/// Nodes with a memory limit below this return freed memory to the system at once. Keeping it could
/// push them over their limit.
const KEEP_FREED_MIN: ByteSize = ByteSize::mib(512);
const RETURN_FREED: [(&str, &str); 1] = [("MIMALLOC_PURGE_DELAY", "0")];

/// Replaces the process by one whose allocator uses no huge pages, unless the user has chosen.
pub(super) fn avoid_huge_pages() {
    let (variable, value) = NO_HUGE_PAGES;
    if cfg!(target_os = "linux")
        && std::env::var_os(variable).is_none()
        && let Ok(program) = std::env::current_exe()
    {
        let mut arguments = std::env::args_os();
        let name = arguments.next().unwrap_or_default();
        // If this fails, the process continues as it is.
        let _ = Command::new(program).arg0(name).args(arguments).env(variable, value).exec();
    }
}

/// The variables for a node with this memory limit, without those that the user has set.
pub(super) fn for_node(
    memory: Option<ByteSize>,
) -> impl Iterator<Item = (&'static str, &'static str)> {
    let is_small = memory.is_some_and(|memory| memory < KEEP_FREED_MIN);
    let freed = if is_small { &RETURN_FREED[..] } else { &KEEP_FREED[..] };
    let all = freed.iter().copied().chain([NO_HUGE_PAGES]);
    all.filter(|(variable, _)| std::env::var_os(variable).is_none())
}
