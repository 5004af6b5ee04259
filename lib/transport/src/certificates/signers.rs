//! Which CertificateSigningRequests the built-in signers accept. No I/O.

use std::collections::BTreeSet;

use super::{API_NAMES, AlternativeName, Subject, VerifiedRequest};
use crate::identity::{MASTERS, NODES};

const KEY_USAGES: [&str; 2] = ["digital signature", "key encipherment"];
const CLIENT_AUTH: &str = "client auth";
/// The users and groups of masters, besides those that start with `trireme:`.
const RESERVED_SUBJECTS: [&str; 5] =
    [MASTERS, "system:apiserver", "system:trireme", "kube-apiserver", "kube-apiserver-kubelet-client"];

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
    pub fn accept(self, der: &[u8], usages: &[&str]) -> Result<VerifiedRequest, String> {
        let request = VerifiedRequest::from_der(der).map_err(|error| error.to_string())?;
        match self {
            Self::Client => check_client_usages(usages)?,
            Self::NodeClient => check_node(&request, usages, CLIENT_AUTH, &[])?,
            Self::NodeServer => check_node(&request, usages, "server auth", &["DNS", "IP"])?,
        }
        check_reserved(&request)?;
        Ok(request)
    }
}

fn check_client_usages(usages: &[&str]) -> Result<(), String> {
    match usages.iter().copied().find(|usage| *usage != CLIENT_AUTH && !KEY_USAGES.contains(usage)) {
        Some(other) => Err(format!("invalid usage for client certificate: {other}")),
        None if usages.contains(&CLIENT_AUTH) => Ok(()),
        None => Err(format!("missing required usage for client certificate: {CLIENT_AUTH}")),
    }
}

/// A request needs a name of one of `name_types`, if there are any, and may have no others.
fn check_node(request: &VerifiedRequest, usages: &[&str], purpose: &str, name_types: &[&str]) -> Result<(), String> {
    let type_of = |name: &AlternativeName| match name {
        AlternativeName::Dns(_) => "DNS",
        AlternativeName::Email(_) => "Email",
        AlternativeName::Ip(_) => "IP",
        AlternativeName::Uri(_) => "URI",
    };
    let types: BTreeSet<&str> = request.alternative_names.iter().map(type_of).collect();
    let [signature, optional] = KEY_USAGES;
    let expected = BTreeSet::from([signature, optional, purpose]);
    if request.organizations().ne([NODES]) {
        Err(format!("subject organization is not {NODES}"))
    } else if !name_types.is_empty() && !name_types.iter().any(|needed| types.contains(needed)) {
        Err(format!("{} subjectAltName is required", name_types.join(" or ")))
    } else if let Some(other) = types.iter().find(|found| !name_types.contains(found)) {
        Err(format!("{other} subjectAltNames are not allowed"))
    } else if !request.common_name().starts_with("system:node:") {
        Err("subject common name does not begin with system:node:".to_owned())
    } else if expected != usages.iter().copied().chain([optional]).collect() {
        Err(format!("usages did not match [{}]", Vec::from_iter(expected).join(" ")))
    } else {
        Ok(())
    }
}

fn reserved(name: &str) -> String {
    format!("{name:?} is reserved for the masters of the cluster")
}

/// As TLS libraries compare it.
fn canonical(dns_name: &str) -> String {
    dns_name.trim_end_matches('.').to_ascii_lowercase()
}

/// Kubernetes has several CAs. Here one also certifies the masters to each other, and to the etcd API.
fn check_reserved(request: &VerifiedRequest) -> Result<(), String> {
    let mut subjects = request.organizations().chain([request.common_name()]);
    if let Some(name) = subjects.find(|name| RESERVED_SUBJECTS.contains(name) || name.starts_with("trireme:")) {
        return Err(reserved(name));
    }
    request.alternative_names.iter().try_for_each(|name| match name {
        AlternativeName::Dns(name) if name.contains(|letter: char| letter == '*' || !letter.is_ascii_graphic()) => {
            Err(format!("the DNS name {name:?} has a wildcard or an invalid character"))
        }
        AlternativeName::Dns(name) if canonical(name).ends_with(".trireme.internal") => Err(reserved(name)),
        _ => Ok(()),
    })
}

/// Refuses the names and addresses at which clients expect the API.
pub fn check_server_names(names: &[AlternativeName], masters: &Subject) -> Result<(), String> {
    let is_master = |name: &str| {
        let is_service = API_NAMES.contains(&name) || name.starts_with("kubernetes.default.svc.");
        is_service || masters.dns_names.iter().any(|own| covers(&canonical(own), name))
    };
    names.iter().try_for_each(|name| match name {
        AlternativeName::Dns(name) if is_master(&canonical(name)) => Err(reserved(name)),
        AlternativeName::Ip(address) => {
            let address = address.to_canonical();
            let is_master = address.is_loopback() || address.is_unspecified() || masters.addresses.contains(&address);
            if is_master { Err(reserved(&address.to_string())) } else { Ok(()) }
        }
        _ => Ok(()),
    })
}

fn covers(pattern: &str, name: &str) -> bool {
    pattern.strip_prefix('*').map_or(pattern == name, |domain| name.ends_with(domain))
}
