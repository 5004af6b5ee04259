//! The local cluster that is measured.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use anyhow::{Result, ensure};
use kube::{
    Client, Config,
    config::{KubeConfigOptions, Kubeconfig},
};
use trireme_containers::image::build::busybox_image;
use trireme_localcluster::harness::{self, LocalCluster, MasterStatus, output};
use trireme_output::remark;
use trireme_transport::tls::install_provider;

use crate::stopwatch::now;

/// The image of the pods that are measured.
pub const IMAGE: &str = "localhost/busybox:bench";
/// How long the masters may take to recover after one was started.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// The binary to measure: `named`, or the default one.
pub fn binary(named: Option<&PathBuf>) -> Result<PathBuf> {
    let Some(named) = named else {
        let own = std::env::current_exe()?;
        let is_trireme = !own.ends_with("trireme-bench");
        return if is_trireme && std::env::var_os("TRIREME_BIN").is_none() { Ok(own) } else { harness::binary() };
    };
    ensure!(named.is_file(), "{} does not exist", named.display());
    Ok(std::path::absolute(named)?)
}

/// A cluster for one measurement. Dropping it stops it and deletes its directory.
pub struct MeasuredCluster {
    pub local: LocalCluster,
}

impl MeasuredCluster {
    /// Starts three masters, and nodes with simulated pods. `network` is the value of `--netns`.
    ///
    /// # Errors
    /// As [`MeasuredCluster::start_with`].
    pub fn start(binary: PathBuf, dir: PathBuf, port_base: u16, nodes: u32, network: &str) -> Result<Self> {
        let port = port_base.to_string();
        let nodes = nodes.to_string();
        let flags = ["--masters", "3", "--nodes", &nodes, "--runtime", "hollow", "--netns", network, "--port-base", &port];
        Self::start_with(binary, dir, &flags)
    }

    /// Starts three masters, and three nodes that run real containers and have [`IMAGE`]. Needs root.
    pub fn start_with_containers(binary: PathBuf, port_base: u16, more_flags: &[&str]) -> Result<Self> {
        let dir = std::env::temp_dir().join(format!("trireme-bench-{}", std::process::id()));
        let archive = dir.join("busybox.tar");
        let port = port_base.to_string();
        let flags = ["--masters", "3", "--nodes", "3", "--runtime", "embedded", "--netns", "nodes", "--port-base", &port];
        let cluster = Self::start_with(binary, dir, &[&flags, more_flags].concat())?;
        busybox_image(Path::new("/bin/busybox"))?.write_docker_archive(&archive, IMAGE)?;
        cluster.local.run(&["image", "load", &archive.to_string_lossy(), "--name", IMAGE])?;
        Ok(cluster)
    }

    /// Starts a new cluster in a directory with flags for `trireme up`, and returns when it is ready.
    ///
    /// # Errors
    /// When it does not become ready. Nothing is left behind then.
    pub fn start_with(binary: PathBuf, dir: PathBuf, flags: &[&str]) -> Result<Self> {
        Self::start_with_variables(binary, dir, flags, &[])
    }

    /// The same with more environment variables for `trireme up`.
    pub fn start_with_variables(binary: PathBuf, dir: PathBuf, flags: &[&str], variables: &[(&str, &str)]) -> Result<Self> {
        let cluster = Self { local: LocalCluster::new(binary, dir) };
        // The progress goes to our standard error.
        output(cluster.local.command(&["up", "--detach"]).args(flags).envs(variables.iter().copied()).stderr(Stdio::inherit()))?;
        Ok(cluster)
    }

    /// A client with the administrator's permissions.
    pub async fn client(&self) -> Result<Client> {
        self.client_of("trireme").await
    }

    /// The same for one master, or with `trireme` for the balancer.
    pub async fn client_of(&self, context: &str) -> Result<Client> {
        install_provider();
        let options = KubeConfigOptions { context: Some(context.to_owned()), ..KubeConfigOptions::default() };
        let kubeconfig = Kubeconfig::read_from(self.local.layout().kubeconfig())?;
        trireme_controlloop::client::kubeconfig::connect(&Config::from_custom_kubeconfig(kubeconfig, &options).await?)
    }

    /// Waits until every master responds and one of them leads.
    pub fn wait_until_healthy(&self) -> Result<Vec<MasterStatus>> {
        let started = now();
        loop {
            let masters = self.local.masters()?;
            if is_healthy(&masters) {
                return Ok(masters);
            }
            ensure!(started.elapsed() < RECOVERY_TIMEOUT, "the masters did not recover in {RECOVERY_TIMEOUT:?}: {masters:?}");
            std::thread::sleep(POLL);
        }
    }
}

impl Drop for MeasuredCluster {
    fn drop(&mut self) {
        // A start that was refused has created no cluster.
        if self.local.layout().spec().exists()
            && let Err(error) = self.local.run(&["down", "--purge"])
        {
            remark!("failed to delete the cluster in {}: {error:#}", self.local.layout().root().display());
        }
    }
}

/// Every master runs and responds, and exactly one leads.
fn is_healthy(masters: &[MasterStatus]) -> bool {
    let all_respond = masters.iter().all(|master| master.process.pid.is_some() && master.role.is_some());
    all_respond && masters.iter().filter(|master| master.is_leader()).count() == 1
}

#[cfg(test)]
mod tests {
    use trireme_localcluster::harness::ProcessStatus;

    use super::*;

    fn masters(roles: [Option<&str>; 3]) -> Vec<MasterStatus> {
        let master = |role: Option<&str>| MasterStatus {
            process: ProcessStatus { name: "master".into(), pid: Some(10) },
            api: ([127, 0, 0, 1], 1).into(),
            role: role.map(str::to_owned),
            term: None,
        };
        roles.map(master).into()
    }

    #[test]
    fn a_cluster_is_healthy_when_all_masters_respond_and_one_leads() {
        assert!(is_healthy(&masters([Some("follower"), Some("leader"), Some("follower")])));
        assert!(!is_healthy(&masters([None, Some("leader"), Some("follower")])));
        assert!(!is_healthy(&masters([Some("follower"); 3])));
        assert!(!is_healthy(&masters([Some("leader"), Some("leader"), Some("follower")])));
        let mut one_stopped = masters([Some("follower"), Some("leader"), Some("follower")]);
        one_stopped[0].process.pid = None;
        assert!(!is_healthy(&one_stopped));
    }
}
