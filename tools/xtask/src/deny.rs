//! Checks the dependencies against `deny.toml`.

use std::{path::PathBuf, process::Command};

use anyhow::{Context, Result};

use crate::{clients, process, workspace};

const PACKAGE: &str = "cargo-deny=0.19";

/// # Errors
/// When a dependency breaks a rule, or cargo-deny cannot be installed.
pub fn run() -> Result<()> {
    let arguments = ["--all-features", "--locked", "check", "bans", "licenses", "sources"];
    process::run(Command::new(provide()?).args(arguments).current_dir(workspace::root()))
}

/// The installed cargo-deny, or else that of conda-forge, because compiling it takes minutes.
fn provide() -> Result<PathBuf> {
    if let Some(installed) = process::find_program("cargo-deny") {
        return Ok(installed);
    }
    let micromamba = process::find_program("micromamba");
    let micromamba =
        micromamba.context("cargo-deny is missing; run `cargo install --locked cargo-deny`, or install micromamba")?;
    let directory = workspace::cache()?.join("cargo-deny");
    clients::install_from_conda(&micromamba, &directory, PACKAGE)?;
    Ok(directory.join("bin/cargo-deny"))
}
