//! Starts this machine's services, and waits until they do their work.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use http::StatusCode;
use jiff::Timestamp;
use k8s_openapi::api::{coordination::v1::Lease, core::v1::Node};
use kube::{Api, Client};
use tokio::time::{Instant, sleep, timeout};
use trireme_admin::installed::{self, API_PORT, NODE_PORT, PKI};
use trireme_controlloop::client;
use trireme_localcluster::probe;
use trireme_output::say;
use trireme_placement::{nodes::is_ready, zones::NODE_LEASE_NAMESPACE};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_transport::{certificates::TlsPaths, tls};

use crate::{
    binary,
    certificates::own_ca_bundle,
    description::{Machine, Role},
    https::Server,
    known_masters::NodeMasters,
    services::Service,
    settings,
};

/// How long a service may take. A master may have to read a large store first.
pub const READY_TIMEOUT: Duration = Duration::from_secs(180);
/// The path at which a tie-breaker tells anybody whether it is ready.
pub const READY: &str = "/readyz";
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// How the embedded runtime, containerd and CRI-O report that the CNI directory is empty. The Node has only this text.
const WITHOUT_CNI_PLUGIN: [&str; 2] = ["cni plugin not initialized", "no cni configuration file"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readiness {
    Ready,
    /// The node has registered, but has no pod network. A CNI plugin is a DaemonSet, which the user applies afterwards.
    WaitsForCniPlugin,
}

/// Starts a service unless it runs, and waits until it is ready.
pub async fn start(service: Service, machine: &Machine) -> Result<()> {
    let since = if service.is_running().await { Timestamp::UNIX_EPOCH } else { SystemClock.now() };
    service.check_settings(binary::INSTALLED).await?;
    service.start().await?;
    if wait(service, machine, since, READY_TIMEOUT).await? == Readiness::WaitsForCniPlugin {
        say!(
            "Warning: the node stays NotReady until a CNI plugin runs on it; apply the plugin's manifests, if you have not yet."
        );
    }
    Ok(())
}

/// Starts all services of the machine, and waits until they are ready.
pub async fn start_all(machine: &Machine) -> Result<()> {
    for service in machine.role.services() {
        start(*service, machine).await?;
    }
    Ok(())
}

/// Fails at once if the service exits. A node must have sent a heartbeat after `since`.
pub async fn wait(service: Service, machine: &Machine, since: Timestamp, limit: Duration) -> Result<Readiness> {
    let deadline = Instant::now() + limit;
    loop {
        check_running(service).await?;
        let checked = check(service, machine, since).await;
        let Err(error) = checked else { return checked };
        if Instant::now() >= deadline {
            return Err(error.context(format!("the {} is not ready after {limit:?}", service.name())));
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub async fn check(service: Service, machine: &Machine, since: Timestamp) -> Result<Readiness> {
    let checking = async {
        match service {
            Service::Master if machine.role == Role::TieBreaker => check_tie_breaker(machine).await.map(|()| Readiness::Ready),
            Service::Master => check_master(machine).await.map(|()| Readiness::Ready),
            Service::Node => check_node(machine, since).await,
        }
    };
    timeout(PROBE_TIMEOUT, checking).await.context("no master responds").flatten()
}

/// Whether all services of the machine run and do their work.
pub async fn is_machine_ready(machine: &Machine) -> bool {
    for service in machine.role.services() {
        if !service.is_running().await || check(*service, machine, Timestamp::UNIX_EPOCH).await.is_err() {
            return false;
        }
    }
    true
}

pub async fn check_running(service: Service) -> Result<()> {
    ensure!(service.is_running().await, "the {} has stopped: {}", service.name(), service.last_words().await);
    Ok(())
}

async fn check_master(machine: &Machine) -> Result<()> {
    let tls = Arc::new(tls::client(&installed::admin_paths()?)?);
    probe::ready(SocketAddr::new(machine.address, API_PORT), &tls, PROBE_TIMEOUT).await
}

async fn check_tie_breaker(machine: &Machine) -> Result<()> {
    let tls = Arc::new(tls::anonymous_client(&own_ca_bundle()?)?);
    Server::new(SocketAddr::new(machine.address, NODE_PORT), &machine.name, tls).get(READY).await
}

async fn check_node(machine: &Machine, since: Timestamp) -> Result<Readiness> {
    let client = node_client()?;
    let lease = match Api::<Lease>::namespaced(client.clone(), NODE_LEASE_NAMESPACE).get(&machine.name).await {
        Err(kube::Error::Api(status)) if status.code == StatusCode::UNAUTHORIZED.as_u16() => {
            bail!("the masters refuse its certificate; if this machine was removed, run `trireme join` on it again")
        }
        lease => lease?,
    };
    let renewed = lease.spec.and_then(|spec| spec.renew_time);
    ensure!(renewed.is_some_and(|time| time.0 >= since), "it sends no heartbeat");
    let node = Api::<Node>::all(client).get(&machine.name).await?;
    if is_ready(&node) {
        return Ok(Readiness::Ready);
    }
    let mut conditions = node.status.into_iter().flat_map(|status| status.conditions.unwrap_or_default());
    let message = conditions.find(|condition| condition.type_ == "Ready").and_then(|ready| ready.message).unwrap_or_default();
    if WITHOUT_CNI_PLUGIN.iter().any(|text| message.to_lowercase().contains(text)) {
        return Ok(Readiness::WaitsForCniPlugin);
    }
    bail!("{message}")
}

/// The API addresses that this machine's node uses.
pub fn masters_of_node() -> Result<Vec<String>> {
    Ok(NodeMasters::new(&settings::list(&settings::read(Service::Node)?, "masters"), &Service::Node.data_dir()).current())
}

/// A client with the certificate of this machine's node.
pub fn node_client() -> Result<Client> {
    client::connect(masters_of_node()?, tls::client(&TlsPaths::in_dir(Path::new(PKI), "node"))?)
}
