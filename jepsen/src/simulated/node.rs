//! Runs a node on a simulated machine.

use std::{net::IpAddr, sync::Arc, time::Duration};

use anyhow::Result;
use kube::Client;
use parking_lot::Mutex;
use tokio::{sync::watch, time::sleep};
use tokio_util::sync::CancellationToken;
use trireme::{
    node::{agent_config, leave_lost_masters, self_fencing_config},
    parts::{LOAD_BALANCERS, SERVICES, is_enabled},
    settings::NodeSettings,
};
use trireme_controlloop::{
    Informers,
    client::{self, Masters},
};
use trireme_network::{
    Avoided, AvoidedReceiver,
    load_balancer::{HARDWARE_ADDRESS, follow_services_on},
    node_informers,
    reachability::{self, Echo, EchoReply, Echoes, ReachabilityConfig},
    services::{MIN_PAUSE, Planner, ServicesConfig},
};
use trireme_nodeagent::config::Capacity;
use trireme_placement::local_volumes;
use trireme_primitives::{clock::SystemClock, ip_cidr::IpCidr, zones::FAILOVER_PART};
use trireme_simulator::Host;
use trireme_transport::{
    certificates::TlsPaths,
    tls::{ClientCertificates, LiveCertificate},
};

use super::{
    kernel::Kernel,
    subnet::{self, SimulatedLink, Subnet},
};

/// The size of a machine, unless its settings give another one.
const CAPACITY: Capacity = Capacity { cpu_millis: 8000, memory_bytes: 32 << 30, ephemeral_storage_bytes: 100 << 30 };

/// Runs until it is dropped, or the agent fails.
pub async fn run(settings: NodeSettings, subnet: Arc<Subnet>, kernel: Arc<Kernel>, seed: u64) -> Result<()> {
    let certificate = LiveCertificate::load(&TlsPaths::in_dir(&settings.pki_dir, "node"))?;
    let masters = Masters::new(settings.masters.clone());
    let client = client::connect_node(masters.clone(), certificate.client()?, Duration::from_secs(settings.heartbeat_seconds))?;
    let never = CancellationToken::new();
    let informers = node_informers(client.clone(), never.clone(), seed);

    let mut config = agent_config(&settings, certificate.server(ClientCertificates::Optional)?);
    config.self_fencing = self_fencing_config(&settings, &informers, certificate.client()?);
    // The agent serves its API only for its peers in self-fencing. It writes no files, and its volumes exist only as objects.
    if config.self_fencing.is_none() {
        config.serving_tls = None;
    }
    config.data_dir = None;
    config.annotations.insert(local_volumes::DIRECTORY.to_owned(), Some("/var/lib/trireme-node/pods/volumes".to_owned()));
    config.annotations.insert(HARDWARE_ADDRESS.to_owned(), Some(kernel.hardware_address().to_string()));
    config.capacity = Some(settings.capacity.as_ref().map_or(CAPACITY, |amounts| amounts.resolve(CAPACITY, CAPACITY)));
    let agent = trireme_nodeagent::run(client.clone(), config, Arc::new(kernel.pods.clone()), Arc::new(SystemClock), never);

    // The socket of an earlier process is gone.
    kernel.packets.lock().clear();
    let (avoid, avoided) = watch::channel(Arc::default());
    let probing = async {
        if is_enabled(&settings.disable, FAILOVER_PART) {
            tokio::join!(
                probe(&settings, &kernel.host, &informers, &client, avoid),
                leave_lost_masters(&masters, avoided.clone())
            );
        }
        anyhow::Ok(())
    };
    let forwarding = async {
        if is_enabled(&settings.disable, SERVICES) {
            keep_rules(&settings, &kernel, &informers, avoided.clone()).await;
        }
        anyhow::Ok(())
    };
    let balancing = async {
        if is_enabled(&settings.disable, LOAD_BALANCERS) {
            let link = SimulatedLink { subnet, kernel: kernel.clone() };
            let range = IpCidr::from_first(subnet::RANGE)?;
            follow_services_on(&link, range, &informers, &settings.name, avoided.clone()).await?;
        }
        anyhow::Ok(())
    };
    tokio::try_join!(async { anyhow::Ok(agent.await?) }, probing, forwarding, balancing).map(drop)
}

async fn probe(settings: &NodeSettings, host: &Host, informers: &Informers, client: &Client, avoid: watch::Sender<Arc<Avoided>>) {
    let config = ReachabilityConfig { node_name: settings.name.clone(), is_ipv4: true, is_hollow: true };
    let echoes = SimulatedEchoes { host: host.clone(), responses: Mutex::default() };
    reachability::run(config, &echoes, informers, client.clone(), Arc::new(SystemClock), avoid).await;
}

/// Gives the kernel each new plan, as often as a real node writes its rules.
async fn keep_rules(settings: &NodeSettings, kernel: &Kernel, informers: &Informers, avoided: AvoidedReceiver) {
    let config = ServicesConfig {
        node_name: settings.name.clone(),
        answered_here: Vec::new(),
        pod_interface_prefix: None,
        masters: Vec::new(),
        avoided,
    };
    let mut planner = Planner::start(informers, config).await;
    kernel.plans.lock().clear();
    loop {
        kernel.plans.lock().extend(planner.update().plans);
        sleep(MIN_PAUSE).await;
        planner.changed().await;
    }
}

struct SimulatedEchoes {
    host: Host,
    /// Each with its time of arrival.
    responses: Mutex<Vec<(Duration, EchoReply)>>,
}

impl Echoes for SimulatedEchoes {
    fn send(&self, to: IpAddr, echo: Echo) {
        let world = self.host.world();
        if let Some(round_trip) = world.round_trip(self.host.address(), to) {
            let response = EchoReply { from: to, round_trip: (echo == Echo::Regular).then_some(round_trip) };
            self.responses.lock().push((world.elapsed() + round_trip, response));
        }
    }

    fn take_responses(&self) -> Vec<EchoReply> {
        let now = self.host.world().elapsed();
        self.responses.lock().extract_if(.., |(arrival, _)| *arrival <= now).map(|(_, response)| response).collect()
    }
}
