//! Signal dispositions and masks. Setting a disposition needs unsafe code.
#![allow(unsafe_code)]

use std::{os::unix::process::CommandExt, process::Command};

use nix::{
    errno::Errno,
    sys::signal::{SigHandler, SigSet, SigmaskHow, Signal, signal, sigprocmask},
};

pub const MAX_SIGNAL: i32 = 64;

/// Blocks the signals that would end the shim, and SIGCHLD. Returns the signals to read from a descriptor: SIGCHLD.
pub fn block() -> nix::Result<SigSet> {
    let mut blocked = SigSet::empty();
    for signal in [Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
        blocked.add(signal);
    }
    sigprocmask(SigmaskHow::SIG_BLOCK, Some(&blocked), None)?;
    let mut read = SigSet::empty();
    read.add(Signal::SIGCHLD);
    Ok(read)
}

/// Resets the signals before a container's command starts: none is blocked and none ignored. `execve` keeps ignored signals
/// ignored, and Rust's runtime, nohup and shells ignore some.
pub fn restore() -> nix::Result<()> {
    for number in 1..=MAX_SIGNAL {
        // SAFETY: the default disposition runs no code of ours. The call refuses the signals that have no other.
        unsafe { libc::signal(number, libc::SIG_DFL) };
    }
    sigprocmask(SigmaskHow::SIG_SETMASK, Some(&SigSet::empty()), None)
}

/// Makes a program start with [`restore`]d signals.
pub fn restore_in(command: &mut Command) -> &mut Command {
    // SAFETY: `restore` neither allocates nor locks.
    unsafe { command.pre_exec(|| Ok(restore()?)) }
}

/// Like `kill`, also for real-time signals.
pub fn send(process: i32, signal: i32) -> nix::Result<()> {
    // SAFETY: the call touches no memory.
    Errno::result(unsafe { libc::kill(process, signal) }).map(drop)
}

extern "C" fn wake(_: nix::libc::c_int) {}

/// Makes `pause` return when a child exits.
pub fn wake_on_child() -> nix::Result<()> {
    // SAFETY: the handler does nothing.
    unsafe { signal(Signal::SIGCHLD, SigHandler::Handler(wake)) }?;
    Ok(())
}
