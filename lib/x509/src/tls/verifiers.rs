//! rustls' traits for verifiers. The caller decides whether a chain is acceptable; the signature of the handshake is checked here.

use std::{fmt, sync::Arc};

use jiff::Timestamp;
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, PeerMisbehaved, SignatureScheme,
    client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use crate::{
    Certificate, Hash, PublicKey, Purpose, Roots, Scheme, VerifyError, certificate::encoded_key, chain::Verified,
    scheme::TLS_SCHEMES,
};

/// What a peer has sent in a handshake, and when.
pub struct PresentedChain<'a> {
    pub leaf: &'a CertificateDer<'a>,
    pub others: &'a [CertificateDer<'a>],
    pub now: UnixTime,
}

impl PresentedChain<'_> {
    pub fn verify(&self, roots: &Roots, purpose: Purpose) -> Result<Verified, VerifyError> {
        let now = i64::try_from(self.now.as_secs()).ok().and_then(|seconds| Timestamp::from_second(seconds).ok());
        roots.verify(self.leaf, self.others, purpose, now.unwrap_or(Timestamp::MAX))
    }

    pub fn verify_server(&self, roots: &Roots, host: &str) -> Result<Certificate, VerifyError> {
        let leaf = self.verify(roots, Purpose::Server)?.leaf;
        leaf.check_host(host)?;
        Ok(leaf)
    }
}

/// Accepts a server whose certificate is valid for its name and comes from one of `roots`.
pub fn server_verifier(roots: Arc<Roots>) -> Arc<dyn ServerCertVerifier> {
    server_verifier_with(move |chain, host| chain.verify_server(&roots, host).map(drop).map_err(refusal))
}

/// `check` gets the server's chain and the name that the client has asked for.
pub fn server_verifier_with(
    check: impl Fn(&PresentedChain<'_>, &str) -> Result<(), Error> + Send + Sync + 'static,
) -> Arc<dyn ServerCertVerifier> {
    Arc::new(ServerVerifier(check))
}

/// Makes a handshake fail with the text of `why`. rustls prints its own errors about certificates with `Debug`.
pub fn refusal(why: impl std::error::Error + Send + Sync + 'static) -> Error {
    Error::Other(OtherError(Arc::new(why)))
}

struct ServerVerifier<Check>(Check);

impl<Check> fmt::Debug for ServerVerifier<Check> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ServerVerifier")
    }
}

impl<Check: Fn(&PresentedChain<'_>, &str) -> Result<(), Error> + Send + Sync> ServerCertVerifier for ServerVerifier<Check> {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        (self.0)(&PresentedChain { leaf, others, now }, &name.to_str())?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Handshake {
        verify_handshake(message, &key_of(leaf)?, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Handshake {
        verify_tls13_handshake(message, &key_of(leaf)?, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        TLS_SCHEMES.map(|(name, _)| name).to_vec()
    }
}

type ClientCheck = Box<dyn Fn(&PresentedChain<'_>) -> Result<(), VerifyError> + Send + Sync>;

/// Asks clients for a certificate of one of the roots.
pub struct ClientVerifier {
    hints: Vec<DistinguishedName>,
    check: ClientCheck,
    is_mandatory: bool,
}

impl ClientVerifier {
    /// A client must have a valid certificate.
    pub fn new(roots: Arc<Roots>) -> Self {
        let hints = roots.subjects().into_iter().map(|subject| subject.to_vec().into()).collect();
        Self { hints, check: Box::new(move |chain| chain.verify(&roots, Purpose::Client).map(drop)), is_mandatory: true }
    }

    /// A client may also have no certificate.
    pub fn optional(self) -> Self {
        Self { is_mandatory: false, ..self }
    }

    /// Lets `check` decide about a client's chain, instead of the roots alone.
    pub fn with_check(self, check: impl Fn(&PresentedChain<'_>) -> Result<(), VerifyError> + Send + Sync + 'static) -> Self {
        Self { check: Box::new(check), ..self }
    }
}

impl fmt::Debug for ClientVerifier {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("ClientVerifier")
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        others: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        (self.check)(&PresentedChain { leaf, others, now }).map_err(for_alert)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Handshake {
        verify_handshake(message, &key_of(leaf)?, signed)
    }

    fn verify_tls13_signature(&self, message: &[u8], leaf: &CertificateDer<'_>, signed: &DigitallySignedStruct) -> Handshake {
        verify_tls13_handshake(message, &key_of(leaf)?, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        TLS_SCHEMES.map(|(name, _)| name).to_vec()
    }
}

/// The alert is all that a client learns about its refusal.
fn for_alert(error: VerifyError) -> CertificateError {
    match error {
        VerifyError::Expired { .. } => CertificateError::Expired,
        VerifyError::NotValidYet { .. } => CertificateError::NotValidYet,
        VerifyError::UnknownIssuer | VerifyError::UnusableIssuer { .. } => CertificateError::UnknownIssuer,
        VerifyError::WrongPurpose => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    }
}

type Handshake = Result<HandshakeSignatureValid, Error>;

/// Reads only the key: whether the rest of the certificate matters is up to the check of the chain.
fn key_of(leaf: &CertificateDer<'_>) -> Result<PublicKey, CertificateError> {
    encoded_key(leaf).and_then(|key| PublicKey::from_der(key).ok()).ok_or(CertificateError::BadEncoding)
}

fn verify_handshake(message: &[u8], key: &PublicKey, signed: &DigitallySignedStruct) -> Handshake {
    let scheme = Scheme::of_tls(signed.scheme).ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    if !key.verifies(scheme, message, signed.signature()) {
        return Err(CertificateError::BadSignature.into());
    }
    Ok(HandshakeSignatureValid::assertion())
}

/// TLS 1.3 has no PKCS #1 signatures, and ties each curve to one hash.
fn verify_tls13_handshake(message: &[u8], key: &PublicKey, signed: &DigitallySignedStruct) -> Handshake {
    match (Scheme::of_tls(signed.scheme), key) {
        (Some(Scheme::RsaPss(_) | Scheme::Ed25519), _)
        | (Some(Scheme::Ecdsa(Hash::Sha256)), PublicKey::P256(_))
        | (Some(Scheme::Ecdsa(Hash::Sha384)), PublicKey::P384(_))
        | (Some(Scheme::Ecdsa(Hash::Sha512)), PublicKey::P521(_)) => verify_handshake(message, key, signed),
        _ => Err(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme.into()),
    }
}
