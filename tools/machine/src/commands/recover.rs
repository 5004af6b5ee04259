//! `trireme recover`: makes this master the only one of its cluster, after the quorum is lost.

use std::{
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use futures::future::join_all;
use jiff::Timestamp;
use tokio::{process::Command, task::spawn_blocking, time::timeout};
use trireme_admin::{
    installed::{self, Master},
    snapshot::{self, DEFAULT_BUMP_REVISION, Restoration},
};
use trireme_consensus::{LOG_FOLDER, STATE_FOLDER, salvage};
use trireme_output::say;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_storage::{
    engine::{
        rocks::{RocksEngine, RocksOptions},
        segments::SegmentEngine,
    },
    portable::Description as Snapshot,
};
use trireme_transport::certificates::create_private_folder;

use super::{setup, token};
use crate::{
    binary,
    description::{Description, Machine, Role},
    joining::{server::common_names, succession},
    old_data,
    services::{Service, remove},
    settings::{self, Group, SNAPSHOT_FOLDER},
    snapshots,
};

/// Long enough for an election.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);
/// In the master's data folder. Holds a copy of the old data, and then the new ones until they are complete.
const WORK_FOLDER: &str = "recovering";

#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Take the objects from this snapshot [default: from this master's data].
    #[arg(long, value_name = "FILE")]
    pub snapshot: Option<PathBuf>,
    /// Use this master's data even if another master that runs has newer ones.
    #[arg(long, conflicts_with = "snapshot")]
    pub force: bool,
}

pub async fn run(args: RecoverArgs) -> Result<()> {
    let machine = Description::load_existing()?.machine;
    installed::admin_paths()?;
    let old_id = settings::own_cluster_id()?;
    succession::check(&old_id).await?;
    let newest_elsewhere = check_quorum_is_lost(&machine).await?;
    let work = Service::Master.data_dir().join(WORK_FOLDER);
    let (file, snapshot) = match &args.snapshot {
        Some(file) => (file.clone(), check_snapshot(file, &old_id)?),
        None => {
            let was_running = Service::Master.is_running().await;
            Service::Master.stop().await?;
            let saved = save_own_data(&work, &old_id, newest_elsewhere.filter(|_| !args.force)).await;
            remove(&work)?;
            if saved.is_err() && was_running {
                Service::Master.start().await?;
            }
            saved?
        }
    };
    Service::Master.stop().await?;
    replace_group(&machine, &file, &work, &succession::successor(&old_id, SystemClock.now())).await?;
    if !Path::new(binary::INSTALLED).exists() {
        binary::copy(binary::OWN, binary::INSTALLED)?;
    }
    for service in machine.role.services() {
        setup::start(*service, &machine).await?;
    }
    say_what_is_missing(&args, &machine, &snapshot);
    say!(
        "{} is the only master now. Nodes come back by themselves. The other masters stop until they join again.\n",
        machine.name
    );
    token::say_line(Role::Both, token::DEFAULT_LIFETIME)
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
    ensure!(is_own, "{} is of another cluster; `trireme snapshot restore` makes a new cluster from it", file.display());
    Ok(snapshot)
}

/// Saves all that this master has as a snapshot, and leaves its data as they are.
async fn save_own_data(work: &Path, cluster_id: &str, newest_elsewhere: Option<(u64, String)>) -> Result<(PathBuf, Snapshot)> {
    const REMEDY: &str = "run this on another master, or name a snapshot with --snapshot";
    let parts = [LOG_FOLDER, STATE_FOLDER].map(|part| Service::Master.data_dir().join(part));
    ensure!(parts.iter().all(|part| part.exists()), "this master has no data; {REMEDY}");
    remove(work)?;
    create_private_folder(work)?;
    let copied =
        Command::new("cp").args(["-a", "--reflink=auto"]).args(parts).arg(work).output().await.context("cannot run cp")?;
    let complaint = String::from_utf8_lossy(&copied.stderr);
    ensure!(copied.status.success(), "cannot copy the data: {}", complaint.lines().next().unwrap_or_default());
    let reading = async {
        let log = SegmentEngine::open(work.join(LOG_FOLDER))?;
        let state = RocksEngine::open(work.join(STATE_FOLDER), RocksOptions::for_state())?;
        anyhow::Ok(salvage(Arc::new(log), Arc::new(state)).await?)
    };
    let state = reading.await.map_err(|error| anyhow::anyhow!("this master's data cannot be used: {error:#}; {REMEDY}"))?;
    if let Some((revision, name)) = newest_elsewhere.filter(|(revision, _)| *revision > state.revision().0) {
        bail!("{name} has revision {revision}, and this master only {}; run this there, or add --force", state.revision());
    }
    create_private_folder(Path::new(SNAPSHOT_FOLDER))?;
    let now = SystemClock.now();
    let file = Path::new(SNAPSHOT_FOLDER).join(snapshots::file_name("recovered", cluster_id, now));
    spawn_blocking(move || snapshot::export(&state, &file, now).map(|snapshot| (file, snapshot))).await?
}

/// Gives this master the data, the certificates and the settings of a new group.
async fn replace_group(machine: &Machine, file: &Path, work: &Path, cluster_id: &str) -> Result<()> {
    let members = [Master { name: machine.name.clone(), address: machine.address }];
    remove(work)?;
    let restoration = Restoration { file: file.to_owned(), target: work.to_owned(), bump_revision: DEFAULT_BUMP_REVISION };
    let member = members[0].member();
    let id = cluster_id.to_owned();
    spawn_blocking(move || restoration.restore_master(&member.name.clone(), &id, &[member])).await??;
    old_data::put_aside()?;
    let data = Service::Master.data_dir();
    for part in [STATE_FOLDER, LOG_FOLDER] {
        fs::rename(work.join(part), data.join(part)).with_context(|| format!("cannot move data to {}", data.display()))?;
    }
    remove(work)?;
    fs::File::open(&data)?.sync_all()?;
    let settings = settings::read(Service::Master)?;
    setup::issue_for_master(machine, cluster_id, &common_names(&machine.name, machine.address)?, &settings)?;
    installed::save_masters(&members)?;
    settings::write_master(machine, Group { cluster_id, members: &members, member_id: None }, settings)
}

fn say_what_is_missing(args: &RecoverArgs, machine: &Machine, snapshot: &Snapshot) {
    say!("The cluster runs again, with {} keys of revision {}.", snapshot.keys, snapshot.manifest.revision);
    let taken = snapshot.saved_at_ms.and_then(|time| Timestamp::from_millisecond(time.cast_signed()).ok());
    match (&args.snapshot, taken) {
        (Some(_), Some(taken)) => say!("Missing: all that was written after {taken:.0}."),
        (Some(_), None) => say!("Missing: all that was written after the snapshot."),
        (None, _) => say!(
            "May be missing: writes that had not reached {}. Those are the last ones before the loss, or all since it went down or \
             was cut off. A last write that got no answer may have taken effect.",
            machine.name
        ),
    }
}
