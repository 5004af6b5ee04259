//! `trireme reset`: takes this machine out of its cluster, and deletes everything but the volumes.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result};
use clap::Args;
use tokio::time::timeout;
use trireme_admin::{
    installed::{DESCRIPTION, FOLDER, KUBECONFIG, MASTERS, PKI},
    members::{MemberList, remove_member},
};
use trireme_output::{confirm, remark, say};
use trireme_transport::certificates::partial;

use crate::{
    binary,
    cluster::Cluster,
    control::switch,
    description::Description,
    joining::succession::origin,
    services::{self, Service, remove},
    settings::{self, SNAPSHOT_FOLDER},
};

const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Below the node's data folder.
const VOLUMES: &str = "pods/volumes";

#[derive(Debug, Args)]
pub struct ResetArgs {
    /// Do not ask.
    #[arg(short, long)]
    pub yes: bool,
    /// Delete this master's data even if the other masters cannot agree to its removal.
    #[arg(long)]
    pub force: bool,
}

pub async fn run(args: &ResetArgs) -> Result<()> {
    let Some(description) = Description::load()? else {
        say!("This machine is in no cluster.");
        return Ok(());
    };
    let name = &description.machine.name;
    if !args.yes {
        confirm(&format!(
            "This stops the pods of {name}, and deletes its keys, settings and images, its copy of the cluster's objects, and its \
             snapshots in {SNAPSHOT_FOLDER}. Volumes stay."
        ))?;
    }
    let remove_elsewhere = format!("If the cluster lives on, run `trireme node remove {name}` on a master, unless you have.");
    if !Service::Master.has_settings() {
        remark!("{remove_elsewhere}");
    } else if let Err(error) = timeout(LEAVE_TIMEOUT, leave_cluster(name)).await.context("the masters do not answer").flatten() {
        anyhow::ensure!(args.force, "cannot leave the cluster: {error:#}; start the other masters, or add --force");
        remark!("{remove_elsewhere}");
    }
    remove_everything(&description).await?;
    say!("{name} is reset.");
    let volumes = Service::Node.data_dir().join(VOLUMES);
    if volumes.exists() {
        say!("Its volumes are still in {}.", volumes.display());
    }
    Ok(())
}

async fn leave_cluster(name: &str) -> Result<()> {
    // The last master takes the cluster with it.
    if trireme_admin::installed::masters()?.iter().all(|master| master.name == name) && !Service::Master.is_running().await {
        return Ok(());
    }
    let cluster = Cluster::connect()?;
    let list = MemberList::fetch(&cluster.etcd).await?;
    let Some(own) = list.find(name).ok().filter(|_| list.members.len() > 1) else { return Ok(()) };
    remove_member(&cluster.etcd, &list, own.id.0, name).await?;
    Service::Master.stop().await?;
    // It would create its Node again.
    Service::Node.stop().await?;
    Cluster::connect()?.forget(name).await
}

/// Leaves files that the user has put into the folder of settings. The description goes last, so that this can be repeated.
pub(super) async fn remove_everything(description: &Description) -> Result<()> {
    for service in [Service::Node, Service::Master] {
        service.uninstall().await?;
    }
    services::stop_pods(&description.machine.name).await?;
    remove_all_but(&Service::Node.data_dir(), Path::new(VOLUMES))?;
    let mut paths = own_snapshots();
    for service in [Service::Node, Service::Master] {
        paths.extend([service.log_file(), service.settings_file().into()]);
    }
    paths.push(Service::Master.data_dir());
    paths.extend([switch::FOLDER, binary::NEXT, binary::PREVIOUS, PKI, KUBECONFIG, MASTERS].map(PathBuf::from));
    paths.extend(description.has_copied_binary.then(|| binary::INSTALLED.into()));
    paths.push(DESCRIPTION.into());
    for path in paths {
        remove(partial(&path))?;
        remove_or_empty(&path)?;
    }
    let _have_other_files = [FOLDER, SNAPSHOT_FOLDER].map(fs::remove_dir);
    Ok(())
}

/// Those of other clusters stay.
fn own_snapshots() -> Vec<PathBuf> {
    let Ok(cluster_id) = settings::own_cluster_id() else { return Vec::new() };
    let is_own = |entry: &fs::DirEntry| entry.file_name().to_string_lossy().contains(&format!("-{}-", origin(&cluster_id)));
    fs::read_dir(SNAPSHOT_FOLDER).into_iter().flatten().flatten().filter(is_own).map(|entry| entry.path()).collect()
}

/// A folder stays if a disk is mounted there.
fn remove_or_empty(path: &Path) -> Result<()> {
    if path.is_dir() && trireme_containers::mounts::is_mount_point(path)? {
        return fs::read_dir(path)?.try_for_each(|entry| remove(entry?.path()));
    }
    remove(path)
}

/// Deletes `folder`, except for the folder `kept` below it, unless that is empty.
fn remove_all_but(folder: &Path, kept: &Path) -> Result<()> {
    let has_volumes = fs::read_dir(folder.join(kept)).into_iter().flatten().flatten().any(|entry| entry.file_name() != ".claims");
    let mut parts = kept.components();
    let Some(first) = parts.next() else { return Ok(()) };
    if !has_volumes {
        return remove_or_empty(folder);
    }
    for entry in fs::read_dir(folder)? {
        let path = entry?.path();
        if path.ends_with(first) { remove_all_but(&path, parts.as_path())? } else { remove(path)? }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_volumes_stay() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("node");
        for path in ["images/layers", "pods/logs", "pods/volumes/.claims", "pods/volumes/pvc-1/table"] {
            fs::create_dir_all(folder.join(path)).unwrap();
        }
        remove_all_but(&folder, Path::new(VOLUMES)).unwrap();
        assert!(folder.join("pods/volumes/pvc-1/table").exists());
        assert!(!folder.join("images").exists() && !folder.join("pods/logs").exists());
        remove(folder.join("pods/volumes/pvc-1")).unwrap();
        remove_all_but(&folder, Path::new(VOLUMES)).unwrap();
        assert!(!folder.exists());
    }
}
