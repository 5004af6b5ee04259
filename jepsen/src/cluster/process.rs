//! One process under test.

use std::{
    fs::{self, OpenOptions},
    io::Write,
    os::unix::process::ExitStatusExt,
    path::{Path, PathBuf},
    process::ExitStatus,
    sync::atomic::{AtomicBool, Ordering},
    time::Duration,
};

use anyhow::{Context, Result, anyhow, ensure};
use nix::sys::signal::Signal;
use parking_lot::Mutex;
use trireme_localcluster::layout::last_lines;

use super::instance::{Instance, Launch};
use crate::wait::{WAIT_TIMEOUT, within};

/// The variable that names a master's fail point. With `-`, the master reads fail points from standard input. See
/// `trireme/src/fail_points.rs`.
const FAIL_POINT: &str = "TRIREME_FAIL_POINT";
const POLL: Duration = Duration::from_millis(5);
/// How many lines of the log are shown when a process has failed.
const LOG_LINES: usize = 25;

/// Whether a process kills itself at fail points. The binary must be built with them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailPoints {
    None,
    /// At those that [`Process::arm`] names later.
    Later,
    /// At this one, from the start.
    AtOnce(&'static str),
}

/// A process that can be started repeatedly. The system kills it when this process ends for any reason.
pub struct Process {
    pub name: String,
    log: PathBuf,
    launch: Mutex<Launch>,
    running: Mutex<Option<Running>>,
    /// Its machine has no power, so nothing starts it.
    is_off: AtomicBool,
}

struct Running {
    instance: Instance,
    /// The length of the log at the start of the process.
    log_start: usize,
}

/// How a process ended.
#[derive(Debug)]
pub struct Death {
    pub status: ExitStatus,
    /// The fail points that it reached, according to its log.
    pub reached: Vec<String>,
}

impl Death {
    /// Whether the process killed itself at `point`, and at no other.
    pub fn is_at(&self, point: &str) -> bool {
        self.status.signal() == Some(Signal::SIGKILL as i32) && self.reached == [point]
    }
}

impl Process {
    /// A process that has not been started. Its output goes to `log`.
    pub fn new(name: String, log: PathBuf, launch: Launch) -> Self {
        Self { name, log, launch: Mutex::new(launch), running: Mutex::new(None), is_off: AtomicBool::new(false) }
    }

    /// Changes how the process is started the next time.
    pub fn relaunch_with(&self, change: impl FnOnce(&mut Launch)) {
        change(&mut self.launch.lock());
    }

    pub fn is_running(&self) -> bool {
        self.running.lock().is_some()
    }

    pub fn id(&self) -> Option<u32> {
        self.running.lock().as_mut()?.instance.child().map(|child| child.id())
    }

    /// Starts the process unless it is running.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn start(&self, fail_points: FailPoints) -> Result<()> {
        let mut running = self.running.lock();
        if running.is_some() || self.is_off.load(Ordering::SeqCst) {
            return Ok(());
        }
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.with_context(|| format!("cannot write {}", self.log.display()))?;
        let log_start = usize::try_from(log.metadata()?.len())?;
        let mut launch = self.launch.lock().clone();
        match fail_points {
            FailPoints::None => {}
            FailPoints::Later => launch.environment.push((FAIL_POINT.to_owned(), "-".to_owned())),
            FailPoints::AtOnce(point) => launch.environment.push((FAIL_POINT.to_owned(), point.to_owned())),
        }
        *running = Some(Running { instance: Instance::start(&launch, log)?, log_start });
        Ok(())
    }

    /// Makes the running process kill itself when it reaches `point` for the `nth` time from now on.
    ///
    /// # Errors
    /// When the process is not running, or does not confirm in time.
    pub async fn arm(&self, point: &str, nth: u64) -> Result<()> {
        {
            let mut running = self.running.lock();
            let stdin = running.as_mut().and_then(|running| running.instance.child()?.stdin.as_mut());
            let stdin = stdin.with_context(|| format!("{} is not running", self.name))?;
            writeln!(stdin, "{point}:{nth}").with_context(|| format!("{} does not read its standard input", self.name))?;
        }
        // A busy process may reach the point, and die, before it has confirmed.
        let confirmations = ["armed", "reached"].map(|state| format!("fail point {state}: {point}\n"));
        within(WAIT_TIMEOUT, "a fail point is armed", || async {
            let log = self.current_log();
            if confirmations.iter().any(|line| log.contains(line)) { Ok(()) } else { Err(anyhow!("{}", self.last_lines())) }
        })
        .await
    }

    /// Whether the process has ended, or was never started.
    pub fn has_ended(&self) -> bool {
        let mut running = self.running.lock();
        running.as_mut().is_none_or(|running| running.instance.has_ended())
    }

    /// Waits until the process has ended without a signal from us.
    ///
    /// # Errors
    /// When it was not running, or does not end in time.
    pub async fn death(&self) -> Result<Death> {
        within(WAIT_TIMEOUT, "a process ends", || async {
            if self.has_ended() { Ok(()) } else { Err(anyhow!("{} still runs; its log:\n{}", self.name, self.last_lines())) }
        })
        .await?;
        let mut ended = self.running.lock().take().with_context(|| format!("{} was not running", self.name))?;
        let status = ended.instance.child().context("a simulated process has no exit status")?.wait()?;
        let text = self.log_text();
        let text = text.get(ended.log_start..).unwrap_or_default();
        let reached = text.lines().filter_map(|line| line.strip_prefix("fail point reached: ")).map(str::to_owned).collect();
        Ok(Death { status, reached })
    }

    /// Sends a signal. Does nothing if the process has ended.
    ///
    /// # Errors
    /// When the system refuses to send it.
    pub fn signal(&self, signal: Signal) -> Result<()> {
        let running = self.running.lock();
        let Some(running) = running.as_ref() else { return Ok(()) };
        running.instance.signal(signal).with_context(|| format!("cannot send {signal} to {}", self.name))
    }

    /// Kills the process, if it is running, and waits until it has ended.
    ///
    /// # Errors
    /// When the system refuses to send the signal.
    pub async fn kill(&self) -> Result<()> {
        self.signal(Signal::SIGKILL)?;
        while !self.has_ended() {
            tokio::time::sleep(POLL).await;
        }
        // Its ports are free now.
        drop(self.running.lock().take());
        Ok(())
    }

    /// Kills the process. Until [`Self::switch_on`], the end of a fault does not start it.
    pub fn switch_off(&self) {
        self.is_off.store(true, Ordering::SeqCst);
        if let Some(running) = self.running.lock().take() {
            running.instance.destroy();
        }
    }

    /// # Errors
    /// When it cannot be started.
    pub fn switch_on(&self) -> Result<()> {
        self.is_off.store(false, Ordering::SeqCst);
        self.start(FailPoints::None)
    }

    /// Fails if the process was started and has ended without a signal from us.
    ///
    /// # Errors
    /// With the end of its log.
    pub fn check_alive(&self) -> Result<()> {
        let is_dead = self.is_running() && self.has_ended();
        ensure!(!is_dead, "{} has ended; the end of its log:\n{}", self.name, self.last_lines());
        Ok(())
    }

    pub fn log(&self) -> &Path {
        &self.log
    }

    fn log_text(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }

    /// What the running process has logged since its start.
    pub fn current_log(&self) -> String {
        let start = self.running.lock().as_ref().map_or(0, |running| running.log_start);
        self.log_text().get(start..).unwrap_or_default().to_owned()
    }

    /// The end of the log.
    pub fn last_lines(&self) -> String {
        last_lines(&self.log, LOG_LINES)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.switch_off();
    }
}
