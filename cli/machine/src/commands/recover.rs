//! `trireme recover`: makes a new Raft group from a snapshot or from this master's data, which the other masters then join.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::{Result, anyhow, bail, ensure};
use clap::Args;
use futures::future::join_all;
use jiff::Timestamp;
use tokio::time::timeout;
use trireme_admin::{
    installed::{self, API_PORT, Master},
    snapshot::{self, DEFAULT_BUMP_REVISION, Restoration},
};
use trireme_output::{confirm, has_terminal, say};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_storage::portable::Description as Snapshot;
use trireme_system::spawn_blocking;
use trireme_transport::tls;

use super::token;
use crate::{
    address, binary,
    certificates::{self, CommonNames},
    cluster::Cluster,
    control::{client::MachineClient, lock, messages::Change},
    description::{Description, Machine, Role},
    joining::succession,
    master_data::{self, DOWNLOAD_FILE, PendingRecovery},
    readiness,
    services::{Service, remove},
    settings::{self, Chosen, Group},
    snapshots::{self, Occasion, S3Settings, Sources},
};

/// Long enough for an election.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
pub struct RecoverArgs {
    /// Restore the objects from this snapshot: a file, `s3://BUCKET/PREFIX/NAME`, or `latest` for the newest scheduled one
    /// [default: use this master's data].
    #[arg(long, value_name = "FILE")]
    pub snapshot: Option<PathBuf>,
    /// List the cluster's snapshots, and change nothing.
    #[arg(long, conflicts_with_all = ["snapshot", "force", "yes", "address"])]
    pub list: bool,
    /// Restore the snapshot without asking, even if the cluster runs.
    #[arg(short, long, requires = "snapshot")]
    pub yes: bool,
    /// Use this master's data even if another running master has newer data.
    #[arg(long, conflicts_with = "snapshot")]
    pub force: bool,
    /// This machine's IP address, if it is no longer the one in its settings.
    #[arg(long, value_name = "IP")]
    pub address: Option<IpAddr>,
    /// The URL of the S3-compatible store [default: this master's setting].
    #[arg(long, value_name = "URL")]
    pub snapshot_s3_endpoint: Option<String>,
    /// The region of the bucket [default: this master's setting].
    #[arg(long, value_name = "REGION")]
    pub snapshot_s3_region: Option<String>,
    /// A file with `aws_access_key_id` and `aws_secret_access_key` [default: this master's setting].
    #[arg(long, value_name = "FILE")]
    pub snapshot_s3_credentials: Option<PathBuf>,
}

impl RecoverArgs {
    fn sources(&self) -> Result<Sources> {
        Sources::of_this_master(S3Settings {
            endpoint: self.snapshot_s3_endpoint.clone(),
            region: self.snapshot_s3_region.clone(),
            credentials_file: self.snapshot_s3_credentials.clone(),
        })
    }
}

/// Runs `trireme recover`. The new data is prepared beside the old data and recorded on disk before any master stops, so a
/// recovery that is interrupted later is finished by the next run. Then this master starts as the only member of a cluster with a
/// new ID, which the other machines rejoin.
pub async fn run(args: RecoverArgs) -> Result<()> {
    let mut description = Description::load_existing()?;
    installed::admin_paths()?;
    if args.list {
        for (saved, location) in args.sources()?.list().await? {
            say!("{}  {location}", saved.taken);
        }
        return Ok(());
    }
    let _lock = lock::acquire().await?;
    let former_address = description.machine.address;
    description.machine.address = address::current(former_address, args.address).await?;
    description.machine.validate()?;
    let machine = &description.machine;
    let data = Service::Master.data_dir();
    let recovery = match PendingRecovery::find(&data)? {
        Some(interrupted) => {
            let is_same = args.snapshot.is_none() || args.snapshot == interrupted.snapshot;
            ensure!(is_same, "another recovery of this master was interrupted; run `trireme recover` without flags to finish it");
            say!("Finishing the recovery that was interrupted.");
            interrupted
        }
        None => {
            let prepared = prepare_new_data(&args, machine, &data).await;
            remove(data.join(DOWNLOAD_FILE))?;
            prepared?
        }
    };
    let waiting = stop_other_masters(machine).await?;
    Service::Master.stop().await?;
    recovery.switch_data(&data)?;
    write_new_settings(machine, &recovery.cluster_id)?;
    if machine.address != former_address {
        move_node(machine).await?;
        description.save()?;
    }
    if !Path::new(binary::INSTALLED).exists() {
        binary::copy(binary::OWN, binary::INSTALLED)?;
    }
    remove(master_data::work_dir(&data))?;
    readiness::start_all(machine).await?;
    say!("{}", recovery.report);
    wait_for_other_masters(waiting).await;
    say!("The other machines come back by themselves when they run, also those that have joined after the snapshot.");
    if machine.address != former_address {
        say!("On those that cannot find a master, run `trireme configure --master {}`.", machine.address);
    }
    say!("");
    token::say_line(Role::Both, token::DEFAULT_LIFETIME).await
}

