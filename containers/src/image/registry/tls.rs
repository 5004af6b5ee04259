//! TLS to a registry: whose certificates are trusted, and which one the node shows.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        ResolvesClientCert,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    server::ParsedCertificate,
    sign::CertifiedKey,
};
use trireme_transport::unverified_tls;

use super::host::{ClientCertificate, TlsSettings};

/// `advice` tells the user where to put an authority.
pub(super) fn client_config(settings: &TlsSettings, advice: String) -> Result<ClientConfig, String> {
    let provider = Arc::new(ring::default_provider());
    let configured = read_authorities(&settings.authorities)?;
    let verifier = if settings.skip_verify {
        unverified_tls::verifier()
    } else {
        let algorithms = provider.signature_verification_algorithms;
        Arc::new(Verifier { configured, trusted: OnceLock::new(), algorithms, advice })
    };
    let keys = settings.client_certificates.iter().map(|files| read_client_certificate(files, &provider));
    let keys = ClientKeys(keys.collect::<Result<_, _>>()?);
    let builder = ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.map_err(|error| error.to_string())?;
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier).with_client_cert_resolver(Arc::new(keys)))
}

fn read_authorities(files: &[PathBuf]) -> Result<Vec<CertificateDer<'static>>, String> {
    Ok(files.iter().map(|file| read_certificates(file)).collect::<Result<Vec<_>, _>>()?.concat())
}

fn read_certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let text = trireme_text::read_file(file).map_err(|error| format!("failed to read {}: {error}", file.display()))?;
    match CertificateDer::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<_>, _>>() {
        Ok(certificates) if certificates.is_empty() => Err(format!("{} has no certificate in PEM format", file.display())),
        Ok(certificates) => Ok(certificates),
        Err(error) => Err(format!("failed to read {}: {error}", file.display())),
    }
}

fn read_client_certificate(files: &ClientCertificate, provider: &CryptoProvider) -> Result<Arc<CertifiedKey>, String> {
    let unusable = |error: String| format!("failed to use the key {}: {error}", files.key.display());
    let chain = read_certificates(&files.certificate)?;
    let key = trireme_text::read_file(&files.key).map_err(|error| unusable(error.to_string()))?;
    let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).map_err(|error| unusable(error.to_string()))?;
    let key = provider.key_provider.load_private_key(key).map_err(|error| unusable(error.to_string()))?;
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

#[derive(Debug)]
struct ClientKeys(Vec<Arc<CertifiedKey>>);

impl ResolvesClientCert for ClientKeys {
    /// The first key that the server can use, preferably from an authority that it names.
    fn resolve(&self, authorities: &[&[u8]], schemes: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        let usable = || self.0.iter().filter(|key| key.key.choose_scheme(schemes).is_some());
        let has_name = |certificate: &CertificateDer<'_>, name: &[u8]| {
            !name.is_empty() && certificate.windows(name.len()).any(|part| part == name)
        };
        let is_named = |key: &&Arc<CertifiedKey>| {
            key.cert.iter().any(|certificate| authorities.iter().any(|name| has_name(certificate, name)))
        };
        usable().find(is_named).or_else(|| usable().next()).cloned()
    }

    fn has_certs(&self) -> bool {
        !self.0.is_empty()
    }
}

/// The usual verification, except that a trusted authority's own certificate may be the server's, as in Go. `openssl req -x509`
/// marks every certificate as an authority.
#[derive(Debug)]
struct Verifier {
    configured: Vec<CertificateDer<'static>>,
    /// Read at the first handshake: plain HTTP needs none.
    trusted: OnceLock<Trusted>,
    algorithms: WebPkiSupportedAlgorithms,
    advice: String,
}

#[derive(Debug)]
struct Trusted {
    certificates: Vec<CertificateDer<'static>>,
    roots: RootCertStore,
    machine_has_none: bool,
}

impl Verifier {
    fn trusted(&self) -> &Trusted {
        self.trusted.get_or_init(|| {
            let mut certificates = rustls_native_certs::load_native_certs().certs;
            let machine_has_none = certificates.is_empty();
            certificates.extend(self.configured.iter().cloned());
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(certificates.iter().cloned());
            Trusted { certificates, roots, machine_has_none }
        })
    }

    fn unknown_authority(&self) -> Error {
        let mut message = "its certificate is signed by an unknown authority; ".to_owned();
        if self.trusted().machine_has_none {
            message.push_str("this machine trusts none, so install the package ca-certificates, or ");
        }
        Error::General(message + &self.advice)
    }
}

/// webpki has checked the certificate's dates before it reports this.
fn is_authority_as_server(error: &Error) -> bool {
    let Error::InvalidCertificate(CertificateError::Other(other)) = error else { return false };
    matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity))
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let parsed = ParsedCertificate::try_from(server)?;
        let trusted = self.trusted();
        match verify_server_cert_signed_by_trust_anchor(&parsed, &trusted.roots, intermediates, now, self.algorithms.all) {
            Err(error) if is_authority_as_server(&error) => {
                if !trusted.certificates.iter().any(|certificate| certificate.as_ref() == server.as_ref()) {
                    return Err(self.unknown_authority());
                }
            }
            Err(Error::InvalidCertificate(CertificateError::UnknownIssuer)) => return Err(self.unknown_authority()),
            verified => verified?,
        }
        verify_server_name(&parsed, name)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, certificate, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_machine_without_authorities_is_told_the_package() {
        let trusted = Trusted { certificates: Vec::new(), roots: RootCertStore::empty(), machine_has_none: true };
        let algorithms = ring::default_provider().signature_verification_algorithms;
        let verifier = Verifier { configured: Vec::new(), trusted: trusted.into(), algorithms, advice: "add it".to_owned() };
        let server = rcgen::generate_simple_self_signed(["r.example".to_owned()]).unwrap().cert;
        let name = ServerName::try_from("r.example").unwrap();
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_800_000_000));
        let refused = verifier.verify_server_cert(server.der(), &[], &name, &[], now).unwrap_err();
        assert!(refused.to_string().ends_with("install the package ca-certificates, or add it"), "{refused}");
    }
}
