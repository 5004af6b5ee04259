//! TLS to a registry: whose certificates are trusted, and which one the node shows.

use std::{
    io,
    path::{Path, PathBuf},
    sync::{Arc, LazyLock},
};

use rustls::{
    ClientConfig, SignatureScheme,
    client::{ResolvesClientCert, danger::ServerCertVerifier},
    pki_types::{
        CertificateDer,
        pem::{self, PemObject},
    },
    sign::CertifiedKey,
};
use trireme_transport::unverified_tls;
use trireme_x509::{
    Roots, VerifyError,
    private_key::{self, KeyError},
    tls,
};

use super::host::{ClientCertificate, TlsSettings};

#[derive(Debug, thiserror::Error)]
pub(super) enum CertificateFileError {
    #[error("failed to read {}: {cause}", .file.display())]
    Read { file: PathBuf, cause: io::Error },
    #[error("failed to read {}: {cause}", .file.display())]
    InvalidPem { file: PathBuf, cause: pem::Error },
    #[error("{} has no certificate in PEM format", .file.display())]
    NoCertificate { file: PathBuf },
    #[error("failed to use the key {}: {cause}", .file.display())]
    ReadKey { file: PathBuf, cause: io::Error },
    #[error("failed to use the key {}: {cause}", .file.display())]
    InvalidKey { file: PathBuf, cause: KeyError },
}

/// `advice` tells the user where to put a CA.
pub(super) fn client_config(settings: &TlsSettings, advice: String) -> Result<ClientConfig, CertificateFileError> {
    let configured = read_ca_certificates(&settings.ca_certificates)?;
    let verifier =
        if settings.skip_verify { unverified_tls::verifier() } else { verifier(Roots::of_machine, configured, advice) };
    let keys = ClientKeys(settings.client_certificates.iter().map(read_client_certificate).collect::<Result<_, _>>()?);
    Ok(tls::client(verifier).with_client_cert_resolver(Arc::new(keys)))
}

fn read_ca_certificates(files: &[PathBuf]) -> Result<Vec<CertificateDer<'static>>, CertificateFileError> {
    Ok(files.iter().map(|file| read_certificates(file)).collect::<Result<Vec<_>, _>>()?.concat())
}

fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, CertificateFileError> {
    let text = trireme_text::read_file(file).map_err(|cause| CertificateFileError::Read { file: file.to_owned(), cause })?;
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if certificates.is_empty() => Err(CertificateFileError::NoCertificate { file: file.to_owned() }),
        Ok(certificates) => Ok(certificates),
        Err(cause) => Err(CertificateFileError::InvalidPem { file: file.to_owned(), cause }),
    }
}

fn read_client_certificate(files: &ClientCertificate) -> Result<Arc<CertifiedKey>, CertificateFileError> {
    let chain = read_certificates(&files.certificate)?;
    let key =
        trireme_text::read_file(&files.key).map_err(|cause| CertificateFileError::ReadKey { file: files.key.clone(), cause })?;
    let key = private_key::from_pem(&key).map_err(|cause| CertificateFileError::InvalidKey { file: files.key.clone(), cause })?;
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

#[derive(Debug)]
struct ClientKeys(Vec<Arc<CertifiedKey>>);

impl ResolvesClientCert for ClientKeys {
    /// The first key that the server can use, preferably from a CA that it names.
    fn resolve(&self, ca_certificates: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let usable = || self.0.iter().filter(|key| key.key.choose_scheme(schemes).is_some());
        usable().find(|key| mentions_any(key, ca_certificates)).or_else(|| usable().next()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// Whether a certificate of the key's chain contains one of these distinguished names.
fn mentions_any(key: &CertifiedKey, names: &[&[u8]]) -> bool {
    for certificate in &key.cert {
        for name in names {
            if !name.is_empty() && certificate.windows(name.len()).any(|part| part == *name) {
                return true;
            }
        }
    }
    false
}

/// Trusts the CAs of the machine and the configured ones, and tells the user where to add a missing CA.
fn verifier(
    of_machine: fn() -> Arc<Roots>,
    configured: Vec<CertificateDer<'static>>,
    advice: String,
) -> Arc<dyn ServerCertVerifier> {
    // Read at the first handshake: plain HTTP needs none.
    let roots = LazyLock::new(move || {
        let mut roots = Arc::unwrap_or_clone(of_machine());
        roots.extend(configured);
        roots
    });
    tls::server_verifier_with(move |chain, host| match chain.verify_server(&roots, host) {
        Ok(_) => Ok(()),
        Err(VerifyError::UnknownIssuer | VerifyError::UnusableIssuer { .. }) => {
            let mut message = "its certificate is signed by an unknown CA; ".to_owned();
            if of_machine().is_empty() {
                message.push_str("this machine has no trusted CAs, so install the package ca-certificates, or ");
            }
            Err(tls::refusal(io::Error::other(message + &advice)))
        }
        Err(error) => Err(tls::refusal(error)),
    })
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::{ServerName, UnixTime};

    use super::*;

    #[test]
    fn a_machine_without_cas_is_told_the_package() {
        let verifier = verifier(Arc::default, Vec::new(), "add it".to_owned());
        let server = rcgen::generate_simple_self_signed(["r.example".to_owned()]).unwrap().cert;
        let name = ServerName::try_from("r.example").unwrap();
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_800_000_000));
        let refused = verifier.verify_server_cert(server.der(), &[], &name, &[], now).unwrap_err();
        assert!(refused.to_string().ends_with("install the package ca-certificates, or add it"), "{refused}");
    }
}
