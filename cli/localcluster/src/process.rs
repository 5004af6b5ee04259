//! One process, identified by its pid and start time: the system may give the pid to another program later.

use std::{fs, path::Path, time::Duration};

use anyhow::{Context, Result, bail};
use nix::{
    errno::Errno,
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde::Serialize;
use tokio::time::{Instant, sleep};
use tracing::warn;
use trireme_transport::certificates::write_private;

/// How long a process may take to stop before it is killed, and to end once it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);
const STOP_POLL: Duration = Duration::from_millis(20);

/// One process, for as long as it lives.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessId {
    pid: i32,
    /// Clock ticks from boot to its start (`/proc/<pid>/stat`, field 22).
    started_ticks: u64,
}

/// What a process is doing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, serde::Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ProcessState {
    Running,
    Paused,
    Stopped,
}

impl ProcessId {
    /// The process that has this pid now.
    pub fn from_pid(pid: i32) -> Option<Self> {
        let Stat { started_ticks, .. } = stat(pid)?;
        Some(Self { pid, started_ticks })
    }

    pub fn load(path: &Path) -> Option<Self> {
        let text = fs::read_to_string(path).ok()?;
        let (pid, started_ticks) = text.trim().split_once(' ')?;
        Some(Self { pid: pid.parse().ok()?, started_ticks: started_ticks.parse().ok()? })
    }

    pub fn save(&self, path: &Path) -> Result<()> {
        write_private(path, format!("{} {}\n", self.pid, self.started_ticks).as_bytes())
    }

    pub fn pid(&self) -> i32 {
        self.pid
    }

    pub fn state(&self) -> ProcessState {
        let stat = stat(self.pid).filter(|stat| stat.started_ticks == self.started_ticks);
        stat.map_or(ProcessState::Stopped, |stat| stat.process_state())
    }

    pub fn is_running(&self) -> bool {
        self.state() != ProcessState::Stopped
    }

    /// Sends a signal. Does nothing if the process has ended.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        if !self.is_running() {
            return Ok(());
        }
        match kill(Pid::from_raw(self.pid), signal) {
            Ok(()) | Err(Errno::ESRCH) => Ok(()),
            Err(error) => Err(error).with_context(|| format!("cannot send {signal} to process {}", self.pid)),
        }
    }

    /// Asks the process to stop. A paused process must be resumed for that.
    pub(crate) fn request_stop(&self) -> Result<()> {
        self.signal(Signal::SIGCONT)?;
        self.signal(Signal::SIGTERM)
    }

    /// Stops the process, and kills it if that takes too long.
    pub async fn stop(&self) -> Result<()> {
        self.request_stop()?;
        if self.wait_until_stopped().await.is_err() {
            warn!(pid = self.pid, "the process did not stop in {STOP_TIMEOUT:?}; killing it");
            self.kill().await?;
        }
        Ok(())
    }

    pub(crate) async fn kill(&self) -> Result<()> {
        self.signal(Signal::SIGKILL)?;
        self.wait_until_stopped().await
    }

    async fn wait_until_stopped(&self) -> Result<()> {
        let deadline = Instant::now() + STOP_TIMEOUT;
        while self.is_running() {
            if Instant::now() > deadline {
                bail!("process {} did not exit", self.pid);
            }
            sleep(STOP_POLL).await;
        }
        Ok(())
    }
}

/// The fields of `/proc/<pid>/stat` that are used here.
struct Stat {
    /// The state of the main thread.
    state: char,
    threads: u32,
    started_ticks: u64,
}

fn stat(pid: i32) -> Option<Stat> {
    Stat::parse(&fs::read_to_string(format!("/proc/{pid}/stat")).ok()?)
}

impl Stat {
    /// The command in the text may contain spaces and brackets, so the other fields are read after the last `)`.
    fn parse(text: &str) -> Option<Self> {
        let mut fields = text[text.rfind(')')? + 1..].split_whitespace();
        let state = fields.next()?.chars().next()?;
        let threads = fields.nth(16)?.parse().ok()?;
        let started_ticks = fields.nth(1)?.parse().ok()?;
        Some(Self { state, threads, started_ticks })
    }

    fn process_state(&self) -> ProcessState {
        match self.state {
            // The main thread has ended. The other threads keep the process's ports and files open until they end, too.
            'Z' if self.threads > 1 => ProcessState::Running,
            'Z' | 'X' | 'x' => ProcessState::Stopped,
            'T' | 't' => ProcessState::Paused,
            _ => ProcessState::Running,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_is_running_until_it_is_killed() {
        let mut child = std::process::Command::new("sleep").arg("60").spawn().unwrap();
        let id = ProcessId::from_pid(child.id() as i32).unwrap();
        assert_eq!(id.state(), ProcessState::Running);
        let dir = tempfile::tempdir().unwrap();
        id.save(&dir.path().join("pid")).unwrap();
        assert_eq!(ProcessId::load(&dir.path().join("pid")), Some(id));
        id.signal(Signal::SIGKILL).unwrap();
        child.wait().unwrap();
        assert_eq!(id.state(), ProcessState::Stopped);
        id.signal(Signal::SIGKILL).unwrap();
    }

    /// Until then it keeps its ports, and a master that is restarted at once could not listen.
    #[test]
    fn a_killed_process_runs_until_its_last_thread_has_ended() {
        let state_with = |threads: u32| {
            let text = format!("7 (a (b) c) Z 1 7 7 0 -1 4228100 0 0 0 0 0 0 0 0 20 0 {threads} 0 4711 0 0");
            let stat = Stat::parse(&text).unwrap();
            assert_eq!(stat.started_ticks, 4711);
            stat.process_state()
        };
        assert_eq!(state_with(3), ProcessState::Running);
        assert_eq!(state_with(1), ProcessState::Stopped);
    }

    #[test]
    fn another_process_with_the_same_pid_counts_as_stopped() {
        let own = ProcessId::from_pid(std::process::id() as i32).unwrap();
        let other = ProcessId { started_ticks: own.started_ticks + 1, ..own };
        assert_eq!(other.state(), ProcessState::Stopped);
    }
}
