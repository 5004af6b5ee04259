//! The addresses of a store's etcd API, and the credentials of its clients.

use std::{io, path::Path, time::Duration};

use anyhow::{Context, Result};
use hyper_util::rt::TokioIo;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint, Identity, Uri};
use tower::service_fn;
use trireme_transport::tcp::TcpConnection;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// A connection is closed after this time without a response, because a partition drops packets silently.
const KEEP_ALIVE_PERIOD: Duration = Duration::from_secs(1);
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(2);

/// The members of one store, as its clients reach them.
#[derive(Clone, Debug)]
pub struct Access {
    /// URLs, `http://` or `https://`.
    pub endpoints: Vec<String>,
    tls: Option<ClientTlsConfig>,
}

/// PEM files: a client certificate with its key, and the CA that signed the servers' certificates.
#[derive(Clone, Copy, Debug)]
pub struct Files<'a> {
    pub ca: &'a Path,
    /// `None`: the client sends no certificate.
    pub identity: Option<(&'a Path, &'a Path)>,
}

fn read(path: &Path) -> Result<Vec<u8>> {
    std::fs::read(path).with_context(|| format!("cannot read {}", path.display()))
}

/// Unlike tonic's own connector, this one also works in the simulator.
async fn dial(url: Uri) -> io::Result<TokioIo<TcpConnection>> {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let default_port = if url.scheme_str() == Some("https") { 443 } else { 80 };
    TcpConnection::connect((host, url.port_u16().unwrap_or(default_port))).await.map(TokioIo::new)
}

impl Access {
    /// A store without TLS.
    pub fn plain(endpoints: Vec<String>) -> Self {
        Self { endpoints, tls: None }
    }

    /// A store with TLS. Its certificates must be valid for `localhost`, a name that every local member has.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn with_tls(endpoints: Vec<String>, files: Files<'_>) -> Result<Self> {
        // This fails if another part of the process has already installed it.
        let _ = rustls::crypto::ring::default_provider().install_default();
        let ca = Certificate::from_pem(read(files.ca)?);
        let mut tls = ClientTlsConfig::new().ca_certificate(ca).domain_name("localhost");
        if let Some((certificate, key)) = files.identity {
            tls = tls.identity(Identity::from_pem(read(certificate)?, read(key)?));
        }
        Ok(Self { endpoints, tls: Some(tls) })
    }

    /// Access as the administrator to members whose certificates are in the directory `pki`.
    ///
    /// # Errors
    /// When a file cannot be read.
    pub fn of_administrator(endpoints: Vec<String>, pki: &Path) -> Result<Self> {
        let [ca, certificate, key] = ["ca.crt", "admin.crt", "admin.key"].map(|name| pki.join(name));
        Self::with_tls(endpoints, Files { ca: &ca, identity: Some((&certificate, &key)) })
    }

    fn endpoint(&self, number: usize) -> Result<Endpoint, tonic::transport::Error> {
        let url = self.endpoints[number % self.endpoints.len()].clone();
        let endpoint = Endpoint::from_shared(url)?
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(KEEP_ALIVE_PERIOD)
            .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
            .keep_alive_while_idle(true);
        match &self.tls {
            Some(tls) => endpoint.tls_config(tls.clone()),
            None => Ok(endpoint),
        }
    }

    /// Connects to one endpoint. Numbers beyond the last endpoint start again at the first.
    ///
    /// # Errors
    /// When the endpoint does not answer, or refuses the client.
    pub async fn connect(&self, number: usize) -> Result<Channel, tonic::transport::Error> {
        self.endpoint(number)?.connect_with_connector(service_fn(dial)).await
    }

    /// A connection that is opened at its first use, and opened again after it broke.
    ///
    /// # Errors
    /// When the endpoint's URL or the certificates are invalid.
    pub fn channel(&self, number: usize) -> Result<Channel, tonic::transport::Error> {
        Ok(self.endpoint(number)?.connect_with_connector_lazy(service_fn(dial)))
    }
}
