//! Clients of the Kubernetes API that tests run, and of which apt has no current version. They are installed into the cache.

use std::{fs, path::Path, process::Command};

use anyhow::{Context, Result};

use crate::{process, workspace};

const PYTHON_PACKAGES: &str = include_str!("../python-packages.txt");
const HELM_PACKAGE: &str = "kubernetes-helm=4.2.0";

/// Makes a virtual environment with the `kubernetes` package and a generator of clients.
pub fn install_python_packages() -> Result<()> {
    let installed = install_once(&workspace::cache()?.join("python"), PYTHON_PACKAGES, |folder| {
        process::run(Command::new("python3").args(["-m", "venv"]).arg(folder))?;
        let pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"];
        let packages = PYTHON_PACKAGES.lines().filter(|line| !line.starts_with('#'));
        process::run(Command::new(folder.join("bin/python")).args(pip).args(packages))
    });
    installed.context("cannot install the Python packages for tests; they need Python 3.11 or later")
}

/// Installs Helm from conda-forge. Without micromamba, the tests use the `helm` in `PATH`.
pub fn install_helm() -> Result<()> {
    let folder = workspace::cache()?.join("helm");
    let Some(micromamba) = process::find_program("micromamba") else {
        if !folder.exists() && process::find_program("helm").is_none() {
            eprintln!("The test of Helm will fail: install helm, or micromamba, which then installs it.");
        }
        return Ok(());
    };
    install_once(&folder, HELM_PACKAGE, |folder| {
        let create = ["create", "--quiet", "--yes", "--channel", "conda-forge", HELM_PACKAGE, "--prefix"];
        process::run(Command::new(micromamba).args(create).arg(folder))
    })
}

/// Replaces `folder`, unless an installation of the same `versions` has finished there.
fn install_once(folder: &Path, versions: &str, install: impl FnOnce(&Path) -> Result<()>) -> Result<()> {
    let record = folder.join("installed-versions");
    if fs::read_to_string(&record).is_ok_and(|installed| installed == versions) {
        return Ok(());
    }
    eprintln!("Installing clients for tests into {}", folder.display());
    if folder.exists() {
        fs::remove_dir_all(folder).with_context(|| format!("cannot delete {}", folder.display()))?;
    }
    install(folder)?;
    fs::write(&record, versions).with_context(|| format!("cannot write {}", record.display()))
}
