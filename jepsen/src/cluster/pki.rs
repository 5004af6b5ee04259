//! The certificates of a cluster of masters.

use std::{net::SocketAddr, path::PathBuf, time::Duration};

use anyhow::Result;
use kube::{
    client::ClientBuilder,
    config::{KubeConfigOptions, Kubeconfig},
};
use tower::timeout::TimeoutLayer;
use trireme_localcluster::{harness::TestAuthority, layout::Layout};

use super::{command_line::CLUSTER_ID, member::Member};

/// Longer than that of the store, so that clients get its answer about an unknown outcome.
const KUBERNETES_TIMEOUT: Duration = Duration::from_secs(7);
/// How long a response may take to begin. The timeouts of the connection do not end a request on a connection that other requests use, and an
/// HTTP/2 client can lose a request when its connection breaks (<https://github.com/seanmonstar/reqwest/issues/1323>).
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The authority of a cluster, and the administrator's kubeconfig.
pub struct Pki {
    pub authority: TestAuthority,
    kubeconfig: PathBuf,
}

impl Pki {
    /// Issues the certificates of `members` and of the administrator.
    pub fn new<'a>(
        binary: PathBuf,
        layout: &Layout,
        members: impl IntoIterator<Item = &'a Member>,
        api: SocketAddr,
    ) -> Result<Self> {
        let pki = Self { authority: TestAuthority::new(binary, layout.pki()), kubeconfig: layout.kubeconfig() };
        for member in members {
            pki.authority.issue_master(&member.name, CLUSTER_ID, member.addresses.peer.ip())?;
        }
        pki.authority.issue_admin(api, &pki.kubeconfig)?;
        Ok(pki)
    }

    /// The administrator's client of one master.
    pub async fn kubernetes(&self, api: SocketAddr) -> Result<kube::Client> {
        let kubeconfig = Kubeconfig::read_from(&self.kubeconfig)?;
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
