//! Builds the manual as a searchable site.

use std::process::Command;

use anyhow::Result;

use crate::{clients, process, workspace};

/// # Errors
/// When mdBook cannot be installed, or a page of `docs/SUMMARY.md` is missing.
pub fn run() -> Result<()> {
    let mdbook = clients::provide_rust_tool("mdbook", "0.5")?;
    process::run(Command::new(mdbook).args(["build", "docs"]).current_dir(workspace::root()))?;
    println!("Open bin/docs/index.html in a browser.");
    Ok(())
}
