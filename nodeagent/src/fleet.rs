//! Runs many hollow nodes in one process, for benchmarks at scale.

use std::{net::IpAddr, ops::Range, sync::Arc, time::Duration};

use kube::Client;
use tokio::{runtime::Handle, task::JoinSet};
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::hollow::{HollowConfig, HollowRuntime};
use trireme_primitives::clock::Clock;

use crate::{agent, agent::NodeAgentError, capacity::allocatable::Capacity, config::NodeAgentConfig};

const CAPACITY: Capacity = Capacity { cpu_millis: 8000, memory_bytes: 32 << 30, ephemeral_storage_bytes: 100 << 30 };
/// Simulated containers never change without an event, and checking them makes no request. It would only take CPU time
/// from masters on the same machine.
const RESYNC_INTERVAL: Duration = Duration::from_secs(24 * 3600);

#[derive(Clone, Debug)]
pub struct FleetConfig {
    pub zone: String,
    /// How often each node renews its Lease, and checks its conditions.
    pub heartbeat: Duration,
    /// The time between the starts of two nodes.
    pub pause: Duration,
    pub sends_events: bool,
    /// For the pods. Connections and heartbeats stay on the runtime that runs the fleet.
    pub pod_threads: Handle,
}

/// Runs a node named `hollow-<number>` for each number, until the future is dropped. `connect` makes the client of the node with
/// a name.
///
/// # Errors
/// If one of the agents cannot start.
pub async fn run_hollow_fleet<E: From<NodeAgentError>>(
    numbers: Range<u32>,
    fleet: &FleetConfig,
    connect: impl Fn(&str) -> Result<Client, E>,
    clock: Arc<dyn Clock>,
) -> Result<(), E> {
    let shutdown = CancellationToken::new();
    let _stop_on_drop = shutdown.clone().drop_guard();
    let mut agents = JoinSet::new();
    for number in numbers {
        let config = NodeAgentConfig { pod_threads: Some(fleet.pod_threads.clone()), ..node_config(fleet, number) };
        let runtime = Arc::new(HollowRuntime::new(HollowConfig::default(), Arc::clone(&clock)));
        agents.spawn(agent::run(connect(&config.name)?, config, runtime, Arc::clone(&clock), shutdown.child_token()));
        tokio::time::sleep(fleet.pause).await;
    }
    while let Some(ended) = agents.join_next().await {
        ended.unwrap_or_else(|failure| std::panic::resume_unwind(failure.into_panic()))?;
    }
    Ok(())
}

pub fn fleet_node_name(number: u32) -> String {
    format!("hollow-{number}")
}

fn node_config(fleet: &FleetConfig, number: u32) -> NodeAgentConfig {
    // Nothing listens at these addresses. They are on the loopback interface, so that a call to a node never leaves the machine.
    let address = IpAddr::V4((0x7F40_0001 + (number & 0x1F_FFFF)).into());
    let mut config = NodeAgentConfig::new(fleet_node_name(number), address);
    config.zone.clone_from(&fleet.zone);
    config.capacity = Some(CAPACITY);
    config.lease_renew_interval = fleet.heartbeat;
    config.lease_duration = fleet.heartbeat * 4;
    config.resync_interval = RESYNC_INTERVAL;
    config.status_check_interval = fleet.heartbeat;
    config.labels.insert("trireme.io/hollow".to_owned(), "true".to_owned());
    config.sends_events = fleet.sends_events;
    config.seed = number.into();
    config
}
