//! The thin binary: runs the command line, maps its outcome to an exit code.

use std::process::ExitCode;

use elacsym_engine::runtime::allocator::CountingAllocator;

/// Requests constantly allocate on one thread and free on another, in all sizes.
#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn main() -> ExitCode {
    elacsym::cli::run()
}
