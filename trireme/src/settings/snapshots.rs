//! The settings of scheduled snapshots.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use clap::Args;
use jiff::SignedDuration;
use serde::Serialize;
use trireme_machine::snapshots::{Metrics, S3Settings, Schedule, SnapshotLocation};
use trireme_output::MAX_DURATION_SECONDS;

use super::{duration_flag, path_flag::absolute};

const DEFAULT_INTERVAL: SignedDuration = SignedDuration::from_hours(12);
const DEFAULT_KEEP: u16 = 5;

#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct SnapshotSettings {
    /// Save scheduled snapshots. With a directory, each master saves its own. With `s3://BUCKET/PREFIX`, the leader uploads them.
    #[arg(long, env = "TRIREME_SNAPSHOT_TO", value_name = "PLACE")]
    snapshot_to: Option<String>,
    /// The time between two snapshots [default: 12h].
    #[arg(long, env = "TRIREME_SNAPSHOT_INTERVAL", value_name = "DURATION", value_parser = interval, requires = "snapshot_to")]
    snapshot_interval: Option<SignedDuration>,
    /// How many scheduled snapshots to keep [default: 5].
    #[arg(long, env = "TRIREME_SNAPSHOT_KEEP", value_name = "COUNT", value_parser = clap::value_parser!(u16).range(1..),
          requires = "snapshot_to")]
    snapshot_keep: Option<u16>,
    /// The URL of the S3-compatible store, such as `https://s3.eu-west-1.amazonaws.com`.
    #[arg(long, env = "TRIREME_SNAPSHOT_S3_ENDPOINT", value_name = "URL", requires = "snapshot_to")]
    snapshot_s3_endpoint: Option<String>,
    /// The region of the bucket [default: us-east-1].
    #[arg(long, env = "TRIREME_SNAPSHOT_S3_REGION", value_name = "REGION", requires = "snapshot_s3_endpoint")]
    snapshot_s3_region: Option<String>,
    /// A file with `aws_access_key_id` and `aws_secret_access_key` [default: the environment variables of the same names, in
    /// upper case].
    #[arg(long, env = "TRIREME_SNAPSHOT_S3_CREDENTIALS", value_name = "FILE", value_parser = absolute,
          requires = "snapshot_s3_endpoint")]
    snapshot_s3_credentials: Option<PathBuf>,
}

fn interval(text: &str) -> Result<SignedDuration, &'static str> {
    let is_allowed = |interval: &SignedDuration| (1..=MAX_DURATION_SECONDS.cast_signed()).contains(&interval.as_secs());
    duration_flag::parse(text).ok().filter(is_allowed).ok_or("expected a duration from 1s to 8760h")
}

impl SnapshotSettings {
    /// `None` if no snapshots are to be saved.
    pub fn schedule(&self, cluster_id: &str, data_dir: &Path, is_managed: bool) -> Result<Option<Schedule>> {
        let Some(to) = &self.snapshot_to else { return Ok(None) };
        let s3 = S3Settings {
            endpoint: self.snapshot_s3_endpoint.clone(),
            region: self.snapshot_s3_region.clone(),
            credentials_file: self.snapshot_s3_credentials.clone(),
        };
        Ok(Some(Schedule {
            location: SnapshotLocation::parse(to, s3).with_context(|| format!("--snapshot-to {to}"))?,
            interval: self.snapshot_interval.unwrap_or(DEFAULT_INTERVAL),
            keep: self.snapshot_keep.unwrap_or(DEFAULT_KEEP).into(),
            cluster_id: cluster_id.to_owned(),
            is_managed,
            data_dir: data_dir.to_owned(),
            metrics: Metrics::default(),
        }))
    }
}
