//! Makes a .deb, an .rpm and a tarball of each binary that `cargo xtask portable` has built.

mod files;
mod licences;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};
use clap::Args;

use crate::{
    packages,
    portable::{Processor, Toolchain},
    process, workspace,
};

const VERSION: &str = env!("CARGO_PKG_VERSION");
const CONTROL: &str = include_str!("../../pack/control");

#[derive(Debug, Args)]
pub struct PackArgs {
    #[arg(value_enum)]
    pub processor: Processor,
    /// The binary for that processor.
    pub binary: PathBuf,
    /// The directory for the packages.
    pub dir: PathBuf,
}

/// Writes the three packages, and prints their paths.
///
/// # Errors
/// When the binary does not run, or a package cannot be made.
pub fn run(args: &PackArgs) -> Result<()> {
    let dir = std::path::absolute(&args.dir)?;
    let scratch = dir.join("unfinished");
    if scratch.exists() {
        fs::remove_dir_all(&scratch).with_context(|| format!("cannot delete {}", scratch.display()))?;
    }
    let root = scratch.join("root");
    files::gather(&Toolchain::provide()?, args.processor, &args.binary, &root.join("usr"))?;
    // In this order: the .deb changes the tree.
    for package in [tarball(args.processor, &root)?, rpm(args.processor, &root)?, deb(args.processor, &root)?] {
        let finished = dir.join(&package);
        fs::rename(scratch.join(&package), &finished).with_context(|| format!("cannot write {}", finished.display()))?;
        println!("{}: {} MB", finished.display(), fs::metadata(&finished)?.len() / 1_000_000);
    }
    fs::remove_dir_all(&scratch).with_context(|| format!("cannot delete {}", scratch.display()))
}

/// Has `bin` and `share`, to unpack into `/usr/local`. Like the other two, it is written beside `root`, and its name is returned.
fn tarball(processor: Processor, root: &Path) -> Result<String> {
    let name = format!("trireme-{VERSION}-linux-{}.tar.gz", processor.debian_name());
    // List only files, because tar would apply the owners and modes of directory entries to the machine's own directories.
    let listed = process::output(Command::new("find").args(["bin", "share", "-type", "f"]).current_dir(root.join("usr")))?;
    let mut tar = Command::new("tar");
    tar.args(["--create", "--gzip", "--owner=0", "--group=0", "--file"]).arg(root.with_file_name(&name));
    process::run(tar.args(listed.lines()).current_dir(root.join("usr")))?;
    Ok(name)
}

fn rpm(processor: Processor, root: &Path) -> Result<String> {
    let name = format!("trireme-{VERSION}-1.{}.rpm", processor.name());
    let macros = [
        format!("trireme_version {VERSION}"),
        format!("trireme_files {}", root.display()),
        format!("_topdir {}", root.with_file_name("rpmbuild").display()),
        format!("_rpmdir {}", root.with_file_name("").display()),
        format!("_rpmfilename {name}"),
        "_buildhost localhost".to_owned(),
    ];
    let mut rpmbuild = Command::new(packages::provide_program("rpmbuild", "rpm")?);
    rpmbuild.args(["--quiet", "-bb", "--target", &format!("{}-linux", processor.name())]);
    rpmbuild.args(macros.iter().flat_map(|definition| ["--define", definition]));
    process::output(rpmbuild.arg(workspace::root().join("tools/xtask/pack/trireme.spec")))?;
    Ok(name)
}

fn deb(processor: Processor, root: &Path) -> Result<String> {
    let name = format!("trireme_{VERSION}_{}.deb", processor.debian_name());
    // Debian's zsh looks in another directory than everybody else's.
    fs::rename(root.join("usr/share/zsh/site-functions"), root.join("usr/share/zsh/vendor-completions"))?;
    let usage = process::output(Command::new("du").args(["--summarize", "--block-size=1K"]).arg(root))?;
    let control = CONTROL.replace("@VERSION@", VERSION).replace("@PROCESSOR@", processor.debian_name());
    files::write(&root.join("DEBIAN/control"), &control.replace("@KIB@", usage.split_whitespace().next().unwrap_or("0")))?;
    files::open_to_all(root)?;
    let mut dpkg = Command::new(packages::provide_program("dpkg-deb", "dpkg")?);
    process::output(dpkg.args(["--root-owner-group", "-Zxz", "--build"]).arg(root).arg(root.with_file_name(&name)))?;
    Ok(name)
}
