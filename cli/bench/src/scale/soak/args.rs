//! The flags of `trireme bench soak`.

use std::{ops::Range, path::PathBuf};

use anyhow::{Result, ensure};
use clap::{Args, value_parser};
use trireme_output::{MAX_DURATION_SECONDS, OutputFormat};

use crate::scale::args::ScaleArgs;

/// The first Events expire up to 20 s late, and the masters then need a moment to reach their steady state.
const SETTLING_SECONDS: u64 = 60;
const MIN_JUDGED_SECONDS: u64 = 30;

#[derive(Debug, Args)]
pub struct SoakArgs {
    /// How long the churn lasts.
    #[arg(long, value_name = "SECONDS", default_value_t = 5400, value_parser = value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub seconds: u64,
    /// How long the masters keep an Event. Their memory and disk use must level off after this time.
    #[arg(long, value_name = "SECONDS", default_value_t = 3600, value_parser = value_parser!(u64).range(1..=MAX_DURATION_SECONDS))]
    pub event_ttl_seconds: u64,
    /// The number of simulated (hollow) nodes.
    #[arg(long, value_name = "COUNT", default_value_t = 200, value_parser = value_parser!(u32).range(3..=32_768))]
    pub nodes: u32,
    /// The number of pods.
    #[arg(long, value_name = "COUNT", default_value_t = 2000, value_parser = value_parser!(u32).range(2..))]
    pub pods: u32,
    /// How many pods are replaced each second. Each replacement causes about six Events.
    #[arg(long, value_name = "COUNT", default_value_t = 10, value_parser = value_parser!(u32).range(1..=10_000))]
    pub churn_rate: u32,
    /// How many watches are opened in the course of the run and never read.
    #[arg(long, value_name = "COUNT", default_value_t = 36, value_parser = value_parser!(u32).range(..=1000))]
    pub stalled_watchers: u32,
    /// A directory for the cluster. It must be new or empty, and is deleted at the end [default: a temporary directory].
    #[arg(long, value_name = "DIR")]
    pub cluster_dir: Option<PathBuf>,
    /// The first port that the masters use.
    #[arg(long, value_name = "PORT", default_value_t = 23443)]
    pub port_base: u16,
    /// The path of the report, without `.json`. If the run fails, the logs go to `PATH-logs`.
    #[arg(long, value_name = "PATH", default_value = "trireme-soak")]
    pub report: PathBuf,
}

impl SoakArgs {
    /// The seconds of the churn in which memory and disks may no longer grow.
    ///
    /// # Errors
    /// When the run ends too soon after the first Events have expired.
    pub fn judged_seconds(&self) -> Result<Range<f64>> {
        let start = self.event_ttl_seconds + SETTLING_SECONDS;
        let needed = start + MIN_JUDGED_SECONDS;
        ensure!(
            self.seconds >= needed,
            "the run must outlast the Events: use --seconds {needed} or more, or lower --event-ttl-seconds"
        );
        Ok(start as f64..self.seconds as f64)
    }

    /// The same cluster and load for the parts of `trireme bench scale`.
    pub fn to_scale(&self) -> ScaleArgs {
        ScaleArgs {
            nodes: self.nodes,
            pods: self.pods,
            zones: 3,
            churn_rate: self.churn_rate,
            churn_seconds: self.seconds,
            node_grace_seconds: 40,
            node_events: true,
            cluster_dir: self.cluster_dir.clone(),
            port_base: self.port_base,
            report: self.report.clone(),
            compare: Vec::new(),
            output: OutputFormat::Table,
        }
    }
}
