//! The processes of one cluster: starts, signals and stops them.
//!
//! Nothing restarts a process that dies: a killed master stays dead until someone starts it, which is what a fault test needs.
//! Masters and node agents outlive the program that started them; the next one finds them by their pid files.

use std::{collections::BTreeMap, fs::OpenOptions, os::unix::process::CommandExt, path::PathBuf, process::Stdio};

use anyhow::{Context, Result, bail};
use nix::sys::signal::Signal;
use tokio::sync::Mutex;
use tracing::{info, warn};
use trireme_containers::files::remove_tree;

use crate::{
    command_line::process_arguments,
    control::{Action, Process},
    launch,
    layout::Layout,
    network::{self, Power},
    process::{ProcessId, ProcessState},
    spec::ClusterSpec,
};

/// The processes of one cluster.
pub struct Processes {
    layout: Layout,
    /// The path of this program at the start. The file may be replaced by a newer version while we run.
    program: PathBuf,
    /// Every process that was started at least once, by name.
    ids: Mutex<BTreeMap<String, ProcessId>>,
}

impl Processes {
    /// Finds the processes that an earlier supervisor left running.
    pub fn find(layout: Layout, spec: &ClusterSpec) -> Result<Self> {
        let found = spec.process_names().filter_map(|name| Some((name.to_owned(), ProcessId::load(&layout.process_pid(name))?)));
        let ids = Mutex::new(found.collect());
        Ok(Self { layout, program: launch::own_path()?, ids })
    }

    /// The state of each process in `names`.
    pub async fn list(&self, names: impl Iterator<Item = String>) -> Vec<Process> {
        let ids = self.ids.lock().await;
        names
            .map(|name| {
                let id = ids.get(&name);
                let state = id.map_or(ProcessState::Stopped, ProcessId::state);
                let pid = if state == ProcessState::Stopped { None } else { id.map(ProcessId::pid) };
                Process { name, state, pid, cut: None }
            })
            .collect()
    }

    /// Does `action` to one process.
    pub async fn act(&self, spec: &ClusterSpec, name: &str, action: Action) -> Result<()> {
        let id = self.ids.lock().await.get(name).copied();
        let running = id.filter(ProcessId::is_running);
        match (action, running) {
            (Action::Start, None) => self.start(spec, name).await,
            (Action::Start, Some(_)) => Ok(()),
            // A zone is killed as a whole, and one of its processes may be dead already.
            (Action::Kill | Action::Stop, None) => Ok(()),
            (_, None) => bail!("it is not running"),
            (Action::Stop, Some(id)) => id.stop().await,
            (Action::Kill, Some(id)) => id.kill().await,
            (Action::Pause, Some(id)) => id.signal(Signal::SIGSTOP),
            (Action::Resume, Some(id)) => id.signal(Signal::SIGCONT),
        }
    }

    /// Starts a process unless it is running. It has its own log file and process group, so that it outlives us.
    pub async fn start(&self, spec: &ClusterSpec, name: &str) -> Result<()> {
        let mut ids = self.ids.lock().await;
        if ids.get(name).is_some_and(ProcessId::is_running) {
            return Ok(());
        }
        let mark = self.layout.powered_off(name);
        remove_tree(&mark).with_context(|| format!("cannot delete {}", mark.display()))?;
        network::set_power(spec, name, Power::On).await?;
        let mut command = launch::command_for(spec, &self.program, name);
        command.args(process_arguments(&self.layout, spec, name)?);
        let log_path = self.layout.process_log(name);
        let log = OpenOptions::new()
            .create(true)
            .append(true)
            .open(&log_path)
            .with_context(|| format!("cannot open {}", log_path.display()))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).process_group(0);
        let mut child = launch::spawn(spec, name, command).with_context(|| format!("cannot start {name}"))?;
        let pid = child.id().context("the process exited immediately")? as i32;
        let id = ProcessId::from_pid(pid).context("the process exited immediately")?;
        // This fails on a full disk, for example. This supervisor still tracks the process, but a later supervisor will not find
        // it.
        if let Err(error) = id.save(&self.layout.process_pid(name)) {
            warn!(name, pid, "failed to save the process's pid: {error:#}");
        }
        ids.insert(name.to_owned(), id);
        info!(name, pid, "process started");
        let name = name.to_owned();
        tokio::spawn(async move {
            match child.wait().await {
                Ok(status) => info!(name, %status, "process ended"),
                Err(error) => warn!(name, %error, "failed to wait for the process"),
            }
        });
        Ok(())
    }

    /// Stops a process that does not belong to the cluster any longer.
    pub async fn remove(&self, name: &str) -> Result<()> {
        match self.ids.lock().await.remove(name) {
            Some(id) => id.stop().await,
            None => Ok(()),
        }
    }

    /// Stops all nodes at once, then all masters at once.
    pub async fn stop_all(&self, spec: &ClusterSpec) -> Result<()> {
        let ids = self.ids.lock().await.clone();
        let is_master = |name: &str| spec.masters.iter().any(|master| master.name == name);
        let (masters, nodes): (Vec<_>, Vec<_>) = ids.into_iter().partition(|(name, _)| is_master(name));
        for group in [nodes, masters] {
            for (_, id) in &group {
                id.request_stop()?;
            }
            for (_, id) in group {
                id.stop().await?;
            }
        }
        Ok(())
    }
}
