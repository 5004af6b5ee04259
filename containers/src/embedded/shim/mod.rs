//! The shim: one small single-threaded process for each pod. It holds the pod's namespaces, is the parent of the pod's
//! containers, writes their logs and records their exit codes. It outlives the agent; a new agent finds it by its socket.
//!
//! The shim is the agent's binary with another first argument. It must not start a thread: its children run much code
//! between `fork` and `exec`, which is only sound in a process with one thread.

mod attachment;
mod commands;
mod configure;
mod container;
mod container_files;
mod devices;
mod handler;
mod log_file;
mod namespaces;
mod pause;
mod pod;
mod response;
mod running;
mod server;
mod setup;
mod stdio;

use std::{
    ffi::OsString,
    io::Write,
    path::{Path, PathBuf},
    process::ExitCode,
};

use super::{signals, state::SandboxDir};

/// The shim writes this to its standard output when the sandbox is ready.
pub const READY: &str = "ready\n";

/// Runs the shim. `arguments` follow the command's name: the sandbox's directory. The process must have only one thread.
pub fn shim_main(arguments: &[OsString]) -> ExitCode {
    let result = match arguments {
        [mode, empty] if mode == pause::ARGUMENT => pause::run(Path::new(empty)),
        [dir] => run(SandboxDir(PathBuf::from(dir))),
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

fn run(dir: SandboxDir) -> std::io::Result<()> {
    let signals = signals::block()?;
    let (pod, listener) = setup::become_sandbox(dir)?;
    let server = server::Server::new(pod, listener, &signals)?;
    std::io::stdout().write_all(READY.as_bytes())?;
    setup::close_stdout()?;
    server.run()
}
