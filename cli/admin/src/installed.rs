//! The cluster of a machine that `trireme init` or `trireme join` has set up: where its files are, and its masters.

use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use trireme_localcluster::{args::DataDirArgs, layout::Layout};
use trireme_primitives::member::InitialMember;
use trireme_transport::certificates::{self, TlsPaths, write_private};

use crate::etcd_client::{Endpoint, EtcdClient};

pub const DIR: &str = "/etc/trireme";
pub const PKI: &str = "/etc/trireme/pki";
pub const KUBECONFIG: &str = "/etc/trireme/admin.kubeconfig";
/// Says what this machine is. It exists from the first step of `init` or `join` to the last one of `reset`.
pub const DESCRIPTION: &str = "/etc/trireme/machine.yaml";
/// A line `name=ip:port` for each member of the group. The master keeps it current, so that commands work without it.
pub const MASTERS: &str = "/etc/trireme/masters";

pub const API_PORT: u16 = 6443;
pub const ETCD_PORT: u16 = 2379;
pub const PEER_PORT: u16 = 2380;
pub const NODE_PORT: u16 = 10250;

#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Master {
    pub name: String,
    pub address: IpAddr,
}

impl Master {
    /// `None` if other masters reach it by a DNS name.
    pub fn with_peer_address(name: &str, peer_address: &str) -> Option<Self> {
        Some(Self { name: name.to_owned(), address: peer_address.parse::<SocketAddr>().ok()?.ip() })
    }

    pub fn api(&self) -> SocketAddr {
        SocketAddr::new(self.address, API_PORT)
    }

    pub fn endpoint(&self) -> Endpoint {
        Endpoint { name: self.name.clone(), address: SocketAddr::new(self.address, ETCD_PORT).to_string() }
    }

    pub fn member(&self) -> InitialMember {
        InitialMember { name: self.name.clone(), peer_address: SocketAddr::new(self.address, PEER_PORT).to_string() }
    }
}

/// Whether a command is about this machine's cluster: it names no directory, and the default one has no local cluster.
pub fn is_meant(dir: &DataDirArgs) -> bool {
    dir.data_dir.is_none() && Path::new(DESCRIPTION).exists() && !has_local_cluster()
}

pub fn check_root() -> Result<()> {
    ensure!(nix::unistd::geteuid().is_root(), "this command needs root; run it with sudo");
    Ok(())
}

/// The administrator's certificate, which only masters have.
pub fn admin_paths() -> Result<TlsPaths> {
    check_root()?;
    let paths = certificates::admin_paths(Path::new(PKI));
    ensure!(paths.certificate.exists(), "this machine has no master; run the command on a master");
    Ok(paths)
}

/// This machine's own master comes first.
pub fn masters() -> Result<Vec<Master>> {
    let text = trireme_text::read_file(Path::new(MASTERS)).with_context(|| format!("cannot read {MASTERS}"))?;
    let mut masters = Vec::new();
    for line in text.split_whitespace() {
        let master = line.split_once('=').and_then(|(name, peer)| Master::with_peer_address(name, peer));
        masters.push(master.with_context(|| format!("{MASTERS}: `{line}` is not name=ip:port"))?);
    }
    Ok(masters)
}

pub fn save_masters(masters: &[Master]) -> Result<()> {
    let lines: String = masters.iter().map(|master| format!("{}\n", master.member())).collect();
    write_private(Path::new(MASTERS), lines.as_bytes())
}

pub fn etcd_client() -> Result<EtcdClient> {
    let admin = admin_paths()?;
    EtcdClient::new(masters()?.iter().map(Master::endpoint).collect(), &admin)
}

fn has_local_cluster() -> bool {
    Layout::find(None).is_ok_and(|layout| layout.spec().exists())
}
