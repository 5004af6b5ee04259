//! Creates rustls configurations from PEM files, and reloads certificates while a process runs.
//!
//! Each new connection uses the current certificate of a [`LiveCertificate`]. [`reload_changed`] replaces it when the files
//! change.

use std::{
    fmt,
    fs::Metadata,
    os::unix::fs::MetadataExt,
    path::Path,
    sync::Arc,
    time::{Duration, SystemTime},
};

use anyhow::{Context, Result, ensure};
use parking_lot::RwLock;
use rustls::{
    ClientConfig, ServerConfig, SignatureScheme,
    client::ResolvesClientCert,
    server::{ClientHello, NoServerSessionStorage, ResolvesServerCert},
    sign::CertifiedKey,
};
use tokio_util::sync::CancellationToken;
use tracing::{error, info, warn};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_x509::{
    Roots,
    tls::{self, ClientVerifier},
};

use crate::certificates::{Certificate, Credentials, TlsPaths, certified, read_credentials};

/// How often to check whether the files have changed.
pub const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Whether clients of a server must have a certificate. Without one, they are anonymous.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientCertificates {
    Required,
    Optional,
}

/// Sets the crypto provider of this process. Call it before anything else.
pub fn install_provider() {
    // It is not an error if a provider is already installed.
    let _already_installed = tls::provider().install_default();
}

/// The configuration of a client that does not need to reload its certificate, for short-lived commands.
pub fn client(paths: &TlsPaths) -> Result<ClientConfig> {
    LiveCertificate::load(paths)?.client()
}

/// The configuration of a client that has no certificate. It trusts the `ca_bundle`, PEM.
pub fn anonymous_client(ca_bundle: &str) -> Result<ClientConfig> {
    Ok(tls::client(tls::server_verifier(Arc::new(roots(ca_bundle)?))).with_no_client_auth())
}

/// A certificate that can be replaced at runtime. Its configurations use the newest certificate for each new connection.
pub struct LiveCertificate {
    /// The certificate of the peer must be signed by one of them.
    ca_bundle: Arc<Roots>,
    current: RwLock<Arc<CertifiedKey>>,
}

impl fmt::Debug for LiveCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LiveCertificate")
    }
}

impl LiveCertificate {
    /// `ca_bundle` are the certificates, in PEM, that must have signed the certificates of peers.
    pub fn new(ca_bundle: &str, credentials: &Credentials) -> Result<Arc<Self>> {
        Ok(Arc::new(Self { ca_bundle: Arc::new(roots(ca_bundle)?), current: RwLock::new(pair(credentials)?) }))
    }

    pub fn load(paths: &TlsPaths) -> Result<Arc<Self>> {
        let read = || trireme_text::read_file(&paths.ca).map_err(anyhow::Error::from).and_then(|text| roots(&text));
        let ca_bundle = read().with_context(|| format!("cannot use {}", paths.ca.display()))?;
        let credentials = read_credentials(&paths.certificate, &paths.key)?;
        // No reason to stop: the clock of a machine that has just booted may still be corrected.
        let certificate = Certificate::parse(&credentials.certificate).ok();
        if let Some(why) = certificate.and_then(|certificate| certificate.not_valid_yet(SystemClock.now())) {
            error!(path = %paths.certificate.display(), "a certificate is not valid yet: {why}");
        }
        Ok(Arc::new(Self { ca_bundle: Arc::new(ca_bundle), current: RwLock::new(pair(&credentials)?) }))
    }

    /// Uses `credentials` for new connections.
    pub fn replace(&self, credentials: &Credentials) -> Result<()> {
        *self.current.write() = pair(credentials)?;
        Ok(())
    }

    /// The configuration of a server.
    pub fn server(self: &Arc<Self>, clients: ClientCertificates) -> Result<ServerConfig> {
        let verifier = ClientVerifier::new(self.ca_bundle.clone());
        let verifier = match clients {
            ClientCertificates::Required => verifier,
            ClientCertificates::Optional => verifier.optional(),
        };
        let mut config = ServerConfig::builder_with_provider(Arc::new(tls::provider()))
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(self.clone());
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        // No session resumption: it would reuse the client's old certificate, which may have expired.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(config)
    }

    /// The configuration of a client.
    pub fn client(self: &Arc<Self>) -> Result<ClientConfig> {
        Ok(tls::client(tls::server_verifier(self.ca_bundle.clone())).with_client_cert_resolver(self.clone()))
    }

    /// Pass the result to [`reload_changed`] to replace this certificate when the files change.
    pub fn watched(self: &Arc<Self>, paths: &TlsPaths) -> WatchedFiles {
        let live = self.clone();
        WatchedFiles::new(paths, move |credentials| live.replace(credentials))
    }
}

impl ResolvesServerCert for LiveCertificate {
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(self.current.read().clone())
    }
}

