//! Three masters without nodes.

use std::{
    path::{Path, PathBuf},
    process::Stdio,
};

use anyhow::{Context, Result};

use super::health::wait_until_healthy;
use crate::measured_cluster::MeasuredCluster;

/// The running masters. Dropping it stops them and deletes their data.
pub struct Masters {
    cluster: MeasuredCluster,
}

impl Masters {
    pub fn start(binary: PathBuf, dir: PathBuf, port_base: u16) -> Result<Self> {
        Ok(Self { cluster: MeasuredCluster::start(binary, dir, port_base, 0, "none")? })
    }

    /// The directory with the certificates of the CA and the administrator.
    pub fn pki(&self) -> PathBuf {
        self.cluster.local.layout().pki()
    }

    pub fn dir(&self) -> &Path {
        self.cluster.local.layout().root()
    }

    /// The URLs of the etcd API.
    pub fn urls(&self) -> Result<Vec<String>> {
        let text = self.cluster.local.run(&["status", "--etcdctl-env"])?;
        let line = text.lines().find_map(|line| line.strip_prefix("export ETCDCTL_ENDPOINTS="));
        Ok(line.context("`trireme status` names no endpoints")?.split(',').map(str::to_owned).collect())
    }

    pub fn pids(&self) -> Result<Vec<i64>> {
        Ok(self.cluster.local.processes()?.into_iter().filter_map(|process| process.pid).map(i64::from).collect())
    }

    /// Kills every master, one after the other.
    pub fn kill(&self) -> Result<()> {
        let masters = self.cluster.local.processes()?;
        for master in &masters {
            self.cluster.local.run(&["kill", &master.name])?;
        }
        Ok(())
    }

    /// Starts all masters with the data that they have, and waits until all serve.
    pub fn restart(&self) -> Result<()> {
        let masters = self.cluster.local.processes()?;
        let mut starting = Vec::new();
        for master in &masters {
            starting.push(self.cluster.local.command(&["start", &master.name]).stdout(Stdio::null()).spawn()?);
        }
        for mut command in starting {
            command.wait()?;
        }
        wait_until_healthy(&self.urls()?, &self.pki())
    }
}
