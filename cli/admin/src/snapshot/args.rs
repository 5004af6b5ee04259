//! The arguments of `trireme snapshot`.

use std::path::PathBuf;

use clap::{Args, Subcommand};
use trireme_containers::choice::RuntimeChoice;
use trireme_localcluster::{api_switches::ApiSwitches, start::NetnsChoice};
use trireme_output::{MAX_DURATION_SECONDS, OutputFormat};
use trireme_primitives::member::{InitialMember, cluster_id};

use crate::cluster_args::ClusterArgs;

pub const DEFAULT_BUMP_REVISION: u64 = 1_000_000_000;

#[derive(Debug, Args)]
pub struct SnapshotArgs {
    #[command(subcommand)]
    pub command: SnapshotCommand,
}

#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Save a snapshot of the whole store to a file.
    Save(SaveArgs),
    /// Verify a snapshot file and summarize its contents.
    Status(StatusArgs),
    /// Create a new cluster, or one master of it, from a snapshot file.
    Restore(RestoreArgs),
}

#[derive(Debug, Args)]
pub struct SaveArgs {
    /// Where to write the snapshot. Only the file's owner can read it, because it contains every Secret.
    pub file: PathBuf,
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// Replace the file if it exists.
    #[arg(long)]
    pub force: bool,
}

#[derive(Debug, Args)]
pub struct StatusArgs {
    /// The snapshot file.
    pub file: PathBuf,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

/// Without `--name`, creates a whole local cluster, which `trireme up` then starts. With it, creates the data of one master on
/// this machine.
#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// The snapshot file.
    pub file: PathBuf,
    /// The directory of the new local cluster, or the data directory of the master. It must be empty or not exist yet.
    #[arg(long, env = "TRIREME_DATA_DIR", value_name = "DIR")]
    pub data_dir: PathBuf,
    /// How much to increase the store's revision, so that clients of the old cluster never see it go back. It must exceed the
    /// number of writes to the old cluster since the snapshot.
    #[arg(long, value_name = "REVISIONS", default_value_t = DEFAULT_BUMP_REVISION)]
    pub bump_revision: u64,
    #[command(flatten)]
    pub master: OneMasterArgs,
    #[command(flatten)]
    pub cluster: LocalClusterArgs,
}

/// One master on this machine. Restore every master of the new cluster from the same file, with the same members.
#[derive(Debug, Args)]
pub struct OneMasterArgs {
    /// Restore only the data of the master with this name, instead of a local cluster.
    #[arg(long, value_name = "NAME", requires_all = ["cluster_id", "initial_members"])]
    pub name: Option<String>,
    /// The new cluster's id. It must differ from the old cluster's id.
    #[arg(long, value_name = "ID", value_parser = cluster_id, requires = "name")]
    pub cluster_id: Option<String>,
    /// All masters of the new cluster, including this one: `name=host:port` of their peer addresses, separated by commas.
    #[arg(long, value_name = "MEMBERS", value_delimiter = ',', requires = "name")]
    pub initial_members: Vec<InitialMember>,
}

/// A local cluster, as for `trireme up`.
#[derive(Debug, Args)]
pub struct LocalClusterArgs {
    /// The number of masters: 1, 3 or 5 [default: 3].
    #[arg(long, value_name = "COUNT", conflicts_with = "name")]
    pub masters: Option<usize>,
    /// The number of nodes [default: 3].
    #[arg(long, value_name = "COUNT", conflicts_with = "name")]
    pub nodes: Option<usize>,
    /// The availability zones, among which masters and nodes are distributed [default: zone-a,zone-b,zone-c].
    #[arg(long, value_name = "ZONES", value_delimiter = ',', conflicts_with = "name")]
    pub zones: Option<Vec<String>>,
    /// The container runtime [default: auto].
    #[arg(long, value_enum, conflicts_with = "name")]
    pub runtime: Option<RuntimeChoice>,
    /// The port of the API load balancer. The masters use the following ports [default: 6443].
    #[arg(long, value_name = "PORT", conflicts_with = "name")]
    pub port_base: Option<u16>,
    /// Which processes get a network namespace of their own [default: nodes for root, else none].
    #[arg(long, value_enum, conflicts_with = "name")]
    pub netns: Option<NetnsChoice>,
    /// How long a node may miss heartbeats before it is marked NotReady, in seconds [default: 40].
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(4..=MAX_DURATION_SECONDS), conflicts_with = "name")]
    pub node_grace_seconds: Option<u64>,
    /// Built-in components to disable, separated by commas: `scheduler`, `services`, `load-balancers`, `dns`, or controllers by
    /// name.
    #[arg(long, value_name = "PARTS", value_delimiter = ',', conflicts_with = "name")]
    pub disable: Option<Vec<String>>,
    #[command(flatten)]
    pub api_switches: ApiSwitches,
    /// Encrypt pod traffic between nodes with WireGuard.
    #[arg(long, conflicts_with = "name")]
    pub encrypt_pods: bool,
}
