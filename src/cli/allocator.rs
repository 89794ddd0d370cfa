//! How the allocator of a server gets and returns memory. It reads its variables before `main`.
//! A variable that the user has set stays as it is.

use std::os::unix::process::CommandExt as _;
use std::process::Command;

use stator_server::config::ByteSize;

type Variable = (&'static str, &'static str);

/// For every server.
const SAVE_MEMORY: [Variable; 2] = [
    // Huge pages add up to 100 MB to a busy node, and a half to an idle one.
    ("MIMALLOC_ALLOW_THP", "0"),
    // By default, a thread that frees a block takes its page back, and no other thread can use the
    // free blocks in it. That adds 50 MB to a busy node.
    ("MIMALLOC_PAGE_RECLAIM_ON_FREE", "-1"),
];

/// Keeps freed memory until the system needs it. Otherwise, zeroing new pages accounts for a tenth
/// of the cost of a write.
const KEEP_FREED: [Variable; 2] =
    [("MIMALLOC_PURGE_DECOMMITS", "0"), ("MIMALLOC_PURGE_DELAY", "25")];
/// Nodes with a memory limit below this return freed memory to the system at once. Keeping it could
/// push them over their limit.
const KEEP_FREED_MIN: ByteSize = ByteSize::mib(512);
const RETURN_FREED: [Variable; 1] = [("MIMALLOC_PURGE_DELAY", "0")];

/// Replaces the process by one that has the variables of a server, unless it has them.
pub(super) fn restart_as_server() {
    let mut missing = unset(&SAVE_MEMORY).peekable();
    let mut arguments = std::env::args_os();
    if cfg!(target_os = "linux")
        && missing.peek().is_some()
        && let Some(name) = arguments.next()
        && let Some(program) = std::env::current_exe().ok().filter(|it| it.is_file())
    {
        // If this fails, the process continues, but no longer ignores SIGPIPE.
        let _ = Command::new(program).arg0(name).args(arguments).envs(missing).exec();
    }
}

/// The variables for a node of `stator cluster` with this memory limit.
pub(super) fn for_node(memory: Option<ByteSize>) -> impl Iterator<Item = Variable> {
    let is_small = memory.is_some_and(|memory| memory < KEEP_FREED_MIN);
    unset(&SAVE_MEMORY).chain(unset(if is_small { &RETURN_FREED } else { &KEEP_FREED }))
}

fn unset(variables: &[Variable]) -> impl Iterator<Item = Variable> {
    variables.iter().copied().filter(|(name, _)| std::env::var_os(name).is_none())
}
