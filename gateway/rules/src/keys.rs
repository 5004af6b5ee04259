//! Loads the certificates and keys of users. rustls alone refuses several that nginx serves: certificates of version 1, P-521 keys, and
//! RSA keys of unusual sizes.

use std::{collections::HashSet, fmt, sync::Arc};

use p521::ecdsa::signature::Signer as _;
use rsa::{
    pkcs1::DecodeRsaPrivateKey,
    pkcs8::{DecodePrivateKey, EncodePublicKey},
    sha2::Sha256,
};
use rustls::{
    Error, SignatureAlgorithm, SignatureScheme,
    crypto::ring::sign::any_supported_type,
    pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer, SubjectPublicKeyInfoDer, pem::PemObject},
    sign::{CertifiedKey, Signer, SigningKey},
};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, prelude::FromDer};

use crate::table::Certificate;

/// # Errors
/// A sentence about the Secret.
pub fn load(certificate: &Certificate) -> Result<CertifiedKey, String> {
    let chain = CertificateDer::pem_slice_iter(certificate.chain.as_bytes()).collect::<Result<Vec<_>, _>>().unwrap_or_default();
    let Some(Ok((_, leaf))) = chain.first().map(|leaf| X509Certificate::from_der(leaf)) else {
        return Err("its tls.crt has no readable certificate in PEM".to_owned());
    };
    let key = PrivateKeyDer::from_pem_slice(certificate.key.as_bytes());
    let key = key.map_err(|_| "its tls.key has no private key in PEM, or the key has a password")?;
    let key = any_supported_type(&key).ok().or_else(|| UnusualKey::read(&key));
    let key = key.ok_or("its key is not RSA with 2,048 to 8,192 bits, ECDSA with P-256, P-384 or P-521, or Ed25519")?;
    if key.public_key().is_some_and(|public| public.as_ref() != leaf.public_key().raw) {
        return Err("its key does not belong to its first certificate".to_owned());
    }
    Ok(CertifiedKey::new(chain, key))
}

/// The DNS names of a certificate in lower case, or its common name if it has none.
pub fn names(certificate: &CertificateDer<'_>) -> Vec<String> {
    let Ok((_, parsed)) = X509Certificate::from_der(certificate) else { return Vec::new() };
    let mut names = Vec::new();
    for name in parsed.subject_alternative_name().ok().flatten().iter().flat_map(|extension| &extension.value.general_names) {
        if let GeneralName::DNSName(name) = name {
            names.push(name.to_lowercase());
        }
    }
    if names.is_empty() {
        names.extend(parsed.subject().iter_common_name().filter_map(|name| name.as_str().ok()).map(str::to_lowercase));
    }
    names
}

/// The wildcard of a certificate stands for one label.
pub fn has_name(names: &[String], host: &str) -> bool {
    let parent = host.split_once('.').map(|(_, parent)| parent);
    names.iter().any(|name| name == host || (parent.is_some() && name.strip_prefix("*.") == parent))
}

/// The issuer and the serial number of each certificate in some revocation lists. `None` unless the PEM has lists, and all are readable.
pub fn revoked(lists: &str) -> Option<HashSet<(Vec<u8>, Vec<u8>)>> {
    let lists: Vec<_> = CertificateRevocationListDer::pem_slice_iter(lists.as_bytes()).collect::<Result<_, _>>().ok()?;
    let mut revoked = HashSet::new();
    for list in &lists {
        let (_, list) = x509_parser::parse_x509_crl(list).ok()?;
        let issuer = list.issuer().as_raw();
        revoked.extend(list.iter_revoked_certificates().map(|entry| (issuer.to_vec(), entry.raw_serial().to_vec())));
    }
    (!lists.is_empty()).then_some(revoked)
}

/// A key that ring cannot use. Signing with it is many times slower.
#[derive(Clone)]
enum UnusualKey {
    P521(Arc<p521::ecdsa::SigningKey>),
    Rsa(Arc<rsa::PrivateKey>),
}

impl fmt::Debug for UnusualKey {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.algorithm().fmt(formatter)
    }
}

impl UnusualKey {
    fn read(key: &PrivateKeyDer<'_>) -> Option<Arc<dyn SigningKey>> {
        let der = key.secret_der();
        let key = match p521::SecretKey::from_der(der) {
            Ok(key) => UnusualKey::P521(Arc::new(key.into())),
            Err(_) => {
                UnusualKey::Rsa(Arc::new(rsa::PrivateKey::from_pkcs8_der(der).or(rsa::PrivateKey::from_pkcs1_der(der)).ok()?))
            }
        };
        Some(Arc::new(key))
    }
}

impl SigningKey for UnusualKey {
    fn choose_scheme(&self, offered: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        let possible: &[SignatureScheme] = match self {
            UnusualKey::P521(_) => &[SignatureScheme::ECDSA_NISTP521_SHA512],
            UnusualKey::Rsa(_) => &[SignatureScheme::RSA_PSS_SHA256, SignatureScheme::RSA_PKCS1_SHA256],
        };
        let scheme = *possible.iter().find(|scheme| offered.contains(scheme))?;
        Some(Box::new(UnusualSigner { key: self.clone(), scheme }))
    }

    fn public_key(&self) -> Option<SubjectPublicKeyInfoDer<'_>> {
        let encoded = match self {
            UnusualKey::P521(key) => p521::PublicKey::from(key.verifying_key()).to_public_key_der(),
            UnusualKey::Rsa(key) => key.to_public_key().to_public_key_der(),
        };
        Some(encoded.ok()?.into_vec().into())
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self {
            UnusualKey::P521(_) => SignatureAlgorithm::ECDSA,
            UnusualKey::Rsa(_) => SignatureAlgorithm::RSA,
        }
    }
}

#[derive(Debug)]
struct UnusualSigner {
    key: UnusualKey,
    scheme: SignatureScheme,
}

impl Signer for UnusualSigner {
    fn sign(&self, message: &[u8]) -> Result<Vec<u8>, Error> {
        let signature = match &self.key {
            UnusualKey::P521(key) => key.try_sign(message).ok().map(|it: p521::ecdsa::DerSignature| it.as_bytes().to_vec()),
            UnusualKey::Rsa(key) if self.scheme == SignatureScheme::RSA_PSS_SHA256 => key.pss_sign::<Sha256>(message).ok(),
            UnusualKey::Rsa(key) => key.pkcs1v15_sign::<Sha256>(message).ok(),
        };
        signature.ok_or_else(|| Error::General("failed to sign the handshake".to_owned()))
    }

    fn scheme(&self) -> SignatureScheme {
        self.scheme
    }
}
