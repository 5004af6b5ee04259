//! This machine's certificates, and how a machine with the CA's key issues its own.

use std::{
    net::{IpAddr, SocketAddr},
    path::Path,
};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};
use serde_json::json;
use trireme_admin::installed::{API_PORT, KUBECONFIG, PKI};
use trireme_primitives::{
    clock::{Clock, SystemClock},
    names,
};
use trireme_transport::certificates::{
    API_NAMES, Certificate, CertificateAuthority, CertificateIssuer, KeyDir, Lifetime, admin_paths, write_private,
};

use crate::description::Machine;

pub fn files() -> KeyDir {
    KeyDir::new(Path::new(PKI))
}

/// The content of this machine's `ca.crt`.
pub fn own_ca_bundle() -> Result<String> {
    let path = files().certificate("ca");
    trireme_text::read_file(&path).with_context(|| format!("cannot read {}", path.display()))
}

/// Returns when the running services use the certificates that are in the files now.
pub async fn wait_until_reloaded() -> Result<()> {
    tokio::time::sleep(trireme_transport::tls::CHECK_INTERVAL * 2).await;
    Ok(())
}

pub fn api_certificate() -> Result<Certificate> {
    Certificate::parse(&files().read("api")?.certificate)
}

/// What the certificates of all masters have in common.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommonNames {
    pub addresses: Vec<IpAddr>,
    pub dns_names: Vec<String>,
    pub lifetime: Lifetime,
}

impl CommonNames {
    /// Reads them from this master's certificate, whose first address is its own.
    pub fn of_this_master(own_name: &str) -> Result<Self> {
        let api = api_certificate()?;
        let lifetime = api.lifetime();
        let mut dns_names = api.subject.dns_names;
        dns_names.retain(|name| name != own_name && !API_NAMES.contains(&name.as_str()));
        Ok(Self { addresses: api.subject.addresses.into_iter().skip(1).collect(), dns_names, lifetime })
    }

    /// `name` is a DNS name or an IP address.
    pub fn contains(&self, name: &str) -> bool {
        match name.parse() {
            Ok(address) => self.addresses.contains(&address),
            Err(_) => self.dns_names.iter().any(|known| known == name),
        }
    }

    pub fn add(&mut self, name: &str) {
        if self.contains(name) {
            return;
        }
        match name.parse() {
            Ok(address) => self.addresses.push(address),
            Err(_) => self.dns_names.push(name.to_owned()),
        }
    }

    pub fn remove(&mut self, name: &str) {
        self.addresses.retain(|address| name.parse() != Ok(*address));
        self.dns_names.retain(|known| known != name);
    }
}

/// Parses the value of `--api-name`. DNS names are the same in any case of letters, and may start with a wildcard.
pub fn parse_api_name(text: &str) -> Result<String> {
    if let Ok(address) = text.parse::<IpAddr>() {
        return Ok(address.to_string());
    }
    let name = text.trim_end_matches('.').to_lowercase();
    ensure!(
        names::is_dns1123_subdomain(name.strip_prefix("*.").unwrap_or(&name)).is_empty(),
        "it is neither a DNS name nor an address"
    );
    Ok(name)
}

/// Writes the certificates of a master and of the administrator, and a kubeconfig that follows their files. Certificates that are
/// right already stay.
pub fn issue_for_master(machine: &Machine, cluster_id: &str, names: &CommonNames, shared_address: Option<IpAddr>) -> Result<()> {
    let pki = Path::new(PKI);
    let _lock = files().lock()?;
    let issuing = CertificateIssuer { ca: &CertificateAuthority::load(pki)?, lifetime: names.lifetime, now: SystemClock.now() };
    let addresses = [&[machine.address], names.addresses.as_slice()].concat();
    issuing.master(pki, &machine.name, cluster_id, &addresses, &names.dns_names)?;
    issuing.admin(pki)?;
    let server = SocketAddr::new(shared_address.unwrap_or(machine.address), API_PORT);
    let admin = admin_paths(pki);
    let kubeconfig = json!({
        "apiVersion": "v1", "kind": "Config", "current-context": "trireme",
        "clusters": [{ "name": "trireme", "cluster": { "server": format!("https://{server}"), "certificate-authority": admin.ca } }],
        "users": [{ "name": "admin", "user": { "client-certificate": admin.certificate, "client-key": admin.key } }],
        "contexts": [{ "name": "trireme", "context": { "cluster": "trireme", "user": "admin" } }],
    });
    write_private(Path::new(KUBECONFIG), trireme_text::yaml::to_string(&kubeconfig)?.as_bytes())
}

/// Writes the certificate of the node beside a master, unless it is right already.
pub fn issue_for_own_node(machine: &Machine, second_address: Option<IpAddr>) -> Result<()> {
    let pki = Path::new(PKI);
    let _lock = files().lock()?;
    let issuing = CertificateIssuer {
        ca: &CertificateAuthority::load(pki)?,
        lifetime: api_certificate()?.lifetime(),
        now: SystemClock.now(),
    };
    let addresses: Vec<IpAddr> = [machine.address].into_iter().chain(second_address).collect();
    issuing.node(pki, &machine.name, &addresses).map(drop)
}
