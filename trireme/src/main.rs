//! The start and the end of the process. Everything between them is in the library.

// Only the check of the processor before `main`, a setting of the allocator, and the end of the process need unsafe code.
#![deny(unsafe_code)]

mod allocators;
mod processor;

use std::{ffi::OsString, process::ExitCode};

use trireme_containers::embedded::{SHIM, shim_main};

fn main() -> ExitCode {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    // A shim must stay single-threaded, so nothing else may start before it.
    if arguments.get(1).is_some_and(|first| first == SHIM) {
        return shim_main(&arguments[2..]);
    }
    allocators::return_large_blocks();
    exit_without_handlers(trireme::run_command_line(arguments))
}

/// The C library's `exit` would destroy RocksDB's static variables while other threads still use or close a database. RocksDB then
/// aborts the process with "pthread lock: Invalid argument", which hides the real exit code and the last line of the log.
#[allow(unsafe_code)]
fn exit_without_handlers(code: i32) -> ! {
    // SAFETY: `_exit` has no preconditions. All output has been flushed.
    unsafe { nix::libc::_exit(code) }
}
