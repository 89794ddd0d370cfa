//! How the allocator of a server gets and returns memory.

use stator_server::config::ByteSize;

/// Keeps freed memory until the system needs it. Otherwise, zeroing new pages accounts for a tenth
/// of the cost of a write.
const KEEP_FREED: [(&str, &str); 2] =
    [("MIMALLOC_PURGE_DECOMMITS", "0"), ("MIMALLOC_PURGE_DELAY", "25")];
/// Nodes with a memory limit below this return freed memory to the system at once. Keeping it could
/// push them over their limit.
const KEEP_FREED_MIN: ByteSize = ByteSize::mib(512);
const RETURN_FREED: [(&str, &str); 1] = [("MIMALLOC_PURGE_DELAY", "0")];

/// Turns huge pages off, unless the user has chosen. They take 20 MB in an idle server, and up to
/// 100 MB in a busy one.
pub(super) fn avoid_huge_pages() {
    #[cfg(target_os = "linux")]
    if std::env::var_os("MIMALLOC_ALLOW_THP").is_none() {
        // A kernel without huge pages refuses this.
        let _ = rustix::thread::disable_transparent_huge_pages(true);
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
