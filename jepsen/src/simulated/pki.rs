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
    certificates::{CertificateAuthority, CertificateIssuer, Lifetime, admin_paths},
    tls::LiveCertificate,
};

/// Issues certificates as `trireme pki` does, but in this process, so that their keys follow the seed.
pub struct SimulatedPki {
    ca: CertificateAuthority,
    dir: PathBuf,
}

impl SimulatedPki {
    /// Creates the CA and the administrator's certificate in `dir`.
    ///
    /// # Errors
    /// When the files cannot be written. The same holds for the other functions.
    pub fn new(dir: PathBuf) -> Result<Self> {
        let pki = Self { ca: CertificateAuthority::open(&dir, SystemClock.now())?, dir };
        pki.issuer().admin(&pki.dir)?;
        Ok(pki)
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    fn issuer(&self) -> CertificateIssuer<'_> {
        CertificateIssuer { ca: &self.ca, lifetime: Lifetime::default(), now: SystemClock.now() }
    }

    /// Returns the directory of the certificates.
    pub fn issue_master(&self, name: &str, cluster_id: &str, address: IpAddr) -> Result<PathBuf> {
        let dir = self.dir.join(name);
        self.issuer().master(&dir, name, cluster_id, &[address, API_SERVICE_ADDRESS], &[])?;
        Ok(dir)
    }

    /// Returns the directory of the certificate.
    pub fn issue_node(&self, name: &str, address: IpAddr) -> Result<PathBuf> {
        let dir = self.dir.join(name);
        self.issuer().node(&dir, name, &[address])?;
        Ok(dir)
    }

    /// The administrator's client of one master. A response must begin within `timeout`.
    pub fn kubernetes(&self, api: SocketAddr, timeout: Duration) -> Result<kube::Client> {
        let tls = LiveCertificate::load(&admin_paths(&self.dir))?.client()?;
        let client = trireme_controlloop::client::connect(vec![api.to_string()], tls)?;
        let send = tower::service_fn(move |request| {
            let client = client.clone();
            async move { client.send(request).await }
        });
        Ok(kube::Client::new(Timeout::new(send, timeout), "default"))
    }
}
