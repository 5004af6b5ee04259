//! Waits until this machine's services do their work.

use std::{net::SocketAddr, path::Path, sync::Arc, time::Duration};

use anyhow::{Context, Result, bail, ensure};
use http::StatusCode;
use jiff::Timestamp;
use k8s_openapi::api::{coordination::v1::Lease, core::v1::Node};
use kube::{Api, Client};
use tokio::time::{Instant, sleep, timeout};
use trireme_admin::installed::{self, API_PORT, PKI};
use trireme_controlloop::client;
use trireme_localcluster::probe;
use trireme_placement::{nodes::is_ready, zones::NODE_LEASE_NAMESPACE};
use trireme_transport::{certificates::TlsPaths, tls};

use crate::{description::Machine, known_masters::NodeMasters, services::Service, settings};

/// How long a service may take. A master may have to read a large store first.
pub const READY_TIMEOUT: Duration = Duration::from_secs(180);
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

/// Fails at once if the service exits. A node must have sent a heartbeat after `since`.
pub async fn wait(service: Service, machine: &Machine, since: Timestamp) -> Result<Readiness> {
    let deadline = Instant::now() + READY_TIMEOUT;
    loop {
        check_running(service).await?;
        let checked = match service {
            Service::Master => check_master(machine).await.map(|()| Readiness::Ready),
            Service::Node => timeout(PROBE_TIMEOUT, check_node(machine, since)).await.context("no master responds").flatten(),
        };
        let Err(error) = checked else { return checked };
        if Instant::now() >= deadline {
            return Err(error.context(format!("the {} is not ready after {READY_TIMEOUT:?}", service.name())));
        }
        sleep(POLL_INTERVAL).await;
    }
}

pub async fn check_running(service: Service) -> Result<()> {
    ensure!(service.is_running().await, "the {} has stopped: {}", service.name(), service.last_words().await);
    Ok(())
}

async fn check_master(machine: &Machine) -> Result<()> {
    let tls = Arc::new(tls::client(&installed::admin_paths()?)?);
    probe::ready(SocketAddr::new(machine.address, API_PORT), &tls, PROBE_TIMEOUT).await
}

async fn check_node(machine: &Machine, since: Timestamp) -> Result<Readiness> {
    let client = node_client()?;
    let lease = match Api::<Lease>::namespaced(client.clone(), NODE_LEASE_NAMESPACE).get(&machine.name).await {
        Err(kube::Error::Api(status)) if status.code == StatusCode::UNAUTHORIZED.as_u16() => {
            bail!("the masters refuse its certificate; if this machine was removed, run `trireme reset`, and join it again")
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
    client::connect(masters_of_node()?, tls::client(&TlsPaths::in_folder(Path::new(PKI), "node"))?)
}
