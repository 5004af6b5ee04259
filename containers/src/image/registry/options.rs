//! How this machine reaches registries.

use std::{collections::BTreeMap, path::PathBuf};

use reqwest::{ClientBuilder, NoProxy, Proxy};
pub use trireme_transport::proxies::Proxies;

use super::tls::CertificateFileError;

/// Where containerd and Docker have a directory of settings for each registry.
pub const CONFIG_DIRS: [&str; 2] = ["/etc/containerd/certs.d", "/etc/docker/certs.d"];

/// How to reach registries. The default reads nothing from the machine except its CAs.
#[derive(Clone, Debug, Default)]
pub struct RegistryOptions {
    /// Registries (`host` or `host:port`) that are reached with HTTPS without verification, or else with plain HTTP. Those on
    /// loopback addresses always are.
    pub insecure: Vec<String>,
    /// The mirrors of each registry. They are tried first.
    pub mirrors: BTreeMap<String, Vec<String>>,
    /// Directories such as [`CONFIG_DIRS`]. They are read for each pull.
    pub config_dirs: Vec<PathBuf>,
    pub proxies: Proxies,
    /// The file of the network namespace in which pulls connect and look up names, instead of this process's.
    pub network_namespace: Option<PathBuf>,
}

/// Makes a client use these proxies and no others.
pub(super) fn use_proxies(proxies: &Proxies, mut client: ClientBuilder) -> Result<ClientBuilder, SetupError> {
    client = client.no_proxy();
    let Proxies { http, https, .. } = proxies;
    for (name, address, proxy) in [("HTTP_PROXY", http, Proxy::http(http)), ("HTTPS_PROXY", https, Proxy::https(https))] {
        if address.is_empty() {
            continue;
        }
        let proxy = match proxy {
            Ok(proxy) if !address.starts_with("socks") => proxy,
            _ => return Err(SetupError::InvalidProxy { variable: name }),
        };
        client = client.proxy(proxy.no_proxy(NoProxy::from_string(&proxies.exception_list())));
    }
    Ok(client)
}

/// Why the node's settings do not give an HTTP client for a host.
#[derive(Debug, thiserror::Error)]
pub(super) enum SetupError {
    #[error(transparent)]
    Tls(#[from] CertificateFileError),
    /// The proxy's address may contain a password, so the error has only the name of the variable.
    #[error("{variable} is not the URL of an HTTP proxy, such as http://proxy:3128")]
    InvalidProxy { variable: &'static str },
    #[error("failed to make an HTTP client: {0:?}")]
    Client(reqwest::Error),
}