impl ResolvesClientCert for LiveCertificate {
    fn resolve(&self, _hints: &[&[u8]], _schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(self.current.read().clone())
    }

    fn has_certs(&self) -> bool {
        true
    }
}

fn pair(credentials: &Credentials) -> Result<Arc<CertifiedKey>> {
    certified(credentials)?.context("the certificate and the key do not belong together")
}

fn roots(pem: &str) -> Result<Roots> {
    // A CA that is skipped would only show later, as a refusal of all that it has signed.
    Certificate::parse_all(pem)?;
    let roots = Roots::from_pem(pem);
    ensure!(!roots.is_empty(), "it contains no certificate");
    Ok(roots)
}

/// Inode, size and modification time of a file, to detect changes.
type Version = Option<(u64, u64, SystemTime)>;

fn version(path: &Path) -> Version {
    let seen = |file: Metadata| Some((file.ino(), file.len(), file.modified().ok()?));
    std::fs::metadata(path).ok().and_then(seen)
}

/// Called with the new credentials when files have changed.
type OnChange = Box<dyn Fn(&Credentials) -> Result<()> + Send + Sync>;

/// The files of one certificate, and the function that uses new ones.
pub struct WatchedFiles {
    paths: TlsPaths,
    on_change: OnChange,
    /// The versions at the last check, whether they were usable or not.
    known: Option<[Version; 2]>,
}

impl WatchedFiles {
    pub fn new(paths: &TlsPaths, on_change: impl Fn(&Credentials) -> Result<()> + Send + Sync + 'static) -> Self {
        Self { paths: paths.clone(), on_change: Box::new(on_change), known: None }
    }

    fn versions(&self) -> [Version; 2] {
        [version(&self.paths.certificate), version(&self.paths.key)]
    }

    /// Uses the files if they have changed. If the certificate and the key do not match, the earlier ones stay in use.
    fn check(&mut self) {
        let now = self.versions();
        if self.known == Some(now) {
            return;
        }
        let path = self.paths.certificate.display();
        let used = read_credentials(&self.paths.certificate, &self.paths.key).and_then(|credentials| {
            (self.on_change)(&credentials)?;
            Certificate::parse(&credentials.certificate)
        });
        match used {
            // The first check finds the certificate that the process was started with.
            Ok(_) if self.known.is_none() => {}
            Ok(certificate) => info!(%path, not_after = %certificate.not_after, "using a new certificate"),
            Err(error) => warn!(%path, "failed to use a new certificate; keeping the earlier one: {error:#}"),
        }
        self.known = Some(now);
    }
}

/// Uses new certificates as soon as their files change, until `shutdown`.
pub async fn reload_changed(mut files: Vec<WatchedFiles>, shutdown: CancellationToken) {
    loop {
        tokio::select! {
            () = shutdown.cancelled() => return,
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
        }
        let checking = trireme_system::spawn_blocking(move || {
            for watched in &mut files {
                watched.check();
            }
            files
        });
        match checking.await {
            Ok(checked) => files = checked,
            Err(error) => return warn!(%error, "failed to check for new certificates; restart the process to use them"),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use jiff::Timestamp;
    use rustls_pki_types::{CertificateDer, pem::PemObject};

    use super::*;
    use crate::certificates::{CertificateAuthority, KeyDir, Lifetime, Subject};

    #[test]
    fn new_files_are_used_once_certificate_and_key_match() {
        let dir = tempfile::tempdir().unwrap();
        let now: Timestamp = "2026-01-01T00:00:00Z".parse().unwrap();
        let ca = CertificateAuthority::open(dir.path(), now).unwrap();
        let files = KeyDir::new(dir.path());
        let issue = || ca.issue(&Subject::admin(), Lifetime::days(30), now).unwrap();
        files.write("admin", &issue()).unwrap();
        let paths = TlsPaths::in_dir(dir.path(), "admin");
        let live = LiveCertificate::load(&paths).unwrap();
        let shown = || live.current.read().cert[0].clone();
        let certificate = |credentials: &Credentials| CertificateDer::from_pem_slice(credentials.certificate.as_bytes()).unwrap();
        let mut files_in_use = live.watched(&paths);
        files_in_use.check();

        let first = shown();
        let second = issue();
        files.write("admin", &second).unwrap();
        assert_eq!(shown(), first);
        files_in_use.check();
        assert_eq!(shown(), certificate(&second));

        // An administrator copies the new files one after the other.
        let third = issue();
        fs::write(files.key("admin"), &third.key).unwrap();
        files_in_use.check();
        assert_eq!(shown(), certificate(&second));
        fs::write(files.certificate("admin"), &third.certificate).unwrap();
        files_in_use.check();
        assert_eq!(shown(), certificate(&third));
        fs::remove_file(files.certificate("admin")).unwrap();
        files_in_use.check();
        assert_eq!(shown(), certificate(&third));
    }
}
