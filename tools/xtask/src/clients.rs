//! Clients of the Kubernetes API that tests run, and of which apt has no current version. They are installed into the cache.

use std::{
    path::{Path, PathBuf},
    process::Command,
};

use anyhow::{Context, Result};

use crate::{process, workspace};

const PYTHON_PACKAGES: &str = include_str!("../python-packages.txt");
/// The extra `server` would bring what all of AWS needs.
const MOTO_PACKAGES: &str = "moto[ec2,s3]==5.* flask flask-cors";
const HELM_PACKAGE: &str = "kubernetes-helm=4.2.0";
/// The version that Kubernetes 1.36 is built with.
const GO_PACKAGE: &str = "go-nocgo=1.26";

/// Makes a virtual environment with the packages `kubernetes`, `kopf` and `grpcio`, and a generator of clients.
pub fn install_python_packages() -> Result<()> {
    let installed = workspace::install_once(&workspace::cache()?.join("python"), PYTHON_PACKAGES, |dir| {
        process::run(Command::new("python3").args(["-m", "venv"]).arg(dir))?;
        process::run(&mut pip_install(dir))
    });
    installed.context("cannot install the Python packages for tests; they need Python 3.11 or later")
}

/// Puts the same packages into `dir`, for a Python of another version than this machine's.
pub fn install_python_packages_for(version: &str, dir: &Path) -> Result<()> {
    install_python_packages()?;
    workspace::install_once(dir, &format!("{version} {PYTHON_PACKAGES}"), |dir| {
        let mut pip = pip_install(&workspace::cache()?.join("python"));
        process::run(pip.args(["--only-binary", ":all:", "--python-version", version, "--target"]).arg(dir))
    })
}

fn pip_install(environment: &Path) -> Command {
    let mut pip = Command::new(environment.join("bin/python"));
    pip.args(["-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-deps"]);
    pip.args(PYTHON_PACKAGES.lines().filter(|line| !line.starts_with('#')));
    pip
}

/// Makes a virtual environment with moto's server and boto3.
pub fn install_moto() -> Result<()> {
    workspace::install_once(&workspace::cache()?.join("moto"), MOTO_PACKAGES, |dir| {
        process::run(Command::new("python3").args(["-m", "venv"]).arg(dir))?;
        let pip = ["-m", "pip", "install", "--quiet", "--disable-pip-version-check"];
        process::run(Command::new(dir.join("bin/python")).args(pip).args(MOTO_PACKAGES.split(' ')))
    })
}

/// Installs Helm from conda-forge. Without micromamba, the tests use the `helm` in `PATH`.
pub fn install_helm() -> Result<()> {
    let dir = workspace::cache()?.join("helm");
    let Some(micromamba) = process::find_program("micromamba") else {
        if !dir.exists() && process::find_program("helm").is_none() {
            eprintln!("The test of Helm will fail: install helm, or micromamba, which then installs it.");
        }
        return Ok(());
    };
    install_from_conda(&micromamba, &dir, HELM_PACKAGE)
}

/// Installs Go from conda-forge. Without micromamba, the tests use the `go` in `PATH`.
pub fn install_go() -> Result<()> {
    match process::find_program("micromamba") {
        Some(micromamba) => install_from_conda(&micromamba, &workspace::cache()?.join("go"), GO_PACKAGE),
        None => process::find_program("go").map(drop).context("some tests compare with Go; install go, or micromamba"),
    }
}

pub fn install_traefik() -> Result<()> {
    let micromamba = process::find_program("micromamba").context("Traefik comes from conda-forge; install micromamba")?;
    install_from_conda(&micromamba, &workspace::cache()?.join("traefik"), "traefik=3")
}

pub fn install_oauth2_proxy() -> Result<()> {
    let micromamba = process::find_program("micromamba").context("oauth2-proxy comes from conda-forge; install micromamba")?;
    install_from_conda(&micromamba, &workspace::cache()?.join("oauth2-proxy"), "oauth2-proxy=7")
}

/// kube-apiserver and kube-controller-manager.
pub fn install_kubernetes() -> Result<()> {
    let micromamba = process::find_program("micromamba").context("Kubernetes comes from conda-forge; install micromamba")?;
    install_from_conda(&micromamba, &workspace::cache()?.join("kubernetes"), "kubernetes-server")
}

/// The installed program, or else conda-forge's build of it, because compiling it takes minutes.
pub fn provide_rust_tool(name: &str, version: &str) -> Result<PathBuf> {
    if let Some(installed) = process::find_program(name) {
        return Ok(installed);
    }
    let micromamba = process::find_program("micromamba")
        .with_context(|| format!("{name} is missing; run `cargo install --locked {name}`, or install micromamba"))?;
    let directory = workspace::cache()?.join(name);
    install_from_conda(&micromamba, &directory, &format!("{name}={version}"))?;
    Ok(directory.join("bin").join(name))
}

pub fn install_from_conda(micromamba: &Path, dir: &Path, package: &str) -> Result<()> {
    workspace::install_once(dir, package, |dir| {
        let create = ["create", "--quiet", "--yes", "--channel", "conda-forge", package, "--prefix"];
        process::run(Command::new(micromamba).args(create).arg(dir))
    })
}
