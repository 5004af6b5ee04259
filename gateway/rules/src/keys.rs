//! Loads the certificates, keys and revocation lists of users.

use std::collections::HashSet;

use rustls::{
    pki_types::{CertificateDer, CertificateRevocationListDer, pem::PemObject},
    sign::CertifiedKey,
};
use trireme_x509::private_key::{self, KeyError};
use x509_parser::{certificate::X509Certificate, extensions::GeneralName, prelude::FromDer};

use crate::{error::CertificateError, table::Certificate};

pub fn load(certificate: &Certificate) -> Result<CertifiedKey, CertificateError> {
    private_key::with_chain(&certificate.chain, &certificate.key).map_err(|error| match error {
        KeyError::NoCertificate => CertificateError::NoCertificate,
        KeyError::NoKey => CertificateError::NoPrivateKey,
        KeyError::Mismatch => CertificateError::KeyMismatch,
        KeyError::Unsupported => CertificateError::UnsupportedKey,
    })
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

/// The issuer and the serial number of each certificate in some revocation lists. `None` unless the PEM has lists, and all are
/// readable.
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
