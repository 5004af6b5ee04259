//! The arguments of `trireme store`.

use clap::{Args, Subcommand};
use trireme_output::OutputFormat;

use crate::cluster_args::ClusterArgs;

#[derive(Debug, Args)]
pub struct StoreArgs {
    #[command(subcommand)]
    pub command: StoreCommand,
}

#[derive(Debug, Subcommand)]
pub enum StoreCommand {
    /// Compare the hashes of the masters' data at one revision.
    Hash(HashArgs),
    /// Delete the history of the store before a revision.
    Compact(CompactArgs),
    /// Verify every checksum and row in a stopped master's data directory. For a running cluster, compare the data of all
    /// masters.
    Verify(VerifyArgs),
}

#[derive(Debug, Args)]
pub struct HashArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    /// The revision to hash [default: the newest].
    #[arg(long, value_name = "REVISION", value_parser = clap::value_parser!(i64).range(1..))]
    pub revision: Option<i64>,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

#[derive(Debug, Args)]
pub struct CompactArgs {
    /// The oldest revision that can still be read afterwards [default: the newest].
    #[arg(value_parser = clap::value_parser!(i64).range(1..))]
    pub revision: Option<i64>,
    #[command(flatten)]
    pub cluster: ClusterArgs,
}

/// `--data-dir` may name the data directory of a stopped master. Its files are read and never changed.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    #[command(flatten)]
    pub cluster: ClusterArgs,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}
