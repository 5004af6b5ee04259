//! `trireme reset`: takes this machine out of its cluster, and deletes everything but the volumes. A master that may have the
//! last copy of the cluster's objects leaves a snapshot and its keys.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use tokio::{process::Command, time::timeout};
use trireme_admin::{
    installed::{self, DESCRIPTION, DIR, KUBECONFIG, MASTERS, PKI},
    members::{MemberList, remove_member},
};
use trireme_output::{confirm, remark, say};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::certificates::{create_private_dir, partial};

use crate::{
    address, binary,
    cluster::Cluster,
    control::lock,
    description::{Description, ImportStage},
    environment,
    joining::client::{CONTACTS_FILE, MastersClient},
    master_data, node_data,
    services::{self, Service, remove, remove_or_empty},
    settings::{self, NODE_DEFAULTS, SNAPSHOT_DIR},
    snapshots::{self, Occasion},
};

const LEAVE_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Args)]
pub struct ResetArgs {
    /// Do not ask for confirmation.
    #[arg(short, long)]
    pub yes: bool,
    /// Continue even if the other masters cannot agree to remove this master, or if the final snapshot cannot be saved.
    #[arg(long)]
    pub force: bool,
}

/// What becomes of the snapshots that this master has saved of its cluster.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Snapshots {
    Delete,
    Keep,
}

/// What a master knows about its cluster after it has tried to leave.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Departure {
    /// Other masters with a quorum have all objects.
    ClusterLivesOn,
    /// This machine may have the last copy of the objects.
    MayBeLast,
}

pub async fn run(args: &ResetArgs) -> Result<()> {
    let Some(description) = Description::load()? else {
        say!("This machine is not in a cluster.");
        return Ok(());
    };
    let name = &description.machine.name;
    master_data::check_no_recovery_is_pending(&Service::Master.data_dir())?;
    if !args.yes {
        confirm(&warning(name))?;
    }
    // `trireme node remove` returns while this machine may still be stopping its pods.
    let _lock = lock::acquire().await?;
    let [data, of_node] = [Service::Master, Service::Node].map(Service::data_dir);
    let mut snapshots = Snapshots::Delete;
    if depart(&description, args).await? == Departure::MayBeLast && description.machine.role.is_voter() {
        save_what_is_left(args).await?;
        snapshots = Snapshots::Keep;
    }
    remove_everything(&description, snapshots).await?;
    say!("{name} is reset.");
    if let Some(import) = description.import.as_ref().filter(|import| import.stage != ImportStage::Copying) {
        say!("To start the old control plane again, {}.", import.stop.how_to_undo());
    }
    for volumes in node_data::volumes(&of_node) {
        say!("Its volumes are still in {}.", volumes.display());
    }
    if fs::read_dir(&data).is_ok_and(|mut entries| entries.next().is_some()) {
        say!("Data from before a recovery, or files of yours, are still in {}.", data.display());
    }
    Ok(())
}

fn is_last_known_master(name: &str) -> bool {
    installed::masters().is_ok_and(|masters| masters.iter().all(|master| master.name == name))
}

fn warning(name: &str) -> String {
    if is_last_known_master(name) {
        return format!(
            "{name} is the LAST MASTER: this ends the cluster, stops the pods of {name}, and deletes its settings and images. A \
             final snapshot and a copy of the keys stay in {SNAPSHOT_DIR}. Volumes stay too."
        );
    }
    format!(
        "This stops the pods of {name}, and deletes its keys, settings and images, its copy of the cluster's objects, and its \
         snapshots in {SNAPSHOT_DIR}. Volumes stay."
    )
}

async fn depart(description: &Description, args: &ResetArgs) -> Result<Departure> {
    let machine = &description.machine;
    let leaving = async {
        if machine.role.has_master() && Service::Master.has_settings() {
            leave_as_master(description).await
        } else {
            leave_with_secret(description).await.map(|()| Departure::ClusterLivesOn)
        }
    };
    let error = match timeout(LEAVE_TIMEOUT, leaving).await.context("the masters do not respond").flatten() {
        Ok(departure) => return Ok(departure),
        Err(error) => error,
    };
    ensure!(
        args.force || !Service::Master.has_settings(),
        "cannot leave the cluster: {error:#}; start the other masters, or add --force"
    );
    remark!("If the cluster still exists, run `trireme node remove {}` on a master, unless you already did.", machine.name);
    Ok(Departure::MayBeLast)
}

/// The secret keeps this from removing another machine that has taken the name.
async fn leave_with_secret(description: &Description) -> Result<()> {
    let masters = MastersClient::of_this_machine().await?.without(description.machine.address);
    // It would create its Node again.
    Service::Node.stop().await?;
    masters.leave(description).await
}

