//! Lints the Go programs that tests use as peers.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::{clients, process, workspace};

const MODULES: [&str; 1] = ["lib/x509/tests/with_go/peer"];

/// # Errors
/// When a file is not formatted or breaks a rule, or Go cannot be installed.
pub fn lint() -> Result<()> {
    clients::install_go()?;
    let installed = workspace::cache()?.join("go/bin");
    let program = |name: &str| Command::new(if installed.exists() { installed.join(name) } else { name.into() });
    for module in MODULES.map(|module| workspace::root().join(module)) {
        let unformatted = program("gofmt").args(["-l", "."]).current_dir(&module).output()?.stdout;
        ensure!(unformatted.is_empty(), "run `gofmt -w {}`", module.display());
        process::run(program("go").arg("vet").env("CGO_ENABLED", "0").current_dir(&module))?;
    }
    Ok(())
}
