//! The workspace's directory, its metadata, and the cache directory.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::process;

/// The root of the workspace that contains the current directory. A path from compile time would be wrong after the checkout has
/// moved.
pub fn root() -> PathBuf {
    let current = std::env::current_dir().unwrap_or_default();
    current.ancestors().find(|directory| directory.join("tools/xtask/Cargo.toml").is_file()).unwrap_or(&current).to_owned()
}

/// A command of the cargo that runs this program, in the workspace's root.
pub fn cargo() -> Command {
    let mut command = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    command.current_dir(root());
    command
}

/// The output of `cargo metadata` with these arguments.
///
/// # Errors
/// When cargo fails.
pub fn metadata(arguments: &[&str]) -> Result<Value> {
    let text = process::output(cargo().args(["metadata", "--format-version=1", "--locked"]).args(arguments))?;
    serde_json::from_str(&text).context("cargo metadata did not print JSON")
}

/// The target triple of this machine, such as `x86_64-unknown-linux-gnu`.
///
/// # Errors
/// When rustc fails or prints no host.
pub fn host_triple() -> Result<String> {
    rustc_fact("host")
}

/// A command of the compiler that cargo uses.
pub fn rustc() -> Command {
    Command::new(std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()))
}

/// The value of a line of `rustc -vV`.
///
/// # Errors
/// When rustc fails or prints no such line.
pub fn rustc_fact(name: &str) -> Result<String> {
    let text = process::output(rustc().arg("-vV"))?;
    let value = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value.map(str::to_owned).with_context(|| format!("`rustc -vV` names no {name}"))
}

/// The directory for files that are expensive to build and that all clones share: `$XDG_CACHE_HOME/trireme`, by default
/// `~/.cache/trireme`. It may not exist yet.
///
/// # Errors
/// When no home directory is known.
pub fn cache() -> Result<PathBuf> {
    let named = std::env::var_os("XDG_CACHE_HOME").map(PathBuf::from).filter(|path| path.is_absolute());
    let base = match named {
        Some(path) => path,
        None => std::env::home_dir().context("no home directory is known; set XDG_CACHE_HOME")?.join(".cache"),
    };
    Ok(base.join("trireme"))
}

/// Replaces a directory of the cache, unless an installation of the same `versions` has finished there.
pub fn install_once(dir: &Path, versions: &str, install: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let record = dir.join("installed-versions");
    if fs::read_to_string(&record).is_ok_and(|installed| installed == versions) {
        return Ok(());
    }
    eprintln!("Installing into {}", dir.display());
    if dir.exists() {
        fs::remove_dir_all(dir).with_context(|| format!("cannot delete {}", dir.display()))?;
    }
    install(dir)?;
    fs::write(&record, versions).with_context(|| format!("cannot write {}", record.display()))
}
