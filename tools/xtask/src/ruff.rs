//! Lints the Python of the examples and the tests.

use std::process::Command;

use anyhow::Result;

use crate::{clients, process, workspace};

/// # Errors
/// When a file breaks a rule, or Ruff cannot be installed.
pub fn run() -> Result<()> {
    let arguments = ["check", "--no-cache", "--isolated", "--select", "E4,E7,E9,F,B"];
    process::run(Command::new(clients::provide_rust_tool("ruff", "0.16")?).args(arguments).current_dir(workspace::root()))
}
