//! Runs the scripts of `console/web/package.json`, with the Node.js and the packages that they need.

use std::{env, ffi::OsString, fs, process::Command};

use anyhow::{Context, Result};
use clap::Args;

use crate::{clients, process, workspace};

/// The version that `engines` in `package.json` requires. Debian 12 and Ubuntu 24.04 ship older versions.
const OLDEST_NODE: [u32; 2] = [20, 19];
const NODE_PACKAGE: &str = "nodejs=22";

#[derive(Debug, Args)]
pub struct ConsoleArgs {
    /// The scripts to run, such as `build` or `check`. Without one, only installs what they need.
    pub scripts: Vec<String>,
}

/// # Errors
/// When there is no recent Node.js and no way to install one, or when a script fails.
pub fn run(args: &ConsoleArgs) -> Result<()> {
    let path = path_with_node()?;
    let dir = workspace::root().join("console/web");
    let npm = |arguments: &[&str]| process::run(Command::new("npm").args(arguments).current_dir(&dir).env("PATH", &path));
    let lock = fs::read_to_string(dir.join("package-lock.json")).context("cannot read package-lock.json")?;
    workspace::install_once(&dir.join("node_modules"), &lock, |_| npm(&["ci", "--ignore-scripts", "--no-audit", "--no-fund"]))?;
    for script in &args.scripts {
        npm(&["run", "--silent", script])?;
    }
    Ok(())
}

/// The machine's own Node.js if it is recent, else one in the cache.
fn path_with_node() -> Result<OsString> {
    let path = env::var_os("PATH").unwrap_or_default();
    if process::output(Command::new("node").arg("--version")).is_ok_and(|version| is_recent(&version)) {
        return Ok(path);
    }
    let [major, minor] = OLDEST_NODE;
    let micromamba = process::find_program("micromamba")
        .with_context(|| format!("the console's checks need Node.js {major}.{minor} or later; install it, or micromamba"))?;
    let dir = workspace::cache()?.join("node");
    clients::install_from_conda(&micromamba, &dir, NODE_PACKAGE)?;
    Ok(env::join_paths([dir.join("bin")].into_iter().chain(env::split_paths(&path)))?)
}

fn is_recent(version: &str) -> bool {
    let numbers = version.trim().trim_start_matches('v').split('.').map_while(|number| number.parse::<u32>().ok());
    numbers.ge(OLDEST_NODE)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        assert_eq!(["v9.30.0", "v20.9.0", "v20.19.0\n", "v100.0.0", "none"].map(is_recent), [false, false, true, true, false]);
    }
}
