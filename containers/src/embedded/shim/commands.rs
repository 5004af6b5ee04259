//! The commands that clients run in the containers of a sandbox.

use std::os::{fd::AsFd, unix::net::UnixStream};

use jiff::{SignedDuration, Timestamp};
use nix::{
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use rustix::process::WaitStatus;

use super::{super::protocol::Response, response::respond};

/// Each client has a descriptor in the shim.
const MAX_CLIENTS: usize = 256;

#[derive(Default)]
pub struct Commands(Vec<Command>);

struct Command {
    process: i32,
    /// It gets the exit code. `None` if it has left.
    client: Option<UnixStream>,
    deadline: Option<Timestamp>,
    has_timed_out: bool,
}

impl Commands {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.clients().count() >= MAX_CLIENTS
    }

    /// What to wait for: clients that leave.
    pub fn descriptors(&self) -> impl Iterator<Item = PollFd<'_>> {
        self.clients().map(until_closed)
    }

    fn clients(&self) -> impl Iterator<Item = &UnixStream> {
        self.0.iter().filter_map(|command| command.client.as_ref())
    }

    /// Sends SIGHUP to the commands whose client has left, as the kernel does when a terminal is closed. A command that waits for
    /// something else than its streams would never end otherwise. One that must go on can ignore the signal (nohup(1)).
    pub fn hang_up(&mut self) {
        for command in &mut self.0 {
            if command.client.as_ref().is_some_and(has_disconnected) {
                command.client = None;
                command.signal(Signal::SIGHUP);
            }
        }
    }

    pub fn have_deadlines(&self) -> bool {
        self.0.iter().any(|command| command.deadline.is_some())
    }

    pub fn add(&mut self, process: i32, client: UnixStream, timeout_ms: Option<u64>, now: Timestamp) {
        let deadline = timeout_ms.map(|timeout| {
            let timeout = SignedDuration::from_millis(i64::try_from(timeout).unwrap_or(i64::MAX));
            now.checked_add(timeout).unwrap_or(Timestamp::MAX)
        });
        self.0.push(Command { process, client: Some(client), deadline, has_timed_out: false });
    }

    pub fn kill_overdue(&mut self, now: Timestamp) {
        let is_overdue =
            |command: &&mut Command| !command.has_timed_out && command.deadline.is_some_and(|deadline| now >= deadline);
        for command in self.0.iter_mut().filter(is_overdue) {
            command.has_timed_out = true;
            command.signal(Signal::SIGKILL);
        }
    }

    /// Reports the exit to the command's client. Returns `false` if the process is not a command.
    pub fn on_exit(&mut self, process: i32, status: WaitStatus) -> bool {
        let Some(index) = self.0.iter().position(|command| command.process == process) else { return false };
        let command = self.0.swap_remove(index);
        let response = match command.has_timed_out {
            true => Response::TimedOut,
            false => Response::Exited { exit_code: code_and_signal(status).0 },
        };
        if let Some(client) = command.client {
            respond(client, &response);
        }
        true
    }
}

fn has_disconnected(client: &UnixStream) -> bool {
    matches!(poll(&mut [until_closed(client)], PollTimeout::ZERO), Ok(1..))
}

impl Command {
    fn signal(&self, signal: Signal) {
        // Each command is the leader of its own session and process group, once it has started.
        if kill(Pid::from_raw(-self.process), signal).is_err() {
            let _ = kill(Pid::from_raw(self.process), signal);
        }
    }
}

/// `POLLHUP` comes without being asked for.
fn until_closed(client: &UnixStream) -> PollFd<'_> {
    PollFd::new(client.as_fd(), PollFlags::empty())
}

/// The exit code as shells and Kubernetes report it, and the signal, or 0.
pub fn code_and_signal(status: WaitStatus) -> (i32, i32) {
    match status.terminating_signal() {
        Some(signal) => (128 + signal, signal),
        None => (status.exit_status().unwrap_or(255), 0),
    }
}
