//! The commands for zones. They use the Kubernetes API of the local cluster, or of any other one.

mod check;
pub mod drill;
mod drill_report;
mod evacuate;

use anyhow::Result;
use clap::{Args, Subcommand};

#[derive(Debug, Args)]
pub struct ZonesArgs {
    #[command(subcommand)]
    pub command: ZonesCommand,
}

#[derive(Debug, Subcommand)]
pub enum ZonesCommand {
    /// List what would not survive the loss of each zone. The exit code is 1 if there are any risks.
    Check(check::CheckArgs),
    /// Move traffic, load balancer addresses and the masters' leadership out of a zone. Its pods keep running.
    Evacuate(evacuate::EvacuateArgs),
}

/// # Errors
/// When the cluster cannot be read, something would not survive, or the evacuation is refused.
pub async fn run(args: ZonesArgs) -> Result<()> {
    match args.command {
        ZonesCommand::Check(args) => check::run(args).await,
        ZonesCommand::Evacuate(args) => evacuate::run(args).await,
    }
}
