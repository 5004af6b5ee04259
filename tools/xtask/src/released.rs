//! The binaries of the releases, which tests of upgrades start from.

use std::{fs, process::Command};

use anyhow::{Context, Result};

use crate::{process, workspace};

const COMMITS: [&str; 3] = ["0a5c4e4", "fa919cd", "6e02fdda"];

/// Builds each one from this clone's history into `released/COMMIT/trireme` of the cache, unless it is there.
///
/// # Errors
/// When the clone lacks a commit, or a build fails.
pub fn run() -> Result<()> {
    let released = workspace::cache()?.join("released");
    let target = released.join("target");
    for commit in COMMITS {
        workspace::install_once(&released.join(commit), commit, |folder| {
            let source = folder.join("source");
            fs::create_dir_all(&source)?;
            let mut export = Command::new("bash");
            export.args(["-eo", "pipefail", "-c", r#"git archive "$0" | tar --extract --touch --directory "$1""#, commit]);
            process::run(export.arg(&source).current_dir(workspace::root())).context("this needs a clone with all history")?;
            let mut build = workspace::cargo();
            build.args(["build", "--locked", "--bin", "trireme"]).current_dir(&source).env("CARGO_TARGET_DIR", &target);
            // Without optimization, a build takes half as long.
            build.envs([("CARGO_PROFILE_DEV_OPT_LEVEL", "0"), ("CARGO_PROFILE_DEV_DEBUG", "0"), ("CARGO_INCREMENTAL", "0")]);
            process::run(&mut build)?;
            fs::copy(target.join("debug/trireme"), folder.join("trireme"))?;
            Ok(fs::remove_dir_all(source)?)
        })?;
    }
    if target.exists() {
        fs::remove_dir_all(&target).with_context(|| format!("cannot delete {}", target.display()))?;
    }
    Ok(())
}
