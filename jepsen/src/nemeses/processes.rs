//! Processes that are killed or frozen.

use anyhow::Result;
use nix::sys::signal::Signal;

use super::active_fault::ActiveFault;
use crate::cluster::{FailPoints, Process};

impl ActiveFault<'_> {
    /// In the order of [`Self::machines`].
    pub(super) fn processes(&self) -> Vec<&Process> {
        let nodes = self.victims.nodes.iter().map(|position| &self.context.cluster.nodes[*position].process);
        self.members().map(|member| &member.process).chain(nodes).collect()
    }
}

pub async fn kill(fault: &ActiveFault<'_>) -> Result<()> {
    let processes = fault.processes();
    // Do not hide a process that has died before.
    for process in &processes {
        process.check_alive()?;
    }
    // Kill all of them before waiting for any.
    for process in &processes {
        process.signal(Signal::SIGKILL)?;
    }
    for process in &processes {
        process.kill().await?;
    }
    fault.wait(1.0).await;
    for process in &processes {
        process.start(FailPoints::None)?;
    }
    Ok(())
}

pub async fn pause(fault: &ActiveFault<'_>) -> Result<()> {
    let processes = fault.processes();
    for process in &processes {
        process.signal(Signal::SIGSTOP)?;
    }
    fault.wait(1.0).await;
    for process in &processes {
        process.signal(Signal::SIGCONT)?;
    }
    Ok(())
}
