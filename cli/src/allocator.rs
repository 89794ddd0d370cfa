//! How the allocator of a server gets and returns memory. It reads its variables before `main`.
//! A variable that the user has set stays as it is.

use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::Command;

use stator_server::config::ByteSize;
use tokio::signal::unix::{SignalKind, signal};

type Variable = (&'static str, &'static str);

/// For every server.
const SAVE_MEMORY: [Variable; 2] = [
    // Huge pages add up to 100 MB to a busy node, and 50% to an idle one.
    ("MIMALLOC_ALLOW_THP", "0"),
    // By default, a thread that frees a block takes its page back, and no other thread can use the
    // free blocks in it. That adds up to 50 MB to a busy node.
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

/// Executes the program again, if variables of [`SAVE_MEMORY`] are missing.
pub(super) fn restart_as_server() {
    let mut missing = unset(&SAVE_MEMORY).peekable();
    let mut arguments = std::env::args_os();
    if cfg!(target_os = "linux")
        && missing.peek().is_some()
        && let Some(name) = arguments.next()
        && let Some(program) = own_program()
    {
        let _ = Command::new(program).arg0(name).args(arguments).envs(missing).exec();
        // The failed attempt has reset SIGPIPE, which would end the process. A handler of tokio
        // stays installed after its runtime has ended.
        if let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() {
            drop(runtime.block_on(async { signal(SignalKind::pipe()) }));
        }
    }
}

/// The file of this program. `None` if it is deleted, or was started by `ld.so PROGRAM`.
fn own_program() -> Option<PathBuf> {
    let program = std::env::current_exe().ok().filter(|it| it.is_file())?;
    let name = program.file_name()?.as_encoded_bytes();
    (!name.starts_with(b"ld-") && !name.starts_with(b"ld.")).then_some(program)
}

/// The variables for a node of `stator cluster` with this memory limit.
pub(super) fn for_node(memory: ByteSize) -> impl Iterator<Item = Variable> {
    let is_small = memory < KEEP_FREED_MIN;
    unset(&SAVE_MEMORY).chain(unset(if is_small { &RETURN_FREED } else { &KEEP_FREED }))
}

fn unset(variables: &[Variable]) -> impl Iterator<Item = Variable> {
    variables.iter().copied().filter(|(name, _)| std::env::var_os(name).is_none())
}