async fn leave_as_master(description: &Description) -> Result<Departure> {
    let name = &description.machine.name;
    if is_last_known_master(name) && !Service::Master.is_running().await {
        return Ok(Departure::MayBeLast);
    }
    let cluster = Cluster::connect()?;
    let list = MemberList::fetch(&cluster.etcd).await?;
    let Ok(own) = list.find(name) else {
        // Without a quorum, that list is what one master remembers.
        if cluster.etcd.connect_to_any().await.is_err() {
            return Ok(Departure::MayBeLast);
        }
        // An interrupted `reset` may have removed only the member.
        return leave_with_secret(description).await.map(|()| Departure::ClusterLivesOn);
    };
    if list.members.iter().all(|member| member.id == own.id || member.tie_breaker) {
        return Ok(Departure::MayBeLast);
    }
    remove_member(&cluster.etcd, &list, own.id.0, name).await?;
    Service::Master.stop().await?;
    // It would create its Node again.
    Service::Node.stop().await?;
    Cluster::connect()?.forget(name).await?;
    Ok(Departure::ClusterLivesOn)
}

/// Saves a final snapshot and the machine's settings and keys. With both, `trireme recover` brings the cluster back.
async fn save_what_is_left(args: &ResetArgs) -> Result<()> {
    let was_running = Service::Master.is_running().await;
    Service::Master.stop().await?;
    let cluster_id = settings::own_cluster_id().unwrap_or_else(|_| "unknown".to_owned());
    let saved = async {
        let snapshot = save_final_snapshot(&cluster_id).await?;
        anyhow::Ok((snapshot, copy_settings(&cluster_id).await?))
    };
    match saved.await {
        Ok((snapshot, Some(settings))) => say!(
            "This may have been the last master, so its snapshots and keys stay in {SNAPSHOT_DIR}. To bring the cluster back:\n\n  \
             cp -aT {} {DIR}\n  trireme recover --snapshot {}\n",
            settings.display(),
            snapshot.map_or("FILE".into(), |file| file.display().to_string())
        ),
        Ok((Some(snapshot), None)) => say!("This may have been the last master. Its final snapshot is {}.", snapshot.display()),
        Ok((None, None)) => {}
        Err(error) if args.force => remark!("trireme: cannot save a final snapshot: {error:#}"),
        Err(error) => {
            if was_running {
                Service::Master.start().await?;
            }
            bail!("cannot save a final snapshot: {error:#}; repair that, or add --force to delete the data without one");
        }
    }
    Ok(())
}

/// `None` if the master has no data.
async fn save_final_snapshot(cluster_id: &str) -> Result<Option<PathBuf>> {
    let data = Service::Master.data_dir();
    if !master_data::exists(&data) {
        return Ok(None);
    }
    let saved = async { snapshots::save_state(Occasion::Final, cluster_id, master_data::salvage(&data).await?).await }.await;
    remove(master_data::work_dir(&data))?;
    Ok(Some(saved?.0))
}

/// `None` if the master's settings are gone, as after an interrupted `reset`, and on a tie-breaker.
async fn copy_settings(cluster_id: &str) -> Result<Option<PathBuf>> {
    if !Service::Master.has_settings() || !Description::load_existing()?.machine.role.has_master() {
        return Ok(None);
    }
    create_private_dir(Path::new(SNAPSHOT_DIR))?;
    let copy = Path::new(SNAPSHOT_DIR).join(Occasion::Final.file_name(cluster_id, SystemClock.now())).with_extension("etc");
    let copied = Command::new("cp").arg("-aT").arg(DIR).arg(&copy).output().await.context("cannot run cp")?;
    ensure!(copied.status.success(), "cannot copy {DIR}: {}", String::from_utf8_lossy(&copied.stderr).trim());
    Ok(Some(copy))
}

/// Leaves files that the user has put into the directory of settings. The description goes last, so that this can be repeated.
pub(super) async fn remove_everything(description: &Description, snapshots: Snapshots) -> Result<()> {
    for service in [Service::Node, Service::Master] {
        service.uninstall().await?;
    }
    services::stop_pods(&description.machine.name).await?;
    node_data::delete_all_but_volumes(&Service::Node.data_dir())?;
    master_data::delete(&Service::Master.data_dir())?;
    if let Some(import) = &description.import {
        import.discard().await?;
    }
    let mut paths = if snapshots == Snapshots::Delete { snapshots::own_files() } else { Vec::new() };
    for service in [Service::Node, Service::Master] {
        paths.extend([service.log_file(), service.settings_file().into()]);
    }
    paths.extend([lock::DIR, binary::NEXT, binary::PREVIOUS, binary::EXAMINED, PKI, KUBECONFIG, MASTERS].map(PathBuf::from));
    paths.extend([address::INTERFACE_FILE, environment::FILE, CONTACTS_FILE, NODE_DEFAULTS].map(PathBuf::from));
    if description.has_copied_binary {
        paths.push(binary::INSTALLED.into());
    }
    paths.push(DESCRIPTION.into());
    for path in paths {
        remove(partial(&path))?;
        remove_or_empty(&path)?;
    }
    let _have_other_files = [DIR, SNAPSHOT_DIR].map(fs::remove_dir);
    Ok(())
}
