//! Reads the command line of a simulated process.

use std::ffi::OsString;

use anyhow::{Result, anyhow};
use clap::{Args, Command};

/// Parses the settings of `trireme master` or `trireme node`, whose name is the first argument. Environment variables do not count,
/// because a run must be the same everywhere.
pub fn parse<Settings: Args>(arguments: &[OsString]) -> Result<Settings> {
    let command = Settings::augment_args(Command::new("trireme")).mut_args(|flag| flag.env(None)).args_override_self(true);
    let parsed = command.try_get_matches_from(arguments).and_then(|matches| Settings::from_arg_matches(&matches));
    parsed.map_err(|error| anyhow!("{}", error.to_string().lines().next().unwrap_or_default().trim_start_matches("error: ")))
}
