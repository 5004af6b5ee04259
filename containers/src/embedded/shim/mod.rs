//! The shim: one small single-threaded process for each pod. It holds the pod's namespaces, is the parent of the pod's
//! containers, writes their logs and records their exit codes. It outlives the agent; a new agent finds it by its socket.
//!
//! The shim is the agent's binary with another first argument. It must not start a thread: libcontainer forks, which is only
//! sound in a process with one thread.

mod attachment;
mod block_devices;
mod commands;
mod container;
mod executor;
mod log_file;
mod response;
mod running;
mod server;
mod setup;
mod signals;
mod stdio;

use std::{
    ffi::OsString,
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use super::state::SandboxFolder;

/// The shim writes this to its standard output when the sandbox is ready.
pub const READY: &str = "ready\n";

/// Runs the shim. `arguments` follow the command's name: the sandbox's folder. The process must have only one thread.
pub fn shim_main(arguments: &[OsString]) -> ExitCode {
    let result = match arguments {
        [mode, empty] if mode == setup::PAUSE => setup::run_pause(Path::new(empty)),
        [folder] => run(SandboxFolder(PathBuf::from(folder))),
        _ => Err(std::io::Error::new(std::io::ErrorKind::InvalidInput, "usage: shim FOLDER")),
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The agent reads this from shim.log.
            drop(writeln!(std::io::stderr(), "{error}"));
            ExitCode::FAILURE
        }
    }
}

fn run(folder: SandboxFolder) -> std::io::Result<()> {
    let signals = signals::block()?;
    let (sandbox, record, listener) = setup::become_sandbox(&folder)?;
    let server = server::Server::new(folder, sandbox, record, listener, &signals)?;
    std::io::stdout().write_all(READY.as_bytes())?;
    setup::close_stdout()?;
    server.run()
}
