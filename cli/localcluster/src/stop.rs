//! Stopping a local cluster, and deleting it.

use std::time::Duration;

use anyhow::{Result, bail};
use tokio::time::{Instant, sleep};
use trireme_containers::files::remove_tree;

use crate::{
    control::{Request, ask},
    cuts,
    layout::Layout,
    network,
    node_pods::clear_node,
    processes::Processes,
    spec::{ClusterSpec, NetworkMode},
    supervisor::Lock,
};

/// How long the supervisor may take to stop everything.
const DOWN_TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(50);

/// Stops the pods of every node, and removes the network. The node agents must have stopped.
pub async fn clear(layout: &Layout, spec: &ClusterSpec) -> Result<()> {
    let with_containers: Vec<&str> =
        spec.nodes.iter().map(|node| node.name.as_str()).filter(|name| layout.may_have_containers(name)).collect();
    if !with_containers.is_empty() {
        // After a reboot the namespaces are gone, but the files and cgroups of the pods still have to be removed.
        network::ensure_disconnected(spec).await?;
    }
    for name in with_containers {
        clear_node(layout, spec, name).await?;
    }
    if spec.network != NetworkMode::Shared {
        cuts::remove_rules(spec).await;
    }
    network::remove(spec).await
}

/// Deletes the directory, but nothing that is mounted in it.
///
/// The cluster's spec is deleted last, so that an interrupted purge can be repeated.
pub fn purge(layout: &Layout) -> std::io::Result<()> {
    for entry in std::fs::read_dir(layout.root())? {
        let path = entry?.path();
        if path == layout.spec() {
            continue;
        }
        remove_tree(&path)?;
    }
    remove_tree(layout.root())
}

/// Stops every process, through the supervisor if one runs. While the caller holds the lock, nobody can start them again.
pub async fn stop_everything(layout: &Layout, spec: &ClusterSpec) -> Result<Lock> {
    let deadline = Instant::now() + DOWN_TIMEOUT;
    let asked = ask(layout, &Request::Down).await?.is_some();
    loop {
        if let Some(lock) = Lock::take(layout)? {
            // If the supervisor was killed, its processes still run.
            Processes::find(layout.clone(), spec)?.stop_all(spec).await?;
            return Ok(lock);
        }
        if Instant::now() > deadline {
            let why = if asked { "does not exit" } else { "does not respond" };
            bail!("the supervisor of {} {why}; see {}", layout.root().display(), layout.supervisor_log().display());
        }
        sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use nix::mount::{MsFlags, mount, umount};

    use super::*;

    #[test]
    #[ignore = "needs root to mount"]
    fn a_purge_stops_at_a_mounted_disk_and_can_be_repeated() {
        let dir = tempfile::tempdir().unwrap();
        let disk = dir.path().join("disk");
        let layout = Layout::at(dir.path().join("cluster"));
        let volumes = layout.process("node-1").join("pods/volumes");
        fs::create_dir_all(disk.join("table")).unwrap();
        fs::create_dir_all(&volumes).unwrap();
        fs::write(layout.spec(), "").unwrap();
        mount(Some(&disk), &volumes, None::<&str>, MsFlags::MS_BIND, None::<&str>).unwrap();
        let refused = purge(&layout);
        umount(&volumes).unwrap();
        assert!(refused.unwrap_err().to_string().ends_with("it is a mount") && layout.spec().exists());
        purge(&layout).unwrap();
        assert!(disk.join("table").exists() && !layout.root().exists());
    }
}