/// Builds the data of the new cluster in the work directory. The master's own data and settings stay as they are.
async fn prepare_new_data(args: &RecoverArgs, machine: &Machine, data: &Path) -> Result<PendingRecovery> {
    let old_id = settings::own_cluster_id()?;
    if let Some(successor) = succession::find_successor(&old_id).await {
        bail!("the cluster was recovered without this master; run this command on {}, or `trireme join` here", successor.ip());
    }
    let masters = ask_masters().await?;
    let with_quorum = masters.iter().find(|master| master.has_quorum).map(|master| &master.name);
    let work = master_data::work_dir(data);
    let (file, snapshot) = match (&args.snapshot, with_quorum) {
        (Some(given), _) => {
            let file = args.sources()?.fetch(given, &data.join(DOWNLOAD_FILE)).await?;
            let snapshot = check_snapshot(&file, &old_id)?;
            if let Some(name) = with_quorum
                && !args.yes
            {
                ensure!(has_terminal(), "{name} has a quorum, so the cluster runs; to replace all its objects, add --yes");
                confirm(&format!("The cluster runs. This replaces all its objects. {}", missing_from(&snapshot)))?;
            }
            (file, snapshot)
        }
        (None, Some(name)) => bail!(
            "{name} has a quorum, so there is nothing to recover; to go back to a snapshot, add --snapshot; to replace a lost master, \
             use `trireme node remove` and `trireme join`"
        ),
        (None, None) => {
            let others = masters.iter().filter(|master| master.name != machine.name && !args.force);
            let newest_elsewhere = others.map(|master| (master.revision, master.name.clone())).max();
            save_own_data(data, &old_id, newest_elsewhere).await?
        }
    };
    remove(&work)?;
    let cluster_id = succession::successor(&old_id, SystemClock.now());
    let restoration = Restoration { file, target: work, bump_revision: DEFAULT_BUMP_REVISION };
    let member = machine.as_master().member();
    let id = cluster_id.clone();
    spawn_blocking(move || restoration.restore_master(&member.name.clone(), &id, &[member])).await??;
    if with_quorum.is_some() {
        // This comes last, because it deletes older ones of its kind, and the user may be restoring one of those.
        snapshots::save_from_cluster(Occasion::BeforeRestore, &Cluster::connect()?.etcd).await?;
    }
    PendingRecovery::begin(data, cluster_id, args.snapshot.clone(), report(args, machine, &snapshot))
}

struct MasterState {
    name: String,
    has_quorum: bool,
    revision: u64,
}

/// The masters that respond.
async fn ask_masters() -> Result<Vec<MasterState>> {
    let etcd = installed::etcd_client()?;
    let ask = async |endpoint| {
        let master = etcd.connect(endpoint).await.ok()?;
        let has_quorum = matches!(timeout(QUORUM_TIMEOUT, master.linearizable_revision()).await, Ok(Ok(_)));
        Some(MasterState { has_quorum, revision: master.own_revision().await.unwrap_or(0).unsigned_abs(), name: master.name })
    };
    Ok(join_all(etcd.endpoints().iter().map(ask)).await.into_iter().flatten().collect())
}

