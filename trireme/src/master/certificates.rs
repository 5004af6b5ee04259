//! The certificates of a master.

use std::{net::IpAddr, path::Path, sync::Arc};

use anyhow::{Context, Result};
use rustls::{ClientConfig, ServerConfig};
use trireme_consensus::{Consensus, PeerTls};
use trireme_transport::{
    certificates::{Certificate, Credentials, NODE_CLIENT, TlsPaths, read_credentials},
    tls::{ClientCertificates, LiveCertificate, WatchedFiles},
};

/// The certificates of a master. New ones are put into use while it runs, see [`MasterCertificates::watched`].
pub struct MasterCertificates {
    /// The certificate of the cluster's CA, PEM.
    pub ca_pem: String,
    api_paths: TlsPaths,
    /// What clients of both APIs see.
    api: Arc<LiveCertificate>,
    node_client_paths: TlsPaths,
    /// What node agents see.
    node_client: Arc<LiveCertificate>,
    pub peer: PeerCertificate,
}

impl MasterCertificates {
    pub fn load(pki_dir: &Path) -> Result<Self> {
        let [api_paths, node_client_paths] = ["api", NODE_CLIENT].map(|name| TlsPaths::in_dir(pki_dir, name));
        let peer = PeerCertificate::load(pki_dir)?;
        let api = LiveCertificate::load(&api_paths)?;
        let node_client = LiveCertificate::load(&node_client_paths)?;
        Ok(Self { ca_pem: peer.ca_pem.clone(), api_paths, api, node_client_paths, node_client, peer })
    }

    /// A certificate from release 0.1.0, or for another range of Services, lacks the address of the `kubernetes` Service.
    pub fn warn_unless_valid_for_pods(&self, address: IpAddr) {
        let pem = trireme_text::read_file(&self.api_paths.certificate).unwrap_or_default();
        if Certificate::parse(&pem).is_ok_and(|certificate| !certificate.subject.addresses.contains(&address)) {
            tracing::warn!(%address, "pods cannot verify this master's certificate; run `trireme pki master` again with this --service-address");
        }
    }

    /// For the servers of both APIs.
    pub fn server_tls(&self, clients: ClientCertificates) -> Result<Arc<ServerConfig>> {
        self.api.server(clients).map(Arc::new)
    }

    /// For requests to node agents.
    pub fn node_client_tls(&self) -> Result<ClientConfig> {
        self.node_client.client()
    }

    /// The files of all certificates, and how new ones are put into use.
    pub fn watched(&self, consensus: Arc<Consensus>) -> Vec<WatchedFiles> {
        vec![self.api.watched(&self.api_paths), self.node_client.watched(&self.node_client_paths), self.peer.watched(consensus)]
    }
}

/// What the other members of the Raft group see.
pub struct PeerCertificate {
    ca_pem: String,
    paths: TlsPaths,
}

impl PeerCertificate {
    pub fn load(pki_dir: &Path) -> Result<Self> {
        let paths = TlsPaths::in_dir(pki_dir, "peer");
        let ca_pem = trireme_text::read_file(&paths.ca).with_context(|| format!("cannot read {}", paths.ca.display()))?;
        Ok(Self { ca_pem, paths })
    }

    pub fn tls(&self) -> Result<PeerTls> {
        Ok(peer_tls(&self.ca_pem, &read_credentials(&self.paths.certificate, &self.paths.key)?))
    }

    pub fn watched(&self, consensus: Arc<Consensus>) -> WatchedFiles {
        let ca_pem = self.ca_pem.clone();
        WatchedFiles::new(&self.paths, move |credentials: &Credentials| {
            Ok(consensus.replace_keys(&peer_tls(&ca_pem, credentials))?)
        })
    }
}

fn peer_tls(ca_pem: &str, credentials: &Credentials) -> PeerTls {
    PeerTls { ca_pem: ca_pem.to_owned(), credentials: credentials.clone() }
}
