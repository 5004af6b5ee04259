//! Builds a small container image from this machine's busybox, to try a cluster without a registry.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use clap::Args;
use serde_json::json;

use crate::{image_archive, process, workspace};

#[derive(Debug, Args)]
pub struct DemoImageArgs {
    /// Where to write the archive [default: `bin/demo.tar` in the workspace].
    pub file: Option<PathBuf>,
}

/// Writes the image `demo:1` as an archive in the format of `docker save`.
///
/// # Errors
/// When there is no busybox, or a file cannot be written.
pub fn run(args: &DemoImageArgs) -> Result<()> {
    let file = args.file.clone().unwrap_or_else(|| workspace::root().join("bin/demo.tar"));
    let file = std::path::absolute(file)?;
    image_archive::write(&file, "demo:1", &json!({"Env": ["PATH=/bin"], "Cmd": ["/bin/sh"]}), fill)?;
    println!("{} contains the image demo:1", file.display());
    Ok(())
}

/// Creates the root file system: busybox, a link for each of its commands, and the usual directories.
fn fill(root: &Path) -> Result<()> {
    let busybox = process::find_program("busybox").context("there is no busybox; install the package busybox-static")?;
    for dir in ["bin", "etc", "proc", "sys", "dev", "tmp"] {
        fs::create_dir_all(root.join(dir)).with_context(|| format!("cannot create {}", root.join(dir).display()))?;
    }
    fs::copy(&busybox, root.join("bin/busybox"))?;
    let commands = process::output(Command::new(&busybox).arg("--list"))?;
    for command in commands.lines().filter(|command| *command != "busybox") {
        symlink("busybox", root.join("bin").join(command))?;
    }
    fs::write(root.join("etc/passwd"), "root:x:0:0:root:/:/bin/sh\n")?;
    fs::write(root.join("etc/index.html"), "Hello from Trireme.\n")?;
    Ok(())
}
