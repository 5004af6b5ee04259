//! A stock kubelet with containerd and runc, which tests compare our node agent with, and the add-ons of a kubeadm cluster.

use std::process::Command;

use anyhow::{Context, Result};

use crate::{packages, process, workspace};

const INSTALL_SCRIPT: &str = include_str!("../kubelet/install.sh");

/// Installs them into the cache, unless they are there.
///
/// # Errors
/// When micromamba or apt is missing, or a download fails.
pub fn run() -> Result<()> {
    workspace::install_once(&workspace::cache()?.join("kubelet"), INSTALL_SCRIPT, |dir| {
        process::find_program("micromamba").context("the kubelet comes from conda-forge; install micromamba")?;
        packages::provide_file("/usr/share/keyrings/debian-archive-keyring.gpg", "debian-archive-keyring")?;
        std::fs::create_dir_all(dir)?;
        process::run(Command::new("bash").args(["-eu", "-o", "pipefail", "-c", INSTALL_SCRIPT]).current_dir(dir))
    })
}
