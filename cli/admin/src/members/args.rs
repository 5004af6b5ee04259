//! The arguments of `trireme member` and `trireme leader`.

use clap::{Args, Subcommand};
use trireme_output::{MAX_DURATION_SECONDS, OutputFormat};

use crate::cluster_args::ClusterArgs;

#[derive(Debug, Args)]
pub struct MemberArgs {
    #[command(subcommand)]
    pub command: MemberCommand,
}

#[derive(Debug, Subcommand)]
pub enum MemberCommand {
    /// List the members of the Raft group, with the leader and the replication lag of each member.
    List(ListArgs),
    /// Add a master. In a local cluster, this also starts the master. For real machines, it prints the command to run.
    Add(AddArgs),
    /// Promote a learner that has caught up to a voter.
    Promote(TargetArgs),
    /// Remove a master. In a local cluster, this also stops the master and deletes its directory. Elsewhere, the master stops by
    /// itself.
    Remove(TargetArgs),
    /// Replace a master: add a new master, wait until it is a voter, and then remove the old master.
    Replace(ReplaceArgs),
}

#[derive(Debug, Args)]
pub struct ListArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

/// Where a new master runs.
#[derive(Clone, Debug, Args)]
pub struct NewMasterArgs {
    /// The `host:port` at which the other masters will reach the new master. Only for real machines.
    #[arg(long, value_name = "HOST:PORT")]
    pub peer_address: Option<String>,
    /// The new master's availability zone [default: in a local cluster, the zone with the fewest masters].
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<String>,
    /// How long to wait for the new master to catch up, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = clap::value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub timeout_seconds: u64,
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// The new master's name [default: in a local cluster, `master-` and the next number].
    pub name: Option<String>,
    #[command(flatten)]
    pub new: NewMasterArgs,
    /// Keep the new master as a learner, without a vote, until you run `member promote`.
    #[arg(long)]
    pub learner: bool,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub struct TargetArgs {
    /// A member's name or id.
    pub member: String,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub struct ReplaceArgs {
    /// The name or id of the member to remove.
    pub old: String,
    /// The new master's name [default: in a local cluster, `master-` and the next number].
    pub new_name: Option<String>,
    #[command(flatten)]
    pub new: NewMasterArgs,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

#[derive(Debug, Args)]
pub struct LeaderArgs {
    #[command(subcommand)]
    pub command: LeaderCommand,
}

#[derive(Debug, Subcommand)]
pub enum LeaderCommand {
    /// Transfer the leadership to another master.
    Move(MoveArgs),
}

#[derive(Debug, Args)]
pub struct MoveArgs {
    /// The name or id of the new leader [default: the most up-to-date voter].
    pub member: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}
