//! `trireme recover`: makes this master the only one of its cluster, after the quorum is lost.

use std::{
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use clap::Args;
use futures::future::join_all;
use jiff::Timestamp;
use tokio::time::timeout;
use trireme_admin::{
    installed::{self, Master},
    snapshot::{self, DEFAULT_BUMP_REVISION, Restoration},
};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_storage::portable::Description as Snapshot;
use trireme_system::spawn_blocking;

use super::{setup, token};
use crate::{
    binary,
    description::{Description, Machine, Role},
    joining::{server::common_names, succession},
    master_data::{self, PendingRecovery},
    services::{Service, remove},
    settings::{self, Group},
    snapshots,
};

/// Long enough for an election.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Restore the objects from this snapshot [default: use this master's data].
    #[arg(long, value_name = "FILE")]
    pub snapshot: Option<PathBuf>,
    /// Use this master's data even if another running master has newer data.
    #[arg(long, conflicts_with = "snapshot")]
    pub force: bool,
}

pub async fn run(args: RecoverArgs) -> Result<()> {
    let machine = Description::load_existing()?.machine;
    installed::admin_paths()?;
    let data = Service::Master.data_dir();
    let recovery = match PendingRecovery::find(&data)? {
        Some(interrupted) => {
            let is_same = args.snapshot.is_none() || args.snapshot == interrupted.snapshot;
            ensure!(is_same, "another recovery of this master was interrupted; run `trireme recover` without flags to finish it");
            say!("Finishing the recovery that was interrupted.");
            interrupted
        }
        None => prepare_new_data(&args, &machine, &data).await?,
    };
    Service::Master.stop().await?;
    recovery.switch_data(&data)?;
    write_new_settings(&machine, &recovery.cluster_id)?;
    if !Path::new(binary::INSTALLED).exists() {
        binary::copy(binary::OWN, binary::INSTALLED)?;
    }
    remove(master_data::work_folder(&data))?;
    for service in machine.role.services() {
        setup::start(*service, &machine).await?;
    }
    say!("{}", recovery.report);
    say!(
        "{} is the only master now. Nodes come back by themselves. The other masters stop until they join again.\n",
        machine.name
    );
    token::say_line(Role::Both, token::DEFAULT_LIFETIME).await
}

/// Builds the data of the new cluster in the work directory. The master's own data and settings stay as they are.
async fn prepare_new_data(args: &RecoverArgs, machine: &Machine, data: &Path) -> Result<PendingRecovery> {
    let old_id = settings::own_cluster_id()?;
    succession::check(&old_id).await?;
    let newest_elsewhere = check_quorum_is_lost(machine).await?;
    let work = master_data::work_folder(data);
    let (file, snapshot) = match &args.snapshot {
        Some(file) => (file.clone(), check_snapshot(file, &old_id)?),
        None => {
            let was_running = Service::Master.is_running().await;
            Service::Master.stop().await?;
            let saved = save_own_data(data, &old_id, newest_elsewhere.filter(|_| !args.force)).await;
            remove(&work)?;
            if saved.is_err() && was_running {
                Service::Master.start().await?;
            }
            saved?
        }
    };
    Service::Master.stop().await?;
    remove(&work)?;
    let cluster_id = succession::successor(&old_id, SystemClock.now());
    let restoration = Restoration { file, target: work, bump_revision: DEFAULT_BUMP_REVISION };
    let member = only_master(machine).member();
    let id = cluster_id.clone();
    spawn_blocking(move || restoration.restore_master(&member.name.clone(), &id, &[member])).await??;
    PendingRecovery::begin(data, cluster_id, args.snapshot.clone(), report(args, machine, &snapshot))
}

fn only_master(machine: &Machine) -> Master {
    Master { name: machine.name.clone(), address: machine.address }
}

/// Returns the other master with the highest revision, if any answers.
async fn check_quorum_is_lost(machine: &Machine) -> Result<Option<(u64, String)>> {
    let etcd = installed::etcd_client()?;
    let ask = async |endpoint| {
        let master = etcd.connect(endpoint).await.ok()?;
        let has_quorum = matches!(timeout(QUORUM_TIMEOUT, master.linearizable_revision()).await, Ok(Ok(_)));
        Some((has_quorum, master.own_revision().await.unwrap_or(0).unsigned_abs(), master.name))
    };
    let answers: Vec<_> = join_all(etcd.endpoints().iter().map(ask)).await.into_iter().flatten().collect();
    if let Some((_, _, name)) = answers.iter().find(|(has_quorum, ..)| *has_quorum) {
        bail!(
            "{name} has a quorum, so there is nothing to recover; to replace a lost master, use `trireme node remove` and `trireme join`"
        );
    }
    Ok(answers.into_iter().map(|(_, revision, name)| (revision, name)).filter(|(_, name)| *name != machine.name).max())
}

fn check_snapshot(file: &Path, cluster_id: &str) -> Result<Snapshot> {
    let snapshot = snapshot::verify(file)?;
    let is_own = snapshot.cluster.as_deref().is_some_and(|id| succession::origin(id) == succession::origin(cluster_id));
    ensure!(is_own, "{} is from another cluster; `trireme snapshot restore` makes a new cluster from it", file.display());
    Ok(snapshot)
}

/// Saves all that this master has as a snapshot, and leaves its data as they are.
async fn save_own_data(data: &Path, cluster_id: &str, newest_elsewhere: Option<(u64, String)>) -> Result<(PathBuf, Snapshot)> {
    let salvaged = master_data::salvage(data).await;
    let state =
        salvaged.map_err(|error| anyhow!("{error:#}; run this on another master, or specify a snapshot with --snapshot"))?;
    if let Some((revision, name)) = newest_elsewhere.filter(|(revision, _)| *revision > state.revision().0) {
        bail!("{name} has revision {revision}, and this master only {}; run this there, or add --force", state.revision());
    }
    snapshots::save_for("recovered", cluster_id, state).await
}

/// Gives this master the certificates and the settings of the new group. Can be repeated.
fn write_new_settings(machine: &Machine, cluster_id: &str) -> Result<()> {
    let members = [only_master(machine)];
    let settings = settings::read(Service::Master)?;
    setup::issue_for_master(machine, cluster_id, &common_names(&machine.name, machine.address)?, &settings)?;
    installed::save_masters(&members)?;
    settings::write_master(machine, Group { cluster_id, members: &members, member_id: None }, settings)
}

/// What the recovered cluster has, and what it lacks.
fn report(args: &RecoverArgs, machine: &Machine, snapshot: &Snapshot) -> String {
    let taken = snapshot.saved_at_ms.and_then(|time| Timestamp::from_millisecond(time.cast_signed()).ok());
    let missing = match (&args.snapshot, taken) {
        (Some(_), Some(taken)) => format!("Missing: all that was written after {taken:.0}."),
        (Some(_), None) => "Missing: all that was written after the snapshot.".to_owned(),
        (None, _) => format!(
            "May be missing: writes that had not reached {}. Those are the last ones before the loss, or all since it went down or \
             was cut off. A last write that got no response may have taken effect.",
            machine.name
        ),
    };
    format!("The cluster runs again, with {} keys of revision {}.\n{missing}", snapshot.keys, snapshot.manifest.revision)
}
