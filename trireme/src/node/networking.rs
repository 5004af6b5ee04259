//! The parts of a node that carry traffic to pods: routes, the rules for Services, load balancer addresses, the cluster's DNS,
//! network policies, the gateway, and the probes that find lost machines.

use std::{net::SocketAddr, sync::Arc};

use futures::future::{join, join3};
use kube::Client;
use rustls::ClientConfig;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trireme_containers::network::NetworkError;
use trireme_controlloop::{Informers, ObjectKey, RecorderSink, client::Masters};
use trireme_gateway::node::MetricsRequests;
use trireme_network::{
    Avoided, AvoidedReceiver, NodeNetwork, VETH_PREFIX,
    dns::{self, DnsConfig, SERVICE_NAME, SERVICE_NAMESPACE, serve_dns},
    drill::{self, DrillConfig},
    follow_nodes, load_balancer,
    policy::{self, Enforcer},
    reachability::{self, ReachabilityConfig},
    services::{self, ServicesConfig},
};
use trireme_primitives::{clock::SystemClock, zones::FAILOVER_PART};

use super::{firewall, gateway};
use crate::{
    parts::{DNS, LOAD_BALANCERS, SERVICES, is_enabled},
    random_seed::{random_seed, short_seed},
    settings::NodeSettings,
};

/// What must exist before the agent starts its first pod.
pub struct Networking {
    /// The built-in pod network, if the node uses it.
    pub network: Option<Arc<NodeNetwork>>,
    pub enforcer: Option<Enforcer>,
    pub gateway_metrics: MetricsRequests,
}

/// Runs all of them until `shutdown`, except the disabled ones.
pub async fn run(
    client: Client,
    masters: &Masters,
    tls: ClientConfig,
    informers: &Informers,
    settings: &NodeSettings,
    Networking { network, enforcer, gateway_metrics }: Networking,
    shutdown: &CancellationToken,
) {
    let pod_interface_prefix = network.is_some().then(|| VETH_PREFIX.to_owned());
    let enabled = |part| is_enabled(&settings.disable, part);
    let has_built_in_network = network.is_some();
    let (avoid, avoided) = watch::channel(Arc::default());
    let probing = async {
        if enabled(FAILOVER_PART) {
            let probes = probe(probe_config(settings), informers, client.clone(), avoid);
            let config = DrillConfig {
                node_name: settings.name.clone(),
                node_address: settings.address,
                masters: settings.masters.clone(),
                tls,
            };
            let drills = drill::run(config, informers, client.clone());
            shutdown.run_until_cancelled(join3(probes, drills, leave_lost_masters(masters, avoided.clone()))).await;
        } else if let Err(error) = reachability::remove_crossing_rules().await {
            tracing::warn!(%error, "failed to remove the counters of traffic to other zones");
        }
    };
    let opening = async {
        if has_built_in_network {
            firewall::warn_of_obstacles().await;
            if enabled(DNS) {
                shutdown.run_until_cancelled(firewall::keep_open_for_dns()).await;
            }
        }
    };
    let routes = async {
        if let Some(network) = network {
            follow_nodes(informers.get(), settings.name.clone(), network, shutdown.clone()).await;
        }
    };
    let forwarding = async {
        if enabled(SERVICES) {
            let dns = enabled(DNS).then(|| ObjectKey::new(SERVICE_NAMESPACE, SERVICE_NAME));
            let answered_here = dns.into_iter().collect();
            let masters =
                settings.masters.iter().filter_map(|master| master.parse().ok()).map(|it: SocketAddr| it.ip()).collect();
            let config = ServicesConfig {
                node_name: settings.name.clone(),
                answered_here,
                pod_interface_prefix,
                masters,
                avoided: avoided.clone(),
            };
            let events = RecorderSink::new(Arc::new(SystemClock));
            let recorder = events.recorder("kube-proxy").on_host(&settings.name);
            let rules = services::run(informers, config, recorder, Arc::new(SystemClock), shutdown.clone());
            tokio::join!(rules, events.run(client.clone(), shutdown.clone()));
        } else if let Err(error) = services::remove_rules().await {
            tracing::warn!(%error, "failed to remove the old rules for Services");
        }
    };
    let balancing = async {
        if enabled(LOAD_BALANCERS) {
            load_balancer::follow_services(
                informers.clone(),
                settings.name.clone(),
                settings.address,
                avoided.clone(),
                shutdown.clone(),
            )
            .await;
        } else if let Err(error) = load_balancer::withdraw_all(settings.address).await {
            tracing::warn!(%error, "failed to release the addresses of load balancers");
        }
    };
    let naming = async {
        if enabled(DNS) {
            let config = DnsConfig {
                domain: settings.cluster_domain.clone(),
                avoided: avoided.clone(),
                ..DnsConfig::new(settings.data_dir.join("dns.json"), random_seed())
            };
            serve_dns(config, informers, Arc::new(SystemClock), shutdown.clone()).await;
        } else if let Err(error) = dns::prepare_node(&[]).await {
            tracing::warn!(%error, "pods on this node may not reach the cluster's DNS server");
        }
    };
    let enforcing = async {
        if let Some(enforcer) = enforcer {
            shutdown.run_until_cancelled(enforcer.run()).await;
        } else if has_built_in_network && let Err(error) = policy::remove_rules().await {
            tracing::warn!(%error, "failed to remove the old rules for network policies");
        }
    };
    let routing = gateway::run(client.clone(), informers, settings, avoided.clone(), gateway_metrics, shutdown);
    tokio::join!(routes, forwarding, balancing, naming, opening, probing, enforcing, routing);
}

