//! How the allocator of a server gets and returns memory.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use stator_server::config::ByteSize;

const HUGE_PAGES: &str = "MIMALLOC_ALLOW_THP";

/// Keeps freed memory until the system needs it. Otherwise, zeroing new pages accounts for a tenth
/// of the cost of a write.
const KEEP_FREED: [(&str, &str); 2] =
    [("MIMALLOC_PURGE_DECOMMITS", "0"), ("MIMALLOC_PURGE_DELAY", "25")];
/// Nodes with a memory limit below this return freed memory to the system at once. Keeping it could
/// push them over their limit.
const KEEP_FREED_MIN: ByteSize = ByteSize::mib(512);
const RETURN_FREED: [(&str, &str); 1] = [("MIMALLOC_PURGE_DELAY", "0")];

/// Turns huge pages off, unless the user has chosen. They add up to 100 MB to a busy node.
pub(super) fn avoid_huge_pages() {
    #[cfg(target_os = "linux")]
    if std::env::var_os(HUGE_PAGES).is_none() {
        // A kernel without huge pages refuses this.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
    }
}

/// Replaces the process by one that has no huge pages at all. Those that the allocator gets before
/// `main` are a third of the memory of an idle server for tests.
pub(super) fn restart_without_huge_pages() {
    if cfg!(target_os = "linux")
        && std::env::var_os(HUGE_PAGES).is_none()
        && let Some(program) = std::env::current_exe().ok().filter(|it| it.is_file())
    {
        // If this fails, the process continues, but no longer ignores SIGPIPE.
        let _ = Command::new(program).args(std::env::args_os().skip(1)).env(HUGE_PAGES, "0").exec();
    }
}

/// The variables for a node with this memory limit, without those that the user has set. The
/// allocator reads them before `main`.
pub(super) fn for_node(
    memory: Option<ByteSize>,
) -> impl Iterator<Item = (&'static str, &'static str)> {
    let is_small = memory.is_some_and(|memory| memory < KEEP_FREED_MIN);
    let freed = if is_small { &RETURN_FREED[..] } else { &KEEP_FREED[..] };
    freed.iter().copied().filter(|(variable, _)| std::env::var_os(variable).is_none())
}
