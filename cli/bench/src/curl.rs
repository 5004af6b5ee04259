//! Requests with the administrator's certificate, sent by `curl`: each is a new client with a new connection.

use std::{ffi::OsStr, path::Path, process::Command};

use anyhow::Result;
use trireme_localcluster::harness::output;
use trireme_transport::certificates::{TlsPaths, admin_paths};

/// Sends requests as the administrator.
#[derive(Clone, Debug)]
pub struct Curl {
    paths: TlsPaths,
}

impl Curl {
    /// Uses the certificate in `pki`, the directory of a CA.
    pub fn new(pki: &Path) -> Self {
        Self { paths: admin_paths(pki) }
    }

    /// Sends one request and returns the body of the response. Fails on any status but success.
    pub fn send(&self, url: &str, timeout_seconds: u32, arguments: &[&str]) -> Result<String> {
        let mut command = Command::new("curl");
        command.args(["--silent", "--fail", "--max-time", &timeout_seconds.to_string()]);
        output(command.args(tls_flags(&self.paths)).args(arguments).arg(url))
    }
}

/// The flags for certificates. `curl` and `trireme bench store` have the same ones.
pub fn tls_flags(paths: &TlsPaths) -> [&OsStr; 6] {
    let [cacert, cert, key] = ["--cacert", "--cert", "--key"].map(OsStr::new);
    [cacert, paths.ca.as_os_str(), cert, paths.certificate.as_os_str(), key, paths.key.as_os_str()]
}
