//! Checks the certificates of clients. Unlike rustls' verifier, it can let the handshake succeed and leave the answer to the route, as
//! nginx does. It also accepts certificates of version 1, which `openssl x509 -req` makes, if one of the trusted CAs has signed them.

use std::collections::HashSet;

use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    crypto::{WebPkiSupportedAlgorithms, ring, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, SubjectPublicKeyInfoDer, TrustAnchor, UnixTime, pem::PemObject},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};
use trireme_gateway_rules::{keys, table::ClientValidation};
use webpki::{EndEntityCert, KeyUsage, RawPublicKeyEntity, anchor_from_trusted_cert};
use x509_parser::{certificate::X509Certificate, prelude::FromDer, time::ASN1Time, x509::X509Version};

use super::{ClientCertificate, Verdict};

const UNKNOWN_ISSUER: &str = "unable to verify the first certificate";

#[derive(Debug)]
pub struct Verifier {
    digest: u64,
    authorities: Vec<CertificateDer<'static>>,
    anchors: Vec<TrustAnchor<'static>>,
    hints: Vec<DistinguishedName>,
    /// Issuers and serial numbers.
    revoked: HashSet<(Vec<u8>, Vec<u8>)>,
    max_intermediates: usize,
    fails_handshake: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub fn new(validation: &ClientValidation) -> Verifier {
        let authorities: Vec<_> = CertificateDer::pem_slice_iter(validation.authorities.as_bytes()).flatten().collect();
        let anchors: Vec<_> = authorities.iter().filter_map(|it| Some(anchor_from_trusted_cert(it).ok()?.to_owned())).collect();
        Verifier {
            digest: validation.digest(),
            hints: anchors.iter().map(|anchor| DistinguishedName::in_sequence(&anchor.subject)).collect(),
            authorities,
            anchors,
            revoked: validation.revocations.as_deref().and_then(keys::revoked).unwrap_or_default(),
            max_intermediates: validation.max_intermediates as usize,
            fails_handshake: validation.fails_handshake,
            algorithms: ring::default_provider().signature_verification_algorithms,
        }
    }

    /// The handshake has shown that the client has the key of the chain's first certificate.
    pub fn judge(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> ClientCertificate {
        let verdict = match chain.split_first() {
            None => Verdict::Missing,
            Some((leaf, rest)) => {
                self.check(leaf, rest, now).map_or_else(|why| Verdict::Invalid(why.to_owned()), |()| Verdict::Valid)
            }
        };
        ClientCertificate::new(self.digest, verdict, chain.first().map(AsRef::as_ref))
    }

    /// The errors are those of OpenSSL.
    fn check(&self, leaf: &CertificateDer<'_>, rest: &[CertificateDer<'_>], now: UnixTime) -> Result<(), &'static str> {
        let parsed = parse(leaf).ok_or(UNKNOWN_ISSUER)?;
        let time = ASN1Time::from_timestamp(now.as_secs() as i64).map_err(|_| UNKNOWN_ISSUER)?;
        if !parsed.validity().is_valid_at(time) {
            let is_early = time < parsed.validity().not_before;
            return Err(if is_early { "certificate is not yet valid" } else { "certificate has expired" });
        }
        let is_revoked =
            |it: X509Certificate<'_>| self.revoked.contains(&(it.issuer().as_raw().to_vec(), it.raw_serial().to_vec()));
        if [leaf].into_iter().chain(rest).filter_map(parse).any(is_revoked) {
            return Err("certificate revoked");
        }
        if self.authorities.contains(leaf) {
            return Ok(());
        }
        if parsed.version() == X509Version::V1 {
            return if self.has_signed(&parsed) { Ok(()) } else { Err(UNKNOWN_ISSUER) };
        }
        let leaf = EndEntityCert::try_from(leaf).map_err(|_| UNKNOWN_ISSUER)?;
        let path = leaf.verify_for_usage(self.algorithms.all, &self.anchors, rest, now, KeyUsage::client_auth(), None, None);
        let intermediates = path.map_err(|_| UNKNOWN_ISSUER)?.intermediate_certificates().count();
        if intermediates > self.max_intermediates { Err("certificate chain too long") } else { Ok(()) }
    }

    /// Nothing here would check the name constraints of a CA, so such a CA does not count.
    fn has_signed(&self, certificate: &X509Certificate<'_>) -> bool {
        self.authorities.iter().filter_map(parse).any(|authority| {
            (authority.is_ca() || authority.version() == X509Version::V1)
                && matches!(authority.name_constraints(), Ok(None))
                && authority.subject().as_raw() == certificate.issuer().as_raw()
                && certificate.verify_signature(Some(authority.public_key())).is_ok()
        })
    }
}

fn parse<'a>(certificate: &'a CertificateDer<'_>) -> Option<X509Certificate<'a>> {
    X509Certificate::from_der(certificate).ok().map(|(_, parsed)| parsed)
}

fn public_key(certificate: &CertificateDer<'_>) -> Result<SubjectPublicKeyInfoDer<'static>, Error> {
    Ok(parse(certificate).ok_or(CertificateError::BadEncoding)?.public_key().raw.to_vec().into())
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.fails_handshake
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.hints
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        rest: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.fails_handshake && self.check(leaf, rest, now).is_err() {
            return Err(CertificateError::UnknownIssuer.into());
        }
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = public_key(certificate)?;
        let key = RawPublicKeyEntity::try_from(&key).map_err(|_| CertificateError::BadEncoding)?;
        // In TLS 1.2, a scheme does not name the curve.
        let mut possible =
            self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme).flat_map(|(_, all)| *all);
        if possible.any(|algorithm| key.verify_signature(*algorithm, message, signed.signature()).is_ok()) {
            return Ok(HandshakeSignatureValid::assertion());
        }
        Err(CertificateError::BadSignature.into())
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
