//! The flags of `trireme bench scale`.

use std::path::PathBuf;

use clap::{ArgAction, Args, value_parser};
use trireme_output::{MAX_DURATION_SECONDS, OutputFormat};

#[derive(Debug, Args)]
pub struct ScaleArgs {
    /// The number of simulated (hollow) nodes.
    #[arg(long, value_name = "COUNT", default_value_t = 1000, value_parser = value_parser!(u32).range(1..=32_768))]
    pub nodes: u32,
    /// The number of pods.
    #[arg(long, value_name = "COUNT", default_value_t = 30_000, value_parser = value_parser!(u32).range(2..))]
    pub pods: u32,
    /// The number of zones. Each zone has a master. With fewer than three, no leader is killed and no zone is lost.
    #[arg(long, value_name = "COUNT", default_value_t = 3, value_parser = value_parser!(u32).range(1..=9))]
    pub zones: u32,
    /// How many pods are replaced each second during the churn.
    #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = value_parser!(u32).range(1..=10_000))]
    pub churn_rate: u32,
    /// How long the steady churn lasts.
    #[arg(long, value_name = "SECONDS", default_value_t = 60, value_parser = value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub churn_seconds: u64,
    /// How long a node may miss heartbeats before it is marked NotReady. Nodes send four heartbeats in this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 40, value_parser = value_parser!(u64).range(4..=3600))]
    pub node_grace_seconds: u64,
    /// Whether the nodes send Events, about four for each pod, as real nodes do.
    #[arg(long, value_name = "BOOL", action = ArgAction::Set, num_args = 0..=1, require_equals = true)]
    #[arg(default_value_t = true, default_missing_value = "true")]
    pub node_events: bool,
    /// A directory for the cluster. It must be new or empty, and is deleted at the end [default: a temporary directory].
    #[arg(long, value_name = "DIR")]
    pub cluster_dir: Option<PathBuf>,
    /// The first port that the masters use.
    #[arg(long, value_name = "PORT", default_value_t = 23443)]
    pub port_base: u16,
    /// The path of the report's two files, without `.html` and `.json`. If a phase fails, the logs go to `PATH-logs`.
    #[arg(long, value_name = "PATH", default_value = "trireme-scale")]
    pub report: PathBuf,
    /// Show two JSON reports side by side, instead of running the benchmark.
    #[arg(long, num_args = 2, value_names = ["A", "B"], exclusive = true)]
    pub compare: Vec<PathBuf>,
    #[arg(short, long, value_enum, default_value_t = OutputFormat::Table)]
    pub output: OutputFormat,
}

impl ScaleArgs {
    pub fn zone_names(&self) -> Vec<String> {
        ('a'..='z').take(self.zones as usize).map(|letter| format!("zone-{letter}")).collect()
    }

    pub fn nodes_in_zone(&self, zone: u32) -> u32 {
        self.nodes / self.zones + u32::from(zone < self.nodes % self.zones)
    }

    pub fn can_lose_a_zone(&self) -> bool {
        self.zones >= 3
    }
}
