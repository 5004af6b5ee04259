//! `trireme migrate export`: stops the last master, and writes its objects as the data of an etcd, for kube-apiserver.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
};

use anyhow::{Context, Result, bail, ensure};
use clap::{ArgGroup, Args};
use k8s_openapi::api::core::v1::Node;
use kube::ResourceExt;
use trireme_admin::{
    installed::{self, Master},
    listing,
    members::MemberList,
    snapshot::Restoration,
};
use trireme_apiserver::{Encryption, WatchedFiles};
use trireme_consensus::STATE_DIR;
use trireme_migrate::etcd::{self, ExportTarget};
use trireme_output::{confirm, say};
use trireme_storage::{
    engine::rocks::{RocksEngine, RocksOptions},
    state_machine::StateMachine,
};
use trireme_system::spawn_blocking;
use trireme_transport::certificates::partial;

use crate::{
    cluster::Cluster,
    control::lock,
    description::Description,
    kubelet::is_of_kubelet,
    master_data,
    services::{Service, remove},
    settings::Chosen,
};

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("target").required(true))]
pub struct ExportArgs {
    /// Fill this data directory of etcd, such as /var/lib/etcd. It must have no data.
    #[arg(long, value_name = "DIR", group = "target")]
    pub etcd_data_dir: Option<PathBuf>,
    /// Write a file for `etcdutl snapshot restore`, for an etcd with several members.
    #[arg(long, value_name = "FILE", group = "target")]
    pub etcd_snapshot: Option<PathBuf>,
    /// Export this snapshot of Trireme, and stop nothing [default: stop this machine's master, and export its data].
    #[arg(long, value_name = "FILE")]
    pub snapshot: Option<PathBuf>,
    /// The keys with which the objects are encrypted at rest [default: this master's setting].
    #[arg(long, value_name = "FILE")]
    pub encryption_provider_config: Option<PathBuf>,
    /// Continue even if nodes run Trireme's node agent, which needs Trireme's masters.
    #[arg(long, conflicts_with = "snapshot")]
    pub force: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    pub yes: bool,
}

impl ExportArgs {
    fn target(&self) -> Result<ExportTarget> {
        match (&self.etcd_data_dir, &self.etcd_snapshot) {
            (Some(directory), _) => Ok(ExportTarget::DataDir(directory.clone())),
            (None, Some(file)) => Ok(ExportTarget::Snapshot(file.clone())),
            (None, None) => bail!("specify --etcd-data-dir or --etcd-snapshot"),
        }
    }

    fn encryption_config(&self) -> Option<PathBuf> {
        self.encryption_provider_config.clone().or_else(own_encryption_config)
    }
}

pub async fn run(args: ExportArgs) -> Result<()> {
    let target = args.target()?;
    target.check_is_free()?;
    let encryption_config = args.encryption_config();
    let encryption = match &encryption_config {
        Some(path) => Encryption::load(&WatchedFiles::default(), path)?,
        None => Encryption::default(),
    };
    let objects = match &args.snapshot {
        Some(file) => export_snapshot(file, encryption, target.clone()).await?,
        None => export_master(&args, encryption, target.clone()).await?,
    };
    match target {
        ExportTarget::DataDir(directory) => {
            say!("{} has {objects} objects. Start etcd there, as a new cluster.", directory.display())
        }
        ExportTarget::Snapshot(file) => say!("{} has {objects} objects. Restore it on every member of etcd.", file.display()),
    }
    say!("Then start kube-apiserver, the controller manager and the scheduler, with the keys that they had before the import.");
    if encryption_config.is_some() {
        say!("The objects are no longer encrypted. If kube-apiserver encrypts, add `identity: {{}}` as its last provider first.");
    }
    if args.snapshot.is_none() {
        say!("The master is stopped, and keeps its data. `trireme init` starts it again, and `trireme reset` removes it.");
    }
    Ok(())
}

async fn export_master(args: &ExportArgs, encryption: Encryption, target: ExportTarget) -> Result<usize> {
    let own = Description::load_existing()?.machine;
    installed::admin_paths()?;
    let data = Service::Master.data_dir();
    master_data::check_no_recovery_is_pending(&data)?;
    let was_running = Service::Master.is_running().await;
    if was_running {
        check_running_cluster(args).await?;
    } else {
        check_is_last_master(&own.name, installed::masters()?.into_iter().map(|master| master.name))?;
    }
    if !args.yes {
        confirm("This stops the master. The API is down until you start kube-apiserver. Pods keep running.")?;
    }
    let _lock = lock::acquire().await?;
    Service::Master.uninstall().await?;
    let exporting = async {
        let state = master_data::salvage(&data).await?;
        spawn_blocking(move || etcd::export(&state, &encryption, &target)).await?
    };
    let exported = exporting.await;
    remove(master_data::work_dir(&data))?;
    if exported.is_err() && was_running {
        Service::Master.start().await?;
    }
    exported
}

async fn check_running_cluster(args: &ExportArgs) -> Result<()> {
    let cluster = Cluster::connect()?;
    let members = MemberList::fetch(&cluster.etcd).await?.members;
    check_is_last_master(&cluster.own.name, members.into_iter().map(|member| member.name))?;
    let nodes = listing::list::<Node>(&cluster.api).await?;
    let agents: Vec<String> = nodes.iter().filter(|node| has_agent(node)).map(ResourceExt::name_any).collect();
    ensure!(
        agents.is_empty() || args.force,
        "Trireme's node agent runs on {}; move those nodes back to a kubelet first, or add --force",
        agents.join(", ")
    );
    Ok(())
}

fn has_agent(node: &Node) -> bool {
    let info = node.status.as_ref().and_then(|status| status.node_info.as_ref());
    info.is_some_and(|info| !info.kubelet_version.is_empty()) && !is_of_kubelet(node)
}

/// Other masters would go on taking writes that the export lacks.
fn check_is_last_master(own_name: &str, members: impl Iterator<Item = String>) -> Result<()> {
    let others: Vec<String> = members.filter(|name| name != own_name).collect();
    let Some(first) = others.first() else { return Ok(()) };
    bail!(
        "the cluster has other masters ({}); remove each, as with `trireme node remove {first}`, or run `trireme recover` if they \
         are lost",
        others.join(", ")
    )
}

async fn export_snapshot(file: &Path, encryption: Encryption, target: ExportTarget) -> Result<usize> {
    let (ExportTarget::DataDir(path) | ExportTarget::Snapshot(path)) = &target;
    let work = partial(&path.with_extension("state"));
    remove(&work)?;
    let restoration = Restoration { file: file.to_owned(), target: work.clone(), bump_revision: 0 };
    let exported = spawn_blocking(move || {
        let member = Master { name: "export".to_owned(), address: std::net::Ipv4Addr::LOCALHOST.into() }.member();
        restoration.restore_master(&member.name.clone(), "export", &[member])?;
        let engine = RocksEngine::open(restoration.target.join(STATE_DIR), RocksOptions::for_state())?;
        let state = StateMachine::open(Arc::new(engine)).context("cannot read the snapshot")?;
        etcd::export(&state, &encryption, &target)
    });
    let exported = exported.await;
    remove(&work)?;
    exported?
}

/// The encryption configuration that the master on this machine uses.
fn own_encryption_config() -> Option<PathBuf> {
    Chosen::of_this_machine().ok()?.text("encryption-provider-config").map(PathBuf::from)
}
