//! Stops the pods of one node, which outlive its agent.

use anyhow::{Context, Result, bail};
use tokio::process::Command;
use trireme_containers::embedded::{cgroup_root, remove_node_cgroup};

use crate::{command_line::process_arguments, launch, layout::Layout, spec::ClusterSpec};

/// Also removes the node's cgroup. The agent must have stopped.
pub async fn clear_node(layout: &Layout, spec: &ClusterSpec, name: &str) -> Result<()> {
    stop_pods(layout, spec, name).await.with_context(|| format!("cannot stop the pods of {name}"))?;
    if nix::unistd::geteuid().is_root() {
        let cgroup = cgroup_root(&layout.process(name), name);
        remove_node_cgroup(&cgroup).with_context(|| format!("cannot remove the cgroup {}", cgroup.display()))?;
    }
    Ok(())
}

async fn stop_pods(layout: &Layout, spec: &ClusterSpec, name: &str) -> Result<()> {
    let mut arguments = process_arguments(layout, spec, name)?;
    arguments[0] = "stop-pods".into();
    let mut command = launch::command_for(spec, &launch::own_path()?, name);
    command.args(arguments);
    let output = Command::from(command).output().await?;
    if !output.status.success() {
        bail!("{}", String::from_utf8_lossy(&output.stderr).trim());
    }
    Ok(())
}
