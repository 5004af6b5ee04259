//! Which CertificateSigningRequests the built-in signers accept. No I/O.

use std::collections::BTreeSet;

use super::{API_NAMES, AlternativeName, Subject, VerifiedRequest};
use crate::identity::{MASTERS, NODES};

const KEY_USAGES: [&str; 2] = ["digital signature", "key encipherment"];
const CLIENT_AUTH: &str = "client auth";
/// The users and groups of masters, besides those that start with `trireme:`.
const RESERVED_SUBJECTS: [&str; 5] =
    [MASTERS, "system:apiserver", "system:trireme", "kube-apiserver", "kube-apiserver-kubelet-client"];

/// Why a signer rejects a request. The text becomes the message of its condition `Failed`.
#[derive(Debug, thiserror::Error)]
pub enum SignerError {
    #[error("{0}")]
    Malformed(anyhow::Error),
    #[error("invalid usage for client certificate: {0}")]
    InvalidClientUsage(String),
    #[error("missing required usage for client certificate: {CLIENT_AUTH}")]
    MissingClientUsage,
    #[error("usages did not match [{}]", expected.join(" "))]
    WrongUsages { expected: Vec<&'static str> },
    #[error("subject organization is not {NODES}")]
    WrongOrganization,
    #[error("subject common name does not begin with system:node:")]
    WrongCommonName,
    #[error("{} subjectAltName is required", .0.join(" or "))]
    MissingNameType(&'static [&'static str]),
    #[error("{0} subjectAltNames are not allowed")]
    ForbiddenNameType(&'static str),
    #[error("the DNS name {0:?} has a wildcard or an invalid character")]
    InvalidDnsName(String),
    #[error("{0:?} is reserved for the masters of the cluster")]
    Reserved(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Signer {
    Client,
    NodeClient,
    NodeServer,
}

impl Signer {
    pub fn named(name: &str) -> Option<Self> {
        match name {
            "kubernetes.io/kube-apiserver-client" => Some(Self::Client),
            "kubernetes.io/kube-apiserver-client-kubelet" => Some(Self::NodeClient),
            "kubernetes.io/kubelet-serving" => Some(Self::NodeServer),
            _ => None,
        }
    }

    /// Verifies a request, and checks it against the rules of the signer. A server's request also needs [`check_server_names`].
    pub fn accept(self, der: &[u8], usages: &[&str]) -> Result<VerifiedRequest, SignerError> {
        let request = VerifiedRequest::from_der(der).map_err(SignerError::Malformed)?;
        match self {
            Self::Client => check_client_usages(usages)?,
            Self::NodeClient => check_node(&request, usages, CLIENT_AUTH, &[])?,
            Self::NodeServer => check_node(&request, usages, "server auth", &["DNS", "IP"])?,
        }
        check_reserved(&request)?;
        Ok(request)
    }
}

fn check_client_usages(usages: &[&str]) -> Result<(), SignerError> {
    for usage in usages {
        if *usage != CLIENT_AUTH && !KEY_USAGES.contains(usage) {
            return Err(SignerError::InvalidClientUsage((*usage).to_owned()));
        }
    }
    if usages.contains(&CLIENT_AUTH) { Ok(()) } else { Err(SignerError::MissingClientUsage) }
}

/// A request needs a name of one of `name_types`, if there are any, and may have no others.
fn check_node(
    request: &VerifiedRequest,
    usages: &[&str],
    purpose: &'static str,
    name_types: &'static [&'static str],
) -> Result<(), SignerError> {
    if request.organizations().ne([NODES]) {
        return Err(SignerError::WrongOrganization);
    }
    let types: BTreeSet<&'static str> = request.alternative_names.iter().map(name_type).collect();
    if !name_types.is_empty() && !name_types.iter().any(|needed| types.contains(needed)) {
        return Err(SignerError::MissingNameType(name_types));
    }
    if let Some(other) = types.iter().find(|found| !name_types.contains(found)) {
        return Err(SignerError::ForbiddenNameType(other));
    }
    if !request.common_name().starts_with("system:node:") {
        return Err(SignerError::WrongCommonName);
    }
    let [signature, optional] = KEY_USAGES;
    let expected = BTreeSet::from([signature, optional, purpose]);
    let given: BTreeSet<&str> = usages.iter().copied().chain([optional]).collect();
    if given != expected {
        return Err(SignerError::WrongUsages { expected: expected.into_iter().collect() });
    }
    Ok(())
}

fn name_type(name: &AlternativeName) -> &'static str {
    match name {
        AlternativeName::Dns(_) => "DNS",
        AlternativeName::Email(_) => "Email",
        AlternativeName::Ip(_) => "IP",
        AlternativeName::Uri(_) => "URI",
    }
}

/// As TLS libraries compare it.
fn canonical(dns_name: &str) -> String {
    dns_name.trim_end_matches('.').to_ascii_lowercase()
}

/// Kubernetes has several CAs. Here one also certifies the masters to each other, and to the etcd API.
fn check_reserved(request: &VerifiedRequest) -> Result<(), SignerError> {
    for subject in request.organizations().chain([request.common_name()]) {
        if RESERVED_SUBJECTS.contains(&subject) || subject.starts_with("trireme:") {
            return Err(SignerError::Reserved(subject.to_owned()));
        }
    }
    for name in &request.alternative_names {
        let AlternativeName::Dns(name) = name else { continue };
        if name.contains(|letter: char| letter == '*' || !letter.is_ascii_graphic()) {
            return Err(SignerError::InvalidDnsName(name.clone()));
        }
        if canonical(name).ends_with(".trireme.internal") {
            return Err(SignerError::Reserved(name.clone()));
        }
    }
    Ok(())
}

/// Rejects the names and addresses at which clients expect the API.
pub fn check_server_names(names: &[AlternativeName], masters: &Subject) -> Result<(), SignerError> {
    for name in names {
        match name {
            AlternativeName::Dns(name) if is_api_name(&canonical(name), masters) => {
                return Err(SignerError::Reserved(name.clone()));
            }
            AlternativeName::Ip(address) => {
                let address = address.to_canonical();
                if address.is_loopback() || address.is_unspecified() || masters.addresses.contains(&address) {
                    return Err(SignerError::Reserved(address.to_string()));
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn is_api_name(name: &str, masters: &Subject) -> bool {
    let is_service = API_NAMES.contains(&name) || name.starts_with("kubernetes.default.svc.");
    is_service || masters.dns_names.iter().any(|own| covers(&canonical(own), name))
}

fn covers(pattern: &str, name: &str) -> bool {
    pattern.strip_prefix('*').map_or(pattern == name, |domain| name.ends_with(domain))
}
