//! The certificates of a simulated cluster, and the administrator's clients.

use std::{
    net::{IpAddr, SocketAddr},
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::Result;
use tower::timeout::Timeout;
use trireme_localcluster::pki::API_SERVICE_ADDRESS;
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::{
    certificates::{Authority, CertificateIssuer, Lifetime, admin_paths},
    tls::LiveCertificate,
};

/// Issues certificates as `trireme pki` does, but in this process, so that their keys follow the seed.
pub struct SimulatedPki {
    authority: Authority,
    folder: PathBuf,
}

impl SimulatedPki {
    /// Creates the CA and the administrator's certificate in `folder`.
    ///
    /// # Errors
    /// When the files cannot be written. The same holds for the other functions.
    pub fn new(folder: PathBuf) -> Result<Self> {
        let pki = Self { authority: Authority::open(&folder, SystemClock.now())?, folder };
        pki.issuer().admin(&pki.folder)?;
        Ok(pki)
    }

    pub fn folder(&self) -> &Path {
        &self.folder
    }

    fn issuer(&self) -> CertificateIssuer<'_> {
        CertificateIssuer { authority: &self.authority, lifetime: Lifetime::default(), now: SystemClock.now() }
    }

    /// Returns the directory of the certificates.
    pub fn issue_master(&self, name: &str, cluster_id: &str, address: IpAddr) -> Result<PathBuf> {
        let folder = self.folder.join(name);
        self.issuer().master(&folder, name, cluster_id, &[address, API_SERVICE_ADDRESS], &[])?;
        Ok(folder)
    }

    /// Returns the directory of the certificate.
    pub fn issue_node(&self, name: &str, address: IpAddr) -> Result<PathBuf> {
        let folder = self.folder.join(name);
        self.issuer().node(&folder, name, &[address])?;
        Ok(folder)
    }

    /// The administrator's client of one master. A response must begin within `timeout`.
    pub fn kubernetes(&self, api: SocketAddr, timeout: Duration) -> Result<kube::Client> {
        let tls = LiveCertificate::load(&admin_paths(&self.folder))?.client()?;
        let client = trireme_controlloop::client::connect(vec![api.to_string()], tls)?;
        let send = tower::service_fn(move |request| {
            let client = client.clone();
            async move { client.send(request).await }
        });
        Ok(kube::Client::new(Timeout::new(send, timeout), "default"))
    }
}
