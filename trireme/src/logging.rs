//! Starts logging: text or JSON lines, to standard error or to a file.

use std::{fs::OpenOptions, path::PathBuf};

use anyhow::{Context, Result};
use clap::{Args, ValueEnum};
use serde::Serialize;
use tracing_subscriber::{EnvFilter, Layer, layer::SubscriberExt, util::SubscriberInitExt};

use crate::{
    log_writer,
    spans::{self, SpanArgs},
};

/// The Raft library logs a line for each vote at `info`, so only its warnings are logged.
const DEFAULT_FILTER: &str = "info,openraft=warn";
/// kube logs each failed request as an error, such as each probe of a lost member cluster. Its callers report those that matter.
const QUIET_CLIENT: &str = "kube_client::client::builder=off";

#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct LogArgs {
    /// The log format: `human` or `json`.
    #[arg(long, env = "TRIREME_LOG_FORMAT", value_enum, default_value_t = LogFormat::Human)]
    pub log_format: LogFormat,
    /// What to log: a level (`info`, `debug`) or a filter such as `info,trireme_consensus=debug`.
    #[arg(long, env = "TRIREME_LOG_LEVEL", value_name = "FILTER", default_value = DEFAULT_FILTER)]
    pub log_level: String,
    /// Append to this file instead of standard error.
    #[arg(long, env = "TRIREME_LOG_FILE", value_name = "FILE")]
    pub log_file: Option<PathBuf>,
    #[command(flatten)]
    #[serde(flatten)]
    pub spans: SpanArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum LogFormat {
    Human,
    Json,
}

/// A level that names kube's client decides about all its lines.
fn filter(level: &str) -> Result<EnvFilter> {
    let filter = EnvFilter::try_new(level).with_context(|| format!("`{level}` is not a log filter"))?;
    Ok(if level.contains("kube_client") { filter } else { filter.add_directive(QUIET_CLIENT.parse()?) })
}

/// Starts logging for the whole process.
pub fn start(args: &LogArgs) -> Result<()> {
    let filter = filter(&args.log_level)?;
    let file = args.log_file.as_deref().map(open_log_file).transpose()?;
    let writer = log_writer::start(file).context("cannot start the thread that writes the log")?;
    // The formatter would report its own errors directly on standard error, which may hang.
    let lines = tracing_subscriber::fmt::layer().with_writer(writer).with_ansi(false).log_internal_errors(false);
    let lines = match args.log_format {
        LogFormat::Human => lines.boxed(),
        LogFormat::Json => lines.json().boxed(),
    };
    match spans::layer(&args.spans)? {
        // Joined with `and_then`, the level of the log would also hide spans from the collector.
        Some(spans) => tracing_subscriber::registry().with(vec![spans.boxed(), lines.with_filter(filter).boxed()]).init(),
        // A filter for the whole process is cheaper than one for each layer.
        None => tracing_subscriber::registry().with(lines).with(filter).init(),
    }
    Ok(())
}

impl LogArgs {
    /// Text lines, appended to `path`.
    pub fn to_file(path: PathBuf) -> Self {
        Self { log_file: Some(path), ..Self::to_stderr() }
    }

    /// Text lines on standard error.
    pub fn to_stderr() -> Self {
        let spans = SpanArgs { tracing_endpoint: None, tracing_ratio: spans::DEFAULT_RATIO };
        Self { log_format: LogFormat::Human, log_level: DEFAULT_FILTER.to_owned(), log_file: None, spans }
    }
}

fn open_log_file(path: &std::path::Path) -> Result<std::fs::File> {
    let opened = OpenOptions::new().create(true).append(true).open(path);
    opened.with_context(|| format!("cannot open the log file {}", path.display()))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled, subscriber::with_default};

    use super::*;

    #[test]
    fn failed_requests_of_the_client_are_logged_only_if_the_level_names_it() {
        for (level, expected) in [("debug", false), ("info,kube_client=warn", true), ("kube_client::client::builder=error", true)]
        {
            let subscriber = tracing_subscriber::registry().with(filter(level).unwrap());
            let is_logged = with_default(subscriber, || enabled!(target: "kube_client::client::builder", Level::ERROR));
            assert_eq!(is_logged, expected, "{level}");
        }
    }
}
