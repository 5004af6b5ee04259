//! Checks the certificates of clients. As in nginx, the handshake can succeed with an invalid one and leave the response to the
//! route.

use std::{collections::HashSet, sync::Arc};

use rustls::pki_types::{CertificateDer, UnixTime};
use trireme_gateway_rules::{keys, table::ClientValidation};
use trireme_x509::{
    Certificate, Purpose, Roots, VerifyError,
    tls::{ClientVerifier, PresentedChain},
};

use super::{ClientCertificate, Verdict};

#[derive(Debug)]
pub struct Verifier {
    digest: u64,
    roots: Arc<Roots>,
    /// Issuers and serial numbers.
    revoked: HashSet<(Vec<u8>, Vec<u8>)>,
    max_intermediates: usize,
    fails_handshake: bool,
}

impl Verifier {
    pub fn new(validation: &ClientValidation) -> Verifier {
        Verifier {
            digest: validation.digest(),
            roots: Arc::new(Roots::from_pem(&validation.ca_bundle)),
            revoked: validation.revocations.as_deref().and_then(keys::revoked).unwrap_or_default(),
            max_intermediates: validation.max_intermediates as usize,
            fails_handshake: validation.fails_handshake,
        }
    }

    pub fn for_handshakes(self: Arc<Self>) -> ClientVerifier {
        let verifier = ClientVerifier::new(self.roots.clone());
        if self.fails_handshake {
            verifier.with_check(move |chain| self.check(chain).map_err(|_| VerifyError::UnknownIssuer))
        } else {
            verifier.optional().with_check(|_| Ok(()))
        }
    }

    /// The handshake has shown that the client has the key of the chain's first certificate.
    pub fn judge(&self, chain: &[CertificateDer<'_>], now: UnixTime) -> ClientCertificate {
        let verdict = match chain.split_first().map(|(leaf, others)| self.check(&PresentedChain { leaf, others, now })) {
            None => Verdict::Missing,
            Some(Ok(())) => Verdict::Valid,
            Some(Err(why)) => Verdict::Invalid(why.to_owned()),
        };
        ClientCertificate::new(self.digest, verdict, chain.first().map(AsRef::as_ref))
    }

    /// The errors have OpenSSL's wording.
    fn check(&self, chain: &PresentedChain<'_>) -> Result<(), &'static str> {
        let verified = chain.verify(&self.roots, Purpose::Client).map_err(|error| match error {
            VerifyError::Expired { .. } => "certificate has expired",
            VerifyError::NotValidYet { .. } => "certificate is not yet valid",
            _ => "unable to verify the first certificate",
        })?;
        let others = chain.others.iter().filter_map(|der| Certificate::from_der(der).ok());
        if others.chain([verified.leaf]).any(|it| self.revoked.contains(&(it.encoded_issuer, it.serial_number))) {
            return Err("certificate revoked");
        }
        if verified.intermediates > self.max_intermediates { Err("certificate chain too long") } else { Ok(()) }
    }
}
