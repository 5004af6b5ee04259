//! Finds a path from a peer's certificate to a trusted one, and checks what the CAs on that path restrict.
//!
//! Unlike in the Web PKI, a root is a certificate like any other: its dates and its constraints apply, and a peer may present a trusted
//! certificate as its own. Certificates of version 1 are valid as leaves and as roots.

use std::{
    collections::{HashMap, VecDeque},
    sync::{Arc, LazyLock},
};

use jiff::Timestamp;

use crate::{Certificate, Purpose, VerifyError, pem, policies};

/// A peer chooses its intermediates, and with them how many paths there are to try.
const MAX_SIGNATURE_CHECKS: usize = 100;
const MAX_PEER_RSA_BITS: usize = 8192;

/// The certificates that are trusted.
#[derive(Clone, Debug, Default)]
pub struct Roots {
    by_subject: HashMap<Vec<u8>, Vec<Certificate>>,
}

/// A valid path.
#[derive(Debug)]
pub struct Verified {
    pub leaf: Certificate,
    /// How many CAs lie between the leaf and the root, on the shortest valid path.
    pub intermediates: usize,
}

impl Roots {
    /// Skips what is not a readable certificate.
    pub fn from_pem(text: &str) -> Self {
        let mut roots = Self::default();
        roots.extend(pem::certificates(text));
        roots
    }

    /// The CAs of this machine, read once. `SSL_CERT_FILE` and `SSL_CERT_DIR` name others.
    pub fn of_machine() -> Arc<Self> {
        static MACHINE: LazyLock<Arc<Roots>> = LazyLock::new(|| {
            let mut roots = Roots::default();
            roots.extend(rustls_native_certs::load_native_certs().certs);
            Arc::new(roots)
        });
        MACHINE.clone()
    }

    /// Skips what is not a readable certificate.
    pub fn extend(&mut self, encoded: impl IntoIterator<Item = impl AsRef<[u8]>>) {
        for certificate in encoded.into_iter().filter_map(|der| Certificate::from_der(der.as_ref()).ok()) {
            if !self.contains(&certificate) {
                self.by_subject.entry(certificate.encoded_subject.clone()).or_default().push(certificate);
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.by_subject.is_empty()
    }

    /// The encoded subjects, sorted.
    pub fn subjects(&self) -> Vec<&[u8]> {
        let mut subjects: Vec<&[u8]> = self.by_subject.keys().map(Vec::as_slice).collect();
        subjects.sort_unstable();
        subjects
    }

    fn with_subject(&self, subject: &[u8]) -> &[Certificate] {
        self.by_subject.get(subject).map_or(&[], Vec::as_slice)
    }

    fn contains(&self, certificate: &Certificate) -> bool {
        self.with_subject(&certificate.encoded_subject).iter().any(|root| root.der == certificate.der)
    }

    /// Verifies what a peer has sent: its own certificate, and others in any order. The caller checks the leaf's names.
    pub fn verify(
        &self,
        leaf: &[u8],
        others: &[impl AsRef<[u8]>],
        purpose: Purpose,
        now: Timestamp,
    ) -> Result<Verified, VerifyError> {
        let leaf = read_from_peer(leaf)?;
        let others = others.iter().map(|der| read_from_peer(der.as_ref())).collect::<Result<Vec<_>, _>>()?;
        leaf.check_validity(now)?;
        if self.contains(&leaf) {
            check_restrictions(&[&leaf], purpose)?;
            return Ok(Verified { leaf, intermediates: 0 });
        }
        let search = Search { roots: self, others: &others, purpose, now };
        let intermediates = search.shortest_path(&leaf)?;
        Ok(Verified { leaf, intermediates })
    }
}

fn read_from_peer(der: &[u8]) -> Result<Certificate, VerifyError> {
    let certificate = Certificate::from_der(der)?;
    if certificate.key.rsa_bits().is_some_and(|bits| bits > MAX_PEER_RSA_BITS) {
        return Err(VerifyError::KeyTooLarge);
    }
    Ok(certificate)
}

struct Search<'a> {
    roots: &'a Roots,
    others: &'a [Certificate],
    purpose: Purpose,
    now: Timestamp,
}

impl Search<'_> {
    /// Lengthens all paths from the leaf by one certificate at a time, until one ends in a root. Returns its number of intermediates.
    fn shortest_path(&self, leaf: &Certificate) -> Result<usize, VerifyError> {
        let mut paths = VecDeque::from([vec![leaf]]);
        let mut checks = 0;
        let mut failure = VerifyError::UnknownIssuer;
        while let Some(path) = paths.pop_front() {
            let issuer_name = &path[path.len() - 1].encoded_issuer;
            let roots = self.roots.with_subject(issuer_name).iter().map(|root| (root, Role::Root));
            let others = self.others.iter().filter(|other| other.encoded_subject == *issuer_name);
            for (issuer, role) in roots.chain(others.map(|other| (other, Role::Intermediate))) {
                checks += 1;
                if checks > MAX_SIGNATURE_CHECKS {
                    return Err(VerifyError::TooManySignatures);
                }
                if path.iter().any(|earlier| is_same_ca(earlier, issuer)) {
                    continue;
                }
                let longer = [&path[..], &[issuer]].concat();
                match self.check_last_link(&longer, role) {
                    Ok(()) if role == Role::Root => return Ok(path.len() - 1),
                    Ok(()) => paths.push_back(longer),
                    // What is wrong with a root tells more than what is wrong with a certificate that the peer has added.
                    Err(error) if role == Role::Root || failure == VerifyError::UnknownIssuer => failure = error,
                    Err(_) => {}
                }
            }
        }
        Err(failure)
    }

    fn check_last_link(&self, path: &[&Certificate], role: Role) -> Result<(), VerifyError> {
        let [below @ .., child, issuer] = path else { return Err(VerifyError::UnknownIssuer) };
        child.check_issuer(issuer)?;
        issuer.check_validity(self.now)?;
        if issuer.extensions.max_intermediates.is_some_and(|limit| below.len() > limit as usize) {
            return Err(VerifyError::TooManyIntermediates);
        }
        match role {
            Role::Root => check_restrictions(path, self.purpose),
            Role::Intermediate if issuer.is_ca() => Ok(()),
            Role::Intermediate => Err(issuer.unusable("the issuer is not a CA")),
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Root,
    Intermediate,
}

/// Cross-signed CAs would make a path go round in a circle.
fn is_same_ca(one: &Certificate, other: &Certificate) -> bool {
    one.encoded_subject == other.encoded_subject && one.encoded_key == other.encoded_key && one.names() == other.names()
}

/// Checks the purposes, names and policies that the certificates of a whole path allow.
fn check_restrictions(path: &[&Certificate], purpose: Purpose) -> Result<(), VerifyError> {
    for (position, certificate) in path.iter().enumerate() {
        if certificate.extensions.purposes.as_ref().is_some_and(|purposes| !purposes.contains(&purpose)) {
            return Err(VerifyError::WrongPurpose);
        }
        if let Some(constraints) = &certificate.extensions.name_constraints {
            for names in path[..position].iter().filter_map(|below| below.names()) {
                constraints.check(names)?;
            }
        }
    }
    if policies::hold_for(path) { Ok(()) } else { Err(VerifyError::NoPolicy) }
}
