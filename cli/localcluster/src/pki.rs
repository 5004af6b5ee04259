//! The certificates of a local cluster. `trireme up` issues them, the supervisor renews them.

use std::{
    net::{IpAddr, Ipv4Addr},
    path::PathBuf,
    sync::Arc,
};

use anyhow::Result;
use jiff::Timestamp;
use tokio_util::sync::CancellationToken;
use trireme_primitives::clock::Clock;
use trireme_transport::certificates::{
    self, CertificateAuthority, CertificateIssuer, KeyDir, Lifetime,
    renew::{Renewal, Renewed, Which},
};

use crate::{
    kubeconfig,
    layout::Layout,
    spec::{ClusterSpec, NetworkMode},
};

/// The name of the administrator's certificate.
const ADMIN: &str = "admin";
/// The address of the `kubernetes` Service in the default range. Client libraries in pods connect to it, and not to a name.
pub const API_SERVICE_ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(10, 96, 0, 1));

/// Creates the CA, the certificates of every process and the kubeconfig, unless they exist and are still usable.
pub fn issue(layout: &Layout, spec: &ClusterSpec, now: Timestamp) -> Result<()> {
    let ca = CertificateAuthority::open(&layout.pki(), now)?;
    let files = KeyDir::new(&layout.pki());
    let _lock = files.lock()?;
    let issuing = CertificateIssuer { ca: &ca, lifetime: spec.certificate_lifetime.unwrap_or_default(), now };
    let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
    for master in &spec.masters {
        let mut addresses = vec![loopback, master.api.ip(), master.peer.ip()];
        if spec.network != NetworkMode::Shared {
            addresses.push(spec.bridge_address());
        }
        addresses.dedup();
        addresses.push(API_SERVICE_ADDRESS);
        issuing.master(&layout.process_pki(&master.name), &master.name, &spec.cluster_id, &addresses, &[])?;
    }
    for node in &spec.nodes {
        issuing.node(&layout.process_pki(&node.name), &node.name, &[node.address, loopback])?;
    }
    issuing.admin(&layout.pki())?;
    let existing = kubeconfig::read(&layout.kubeconfig())?;
    let text = kubeconfig::merge(&existing, &kubeconfig::servers(spec), ca.certificate(), &files.read(ADMIN)?);
    // Replace a kubeconfig that cannot be parsed.
    let text = text.or_else(|_| kubeconfig::merge("", &kubeconfig::servers(spec), ca.certificate(), &files.read(ADMIN)?))?;
    certificates::write_private(&layout.kubeconfig(), text.as_bytes())
}

/// Removes the context of a removed master from the kubeconfig. `spec` is the cluster without that master.
pub fn remove_context(layout: &Layout, spec: &ClusterSpec, master: &str) -> Result<()> {
    let files = KeyDir::new(&layout.pki());
    let _lock = files.lock()?;
    let existing = kubeconfig::read(&layout.kubeconfig())?;
    match kubeconfig::remove_server(&existing, master, &kubeconfig::servers(spec))? {
        Some(text) => certificates::write_private(&layout.kubeconfig(), text.as_bytes()),
        None => Ok(()),
    }
}

/// The directories with a cluster's certificates, each with the name of its owner: `admin` or a process.
pub fn dirs(layout: &Layout, spec: &ClusterSpec) -> Vec<(String, PathBuf)> {
    let processes = spec.process_names().map(|name| (name.to_owned(), layout.process_pki(name)));
    std::iter::once((ADMIN.to_owned(), layout.pki())).chain(processes).collect()
}

/// Renews the certificates of `owners` (processes or `admin`; all if empty), and updates the administrator's kubeconfig.
pub fn renew(
    layout: &Layout,
    spec: &ClusterSpec,
    owners: &[String],
    which: Which,
    lifetime: Option<Lifetime>,
    now: Timestamp,
) -> Result<Renewed> {
    let ca = CertificateAuthority::load(&layout.pki())?;
    let files = KeyDir::new(&layout.pki());
    let _lock = files.lock()?;
    let renewal = Renewal { ca: &ca, which, lifetime, now };
    let mut renewed = Renewed::default();
    for (owner, dir) in dirs(layout, spec) {
        if owners.is_empty() || owners.contains(&owner) {
            match KeyDir::new(&dir).names() {
                Ok(names) => renewal.dir(&dir, &names, &mut renewed),
                Err(error) => renewed.failures.push(format!("{error:#}")),
            }
        }
    }
    // Even if the administrator's certificate was not renewed now: an earlier renewal may have been interrupted at this point.
    let existing = kubeconfig::read(&layout.kubeconfig())?;
    if let Some(text) = kubeconfig::renew(&existing, kubeconfig::AdminUser::Named, &files.read(ADMIN)?)? {
        certificates::write_private(&layout.kubeconfig(), text.as_bytes())?;
    }
    Ok(renewed)
}

/// Renews certificates when they are due, until `shutdown`. `spec` returns the current spec of the cluster.
pub async fn renew_periodically(
    layout: Layout,
    spec: impl Fn() -> Arc<ClusterSpec>,
    clock: Arc<dyn Clock>,
    shutdown: CancellationToken,
) {
    loop {
        let layout = layout.clone();
        let spec = spec();
        let now = clock.now();
        let pause = certificates::renew::renew_and_log(move || renew(&layout, &spec, &[], Which::Due, None, now)).await;
        if shutdown.run_until_cancelled(tokio::time::sleep(pause)).await.is_none() {
            return;
        }
    }
}
