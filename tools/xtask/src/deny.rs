//! Checks the dependencies against `deny.toml`.

use std::process::Command;

use anyhow::Result;

use crate::{clients, process, workspace};

/// # Errors
/// When a dependency breaks a rule, or cargo-deny cannot be installed.
pub fn run() -> Result<()> {
    let arguments = ["--all-features", "--locked", "check", "bans", "licenses", "sources"];
    process::run(Command::new(clients::provide_rust_tool("cargo-deny", "0.19")?).args(arguments).current_dir(workspace::root()))
}