/// Keeps the old group from taking writes while the new one runs. A master that is not reached finds the new group by itself.
/// Returns the masters that now wait for it, each with the path of its outcome.
async fn stop_other_masters(own: &Machine) -> Result<Vec<(MachineClient, String)>> {
    let tls = Arc::new(tls::client(&installed::admin_paths()?)?);
    let stop = async |Master { name, address }| {
        let client = MachineClient::new(Machine { name, zone: String::new(), address, role: Role::Master }, tls.clone());
        client.statuses().await.ok()?;
        let outcome = client.start_change(&Change::AwaitRecovery).await.ok()?;
        Some((client, outcome))
    };
    let others = installed::masters()?.into_iter().filter(|master| master.name != own.name);
    Ok(join_all(others.map(|master| timeout(QUORUM_TIMEOUT, stop(master)))).await.into_iter().flatten().flatten().collect())
}

async fn wait_for_other_masters(waiting: Vec<(MachineClient, String)>) {
    for (client, outcome) in waiting {
        let name = &client.machine.name;
        match client.wait_for_outcome(&outcome).await {
            Ok(()) => say!("{name} is a master again."),
            Err(error) => say!("Warning: {name} has not joined again: {error:#}. Run the command below there."),
        }
    }
}

fn check_snapshot(file: &Path, cluster_id: &str) -> Result<Snapshot> {
    let snapshot = snapshot::verify(file)?;
    let is_own = snapshot.cluster.as_deref().is_some_and(|id| succession::origin(id) == succession::origin(cluster_id));
    ensure!(is_own, "{} is from another cluster; `trireme snapshot restore` makes a new cluster from it", file.display());
    Ok(snapshot)
}

/// Stops the master, and saves all that it has as a snapshot. If that fails, the master runs as before.
async fn save_own_data(data: &Path, cluster_id: &str, newest_elsewhere: Option<(u64, String)>) -> Result<(PathBuf, Snapshot)> {
    let was_running = Service::Master.is_running().await;
    Service::Master.stop().await?;
    let saving = async {
        let salvaged = master_data::salvage(data).await;
        let state =
            salvaged.map_err(|error| anyhow!("{error:#}; run this on another master, or specify a snapshot with --snapshot"))?;
        if let Some((revision, name)) = newest_elsewhere.filter(|(revision, _)| *revision > state.revision().0) {
            bail!("{name} has revision {revision}, and this master only {}; run this there, or add --force", state.revision());
        }
        snapshots::save_state(Occasion::Recovered, cluster_id, state).await
    };
    let saved = saving.await;
    remove(master_data::work_dir(data))?;
    if saved.is_err() && was_running {
        Service::Master.start().await?;
    }
    saved
}

/// Gives this master the certificates and the settings of the new group. Can be repeated.
fn write_new_settings(machine: &Machine, cluster_id: &str) -> Result<()> {
    let members = [machine.as_master()];
    let settings = Chosen::of_this_machine()?;
    let names = CommonNames::of_this_master(&machine.name)?;
    certificates::issue_for_master(machine, cluster_id, &names, settings.shared_address())?;
    installed::save_masters(&members)?;
    settings::write_master(machine, Group { cluster_id, members: &members, member_id: None }, settings.master)
}

/// Stops the machine's node, if it has one, and gives it the machine's new address.
async fn move_node(machine: &Machine) -> Result<()> {
    if !machine.role.has_node() {
        return Ok(());
    }
    Service::Node.stop().await?;
    let settings = Chosen::of_this_machine()?;
    certificates::issue_for_own_node(machine, settings.second_address())?;
    settings::write_node(machine, &[SocketAddr::new(machine.address, API_PORT)], settings.node)
}

fn missing_from(snapshot: &Snapshot) -> String {
    match snapshot.saved_at_ms.and_then(|time| Timestamp::from_millisecond(time.cast_signed()).ok()) {
        Some(taken) => format!("Missing: all that was written after {taken:.0}."),
        None => "Missing: all that was written after the snapshot.".to_owned(),
    }
}

/// What the recovered cluster has, and what it lacks.
fn report(args: &RecoverArgs, machine: &Machine, snapshot: &Snapshot) -> String {
    let missing = match &args.snapshot {
        Some(_) => missing_from(snapshot),
        None => format!(
            "May be missing: writes that had not reached {}. Those are the last ones before the loss, or all since it went down or \
             was cut off. A last write that got no response may have taken effect.",
            machine.name
        ),
    };
    format!("The cluster runs again, with {} keys of revision {}.\n{missing}", snapshot.keys, snapshot.manifest.revision)
}
