//! The certificates of a cluster of masters.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use kube::{
    client::ClientBuilder,
    config::{KubeConfigOptions, Kubeconfig},
};
use tower::timeout::TimeoutLayer;
use trireme_localcluster::{harness::TestCa, layout::Layout};

use super::{command_line::CLUSTER_ID, member::Member};
use crate::simulated::SimulatedPki;

/// Longer than the store's timeout, so that clients get the store's response about an unknown outcome.
const KUBERNETES_TIMEOUT: Duration = Duration::from_secs(7);
/// How long a response may take to begin. The timeouts of the connection do not end a request on a connection that other requests
/// use, and an HTTP/2 client can lose a request when its connection breaks
/// (<https://github.com/seanmonstar/reqwest/issues/1323>).
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The CA of a cluster, and the administrator's credentials.
pub enum Pki {
    /// The binary under test issues the certificates.
    Real {
        ca: TestCa,
        kubeconfig: PathBuf,
    },
    Simulated(Box<SimulatedPki>),
}

impl Pki {
    /// Issues the certificates of `members` and of the administrator.
    pub fn new(binary: PathBuf, layout: &Layout, members: &[Member]) -> Result<Self> {
        if members[0].simulated_machine().is_some() {
            let pki = SimulatedPki::new(layout.pki())?;
            for member in members {
                pki.issue_master(&member.name, CLUSTER_ID, member.addresses.peer.ip())?;
            }
            return Ok(Self::Simulated(Box::new(pki)));
        }
        let ca = TestCa::new(binary, layout.pki());
        for member in members {
            ca.issue_master(&member.name, CLUSTER_ID, member.addresses.peer.ip())?;
        }
        ca.issue_admin(members[0].addresses.api, &layout.kubeconfig())?;
        Ok(Self::Real { ca, kubeconfig: layout.kubeconfig() })
    }

    /// The directory with the certificates of the CA and the administrator.
    pub fn dir(&self) -> &Path {
        match self {
            Self::Real { ca, .. } => ca.dir(),
            Self::Simulated(pki) => pki.dir(),
        }
    }

    /// Issues the certificate of a node, and returns its directory.
    pub fn issue_node(&self, name: &str, address: IpAddr) -> Result<PathBuf> {
        match self {
            Self::Real { ca, .. } => ca.issue_node(name, address),
            Self::Simulated(pki) => pki.issue_node(name, address),
        }
    }

    /// The administrator's client of one master.
    pub async fn kubernetes(&self, api: SocketAddr) -> Result<kube::Client> {
        let kubeconfig = match self {
            Self::Real { kubeconfig, .. } => kubeconfig,
            Self::Simulated(pki) => return pki.kubernetes(api, RESPONSE_TIMEOUT),
        };
        let kubeconfig = Kubeconfig::read_from(kubeconfig)?;
        let mut config = kube::Config::from_custom_kubeconfig(kubeconfig, &KubeConfigOptions::default()).await?;
        config.cluster_url = format!("https://{api}").parse()?;
        // kube would repeat any request after a 503 or a 504, which hides what the first one did.
        config.default_retry = false;
        config.connect_timeout = Some(KUBERNETES_TIMEOUT);
        config.read_timeout = Some(KUBERNETES_TIMEOUT);
        config.write_timeout = Some(KUBERNETES_TIMEOUT);
        Ok(ClientBuilder::try_from(config)?.with_layer(&TimeoutLayer::new(RESPONSE_TIMEOUT)).build())
    }
}
