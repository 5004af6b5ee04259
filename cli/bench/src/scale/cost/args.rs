//! The flags of `trireme bench cost`.

use std::path::PathBuf;

use clap::{Args, value_parser};
use trireme_output::{MAX_DURATION_SECONDS, OutputFormat};

use crate::scale::args::ScaleArgs;

/// Nodes send four heartbeats in this time.
const NODE_GRACE_SECONDS: u64 = 40;
pub const HEARTBEAT_SECONDS: u64 = NODE_GRACE_SECONDS / 4;

#[derive(Debug, Args)]
pub struct CostArgs {
    /// Measure only these loads: idle, create, get, update, heartbeat, replace-pod.
    #[arg(long, value_name = "LOADS", value_delimiter = ',')]
    pub only: Vec<String>,
    /// How long each load is measured.
    #[arg(long, value_name = "SECONDS", default_value_t = 20, value_parser = value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub seconds: u64,
    /// How many ConfigMaps are created, read or updated each second.
    #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = value_parser!(u32).range(1..=10_000))]
    pub rate: u32,
    /// How many pods are replaced each second.
    #[arg(long, value_name = "COUNT", default_value_t = 5, value_parser = value_parser!(u32).range(1..=10_000))]
    pub churn_rate: u32,
    /// The number of simulated (hollow) nodes.
    #[arg(long, value_name = "COUNT", default_value_t = 300, value_parser = value_parser!(u32).range(3..=32_768))]
    pub nodes: u32,
    /// The number of pods.
    #[arg(long, value_name = "COUNT", default_value_t = 600, value_parser = value_parser!(u32).range(2..))]
    pub pods: u32,
    /// A directory for the cluster. It must be new or empty, and is deleted at the end [default: a temporary directory].
    #[arg(long, value_name = "DIR")]
    pub cluster_dir: Option<PathBuf>,
    /// The first port that the masters use.
    #[arg(long, value_name = "PORT", default_value_t = 23443)]
    pub port_base: u16,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

impl CostArgs {
    /// The same cluster for the parts of `trireme bench scale`.
    pub fn to_scale(&self) -> ScaleArgs {
        ScaleArgs {
            nodes: self.nodes,
            pods: self.pods,
            zones: 3,
            churn_rate: self.churn_rate,
            churn_seconds: self.seconds,
            node_grace_seconds: NODE_GRACE_SECONDS,
            node_events: true,
            cluster_dir: self.cluster_dir.clone(),
            port_base: self.port_base,
            report: PathBuf::new(),
            compare: Vec::new(),
            output: self.output,
        }
    }
}
