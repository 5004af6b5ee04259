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
    /// Show the members, who leads, and how far each one is behind.
    List(ListArgs),
    /// Add a master. In a local cluster this also starts it; for real machines it prints what to run.
    Add(AddArgs),
    /// Give a vote to a member that has caught up.
    Promote(TargetArgs),
    /// Remove a master. In a local cluster this also stops it and deletes its folder; elsewhere its process stops on its own.
    Remove(TargetArgs),
    /// Replace a master: add a new one, wait until it votes, then remove the old one.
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
    /// Where the other masters will reach it, `host:port`; only on real machines.
    #[arg(long, value_name = "HOST:PORT")]
    pub peer_address: Option<String>,
    /// Its availability zone [default: in a local cluster, the zone with the fewest masters].
    #[arg(long, value_name = "ZONE")]
    pub zone: Option<String>,
    /// How long it may take to catch up, in seconds.
    #[arg(long, value_name = "SECONDS", default_value_t = 600, value_parser = clap::value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub timeout_seconds: u64,
}

#[derive(Debug, Args)]
pub struct AddArgs {
    /// The new master's name [default: in a local cluster, `master-` and the next number].
    pub name: Option<String>,
    #[command(flatten)]
    pub new: NewMasterArgs,
    /// Leave it without a vote until `member promote`.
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
    /// The name or id of the new leader [default: the voter that is least behind].
    pub member: Option<String>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}
