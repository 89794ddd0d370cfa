//! The program `stator`, which runs nodes and clusters, and has commands that use them.
//! `stator --help` lists the commands.

use std::process::ExitCode;

use mimalloc::MiMalloc;

/// Use mimalloc, because requests allocate many small objects in one thread and free them in
/// another. The system allocator spends a tenth of the CPU time on that.
#[global_allocator]
static ALLOCATOR: MiMalloc = MiMalloc;

fn main() -> ExitCode {
    // Each commit changes this text, and so rebuilds only this package.
    stator_cli::main(env!("VERSION_AND_COMMIT"))
}
