//! TLS to a registry: whose certificates are trusted, and which one the node shows.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme,
    client::{
        ResolvesClientCert,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature},
    pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime, pem::PemObject},
    sign::CertifiedKey,
};
use trireme_transport::{trusted_tls, unverified_tls};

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

/// Trusts the CAs of the machine and the configured ones, and tells the user where to add a missing CA.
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
    /// `None` without any CA.
    verifier: Option<Arc<dyn ServerCertVerifier>>,
    machine_has_none: bool,
}

impl Verifier {
    fn trusted(&self) -> &Trusted {
        self.trusted.get_or_init(|| {
            let mut certificates = rustls_native_certs::load_native_certs().certs;
            let machine_has_none = certificates.is_empty();
            certificates.extend(self.configured.iter().cloned());
            Trusted { verifier: trusted_tls::verifier(certificates), machine_has_none }
        })
    }

    fn unknown_authority(&self) -> Error {
        let mut message = "its certificate is signed by an unknown authority; ".to_owned();
        if self.trusted().machine_has_none {
            message.push_str("this machine has no trusted CAs, so install the package ca-certificates, or ");
        }
        Error::General(message + &self.advice)
    }
}

/// A self-signed certificate that is not trusted fails for being a CA's, before its issuer is checked.
fn is_unknown_authority(error: &CertificateError) -> bool {
    match error {
        CertificateError::UnknownIssuer => true,
        CertificateError::Other(other) => matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)),
        _ => false,
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(verifier) = &self.trusted().verifier else { return Err(self.unknown_authority()) };
        match verifier.verify_server_cert(server, intermediates, name, ocsp, now) {
            Err(Error::InvalidCertificate(error)) if is_unknown_authority(&error) => Err(self.unknown_authority()),
            verified => verified,
        }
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
        let trusted = Trusted { verifier: None, machine_has_none: true };
        let algorithms = ring::default_provider().signature_verification_algorithms;
        let verifier = Verifier { configured: Vec::new(), trusted: trusted.into(), algorithms, advice: "add it".to_owned() };
        let server = rcgen::generate_simple_self_signed(["r.example".to_owned()]).unwrap().cert;
        let name = ServerName::try_from("r.example").unwrap();
        let now = UnixTime::since_unix_epoch(std::time::Duration::from_secs(1_800_000_000));
        let refused = verifier.verify_server_cert(server.der(), &[], &name, &[], now).unwrap_err();
        assert!(refused.to_string().ends_with("install the package ca-certificates, or add it"), "{refused}");
    }
}
