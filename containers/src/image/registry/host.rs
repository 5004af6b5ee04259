//! One server that has the images of a registry: the registry itself, or a mirror.

use std::{path::PathBuf, time::Duration};

use http::HeaderMap;
use url::Url;

#[derive(Debug, Default)]
pub(super) struct Host {
    /// The root of the API, such as `https://registry.example/v2`. With several, the first that accepts a connection is used.
    pub roots: Vec<Url>,
    pub capabilities: Capabilities,
    pub tls: TlsSettings,
    /// Sent with every request to this host.
    pub headers: HeaderMap,
    pub connect_timeout: Option<Duration>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Capabilities {
    /// The host serves content by its digest.
    pub pull: bool,
    /// The host is trusted to say which digest a tag has.
    pub resolve: bool,
}

impl Default for Capabilities {
    fn default() -> Self {
        Capabilities { pull: true, resolve: true }
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct TlsSettings {
    /// PEM files with CAs that are trusted besides the machine's CAs.
    pub ca_certificates: Vec<PathBuf>,
    pub client_certificates: Vec<ClientCertificate>,
    pub skip_verify: bool,
}

/// Two PEM files, or the same one twice.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ClientCertificate {
    pub certificate: PathBuf,
    pub key: PathBuf,
}

/// The host of a URL, with its port unless that is the default. Messages show no more of a URL: the rest may be a signature.
pub(super) fn host_and_port(url: &Url) -> &str {
    &url[url::Position::BeforeHost..url::Position::AfterPort]
}
