//! Runs a function in a child of the shim, which reports whether it succeeded. Only sound in a process with one thread.
#![allow(unsafe_code)]

use std::{
    io::{Read, Write},
    net::Shutdown,
    os::unix::net::UnixStream,
    panic::{AssertUnwindSafe, catch_unwind},
    time::Duration,
};

use nix::{
    sys::{
        signal::{Signal, kill},
        wait::waitpid,
    },
    unistd::{ForkResult, Pid},
};

use super::failure::{LaunchContext, LaunchError};

/// A process of the container can stop the child, and a volume can hang.
const REPORT_TIMEOUT: Duration = Duration::from_secs(100);
/// Any other byte belongs to a message.
const SUCCESS: u8 = 0;
/// As in runc, for a command that could not be executed.
const FAILURE_CODE: i32 = 255;

/// The child's way to tell the shim that it succeeded. The shim waits until it is closed, by `execve` or [`Report::close`].
pub struct Report(UnixStream);

impl Report {
    pub fn succeed(&mut self) {
        // The shim may have given up.
        drop(self.0.write_all(&[SUCCESS]));
    }

    pub fn close(&mut self) {
        drop(self.0.shutdown(Shutdown::Write));
    }
}

/// A child that has not reported yet.
pub struct Child {
    process: Pid,
    report: UnixStream,
}

/// The child exits when `work` returns.
pub fn fork(work: impl FnOnce(&mut Report) -> Result<(), LaunchError>) -> Result<Child, LaunchError> {
    let (ours, theirs) = UnixStream::pair().step("create a socket")?;
    // SAFETY: the shim has one thread, so no lock is held in the child.
    match unsafe { nix::unistd::fork() }.step("create a process")? {
        ForkResult::Parent { child } => Ok(Child { process: child, report: ours }),
        ForkResult::Child => {
            let mut report = Report(theirs);
            // A panic must not unwind into the child's copy of the shim.
            if let Ok(Err(failure)) = catch_unwind(AssertUnwindSafe(|| work(&mut report))) {
                drop(report.0.write_all(failure.to_string().as_bytes()));
            }
            // SAFETY: ends the process without running the shim's destructors.
            unsafe { libc::_exit(FAILURE_CODE) }
        }
    }
}

impl Child {
    /// Waits for the child's report. A child that has failed is gone when this returns.
    pub fn succeeded(mut self) -> Result<Pid, LaunchError> {
        let mut bytes = Vec::new();
        let read = self.report.set_read_timeout(Some(REPORT_TIMEOUT)).and_then(|()| self.report.read_to_end(&mut bytes));
        let failure = match (read, bytes.as_slice()) {
            (Ok(_), [SUCCESS]) => return Ok(self.process),
            (Err(_), _) => LaunchError::ChildTimeout(REPORT_TIMEOUT),
            (Ok(_), []) => LaunchError::ChildKilled,
            (Ok(_), [SUCCESS, message @ ..] | message) => {
                LaunchError::Child { message: String::from_utf8_lossy(message).into_owned() }
            }
        };
        end(self.process);
        Err(failure)
    }
}

/// Kills a child and collects its exit.
pub fn end(process: Pid) {
    // It may have exited already.
    let _ = kill(process, Signal::SIGKILL);
    let _ = waitpid(process, None);
}