/// Simulated pods have no traffic. Their node only probes, and only if it has a machine that others could miss.
pub async fn run_hollow(
    client: Client,
    masters: &Masters,
    informers: &Informers,
    settings: &NodeSettings,
    shutdown: &CancellationToken,
) {
    if is_enabled(&settings.disable, FAILOVER_PART) && !settings.address.is_loopback() {
        let config = ReachabilityConfig { is_hollow: true, ..probe_config(settings) };
        let (avoid, avoided) = watch::channel(Arc::default());
        let probes = probe(config, informers, client, avoid);
        shutdown.run_until_cancelled(join(probes, leave_lost_masters(masters, avoided))).await;
    }
}

async fn probe(config: ReachabilityConfig, informers: &Informers, client: Client, avoid: watch::Sender<Arc<Avoided>>) {
    let socket = reachability::open_socket(config.is_ipv4, short_seed() as u32).await;
    reachability::run(config, &socket, informers, client, Arc::new(SystemClock), avoid).await;
}

/// This node's master may be in a lost zone: the node's own zone has none, or that one was restarted. The leader needs this
/// node's report to replace the pods of that zone.
pub async fn leave_lost_masters(masters: &Masters, mut avoided: AvoidedReceiver) {
    while avoided.changed().await.is_ok() {
        let is_any_silent = !avoided.borrow_and_update().silent.names.is_empty();
        if is_any_silent {
            masters.leave_if_unreachable().await;
        }
    }
}

fn probe_config(settings: &NodeSettings) -> ReachabilityConfig {
    let is_ipv4 = settings.address.is_ipv4();
    ReachabilityConfig { node_name: settings.name.clone(), is_ipv4, is_hollow: false }
}

/// Removes what these parts have set in the kernel. It stays when an agent stops, so that traffic goes on.
pub async fn remove(settings: &NodeSettings, network: Option<Arc<NodeNetwork>>) -> Result<(), NetworkError> {
    trireme_gateway::node::remove(&gateway::dir(settings)).await?;
    policy::remove_rules().await?;
    services::remove_rules().await?;
    reachability::remove_crossing_rules().await?;
    drill::end_isolation().await?;
    load_balancer::withdraw_all(settings.address).await?;
    dns::prepare_node(&[]).await?;
    firewall::close_for_dns().await?;
    match network {
        Some(network) => network.remove().await,
        None => Ok(()),
    }
}
