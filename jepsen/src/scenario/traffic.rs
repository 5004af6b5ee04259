//! Requests to the Services of a scenario. Each one follows the rules that the nodes have at that moment.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use anyhow::Result;
use k8s_openapi::api::core::v1::Service;
use kube::{Api, Client, ResourceExt, api::ListParams};
use rand::{SeedableRng, rngs::StdRng, seq::IndexedRandom};
use tokio::time::interval;

use super::{manifests::Manifest, replicas::name_of};
use crate::simulated::{Kernel, Subnet};

pub const REQUESTS_PER_SECOND: u32 = 100;
const BATCHES_PER_SECOND: u32 = 10;
/// For the handshake, and for the request with its response.
const ROUND_TRIPS: usize = 2;
/// A lost packet would be sent again only after this time, so it fails its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// The first port of a Service, at one of its addresses.
pub struct ServiceAddress {
    /// Such as `service/web` or `loadbalancer/web`.
    name: String,
    /// The namespace and name of the Service.
    service: String,
    address: SocketAddr,
    /// Whether the clients are outside the cluster, and not on its nodes.
    is_from_outside: bool,
}

/// For each target by its name, how many requests have failed.
pub type Failures = BTreeMap<String, u32>;

/// The Services of the manifests that have a selector and a cluster IP.
pub async fn targets(client: &Client, manifests: &[Manifest]) -> Result<Vec<ServiceAddress>> {
    let own: BTreeSet<String> = manifests.iter().map(|manifest| name_of("service", &manifest.object)).collect();
    let mut targets = Vec::new();
    for service in Api::<Service>::all(client.clone()).list(&ListParams::default()).await? {
        let spec = service.spec.clone().unwrap_or_default();
        let port = spec.ports.iter().flatten().next().and_then(|port| u16::try_from(port.port).ok());
        let Some(port) = port else { continue };
        if spec.selector.is_none() || !own.contains(&name_of("service", &service)) {
            continue;
        }
        let balanced = service.status.clone().and_then(|status| status.load_balancer?.ingress?.pop()?.ip);
        for (kind, address, is_from_outside) in [("service", spec.cluster_ip, false), ("loadbalancer", balanced, true)] {
            if let Some(address) = address.and_then(|address| address.parse().ok()) {
                targets.push(ServiceAddress {
                    name: name_of(kind, &service),
                    service: format!("{}/{}", service.namespace().unwrap_or_default(), service.name_any()),
                    address: SocketAddr::new(address, port),
                    is_from_outside,
                });
            }
        }
    }
    Ok(targets)
}

/// Returns the failures of each second.
pub async fn send(subnet: &Subnet, targets: &[ServiceAddress], seconds: u64, seed: u64) -> Vec<Failures> {
    let mut random = StdRng::seed_from_u64(seed);
    let mut batches = interval(Duration::from_secs(1) / BATCHES_PER_SECOND);
    let mut by_second = Vec::new();
    for _ in 0..seconds {
        let mut failures: Failures = targets.iter().map(|target| (target.name.clone(), 0)).collect();
        for _ in 0..BATCHES_PER_SECOND {
            batches.tick().await;
            let moment = Moment::now(subnet).await;
            for target in targets {
                let results = (0..REQUESTS_PER_SECOND / BATCHES_PER_SECOND).map(|_| moment.request(target, &mut random));
                let failed = results.filter(|time| time.is_none_or(|time| time > REQUEST_TIMEOUT)).count();
                *failures.entry(target.name.clone()).or_default() += failed as u32;
            }
        }
        by_second.push(failures);
    }
    by_second
}

/// The nodes and pods at one moment.
struct Moment<'a> {
    subnet: &'a Subnet,
    /// The nodes that have power.
    nodes: Vec<Arc<Kernel>>,
    /// The node of each running pod.
    pods: BTreeMap<IpAddr, IpAddr>,
}

impl<'a> Moment<'a> {
    async fn now(subnet: &'a Subnet) -> Self {
        let nodes = subnet.kernels();
        let mut pods = BTreeMap::new();
        for node in &nodes {
            pods.extend(node.serving_pods().await.into_iter().map(|pod| (pod, node.host.address())));
        }
        Self { subnet, nodes, pods }
    }

    /// Returns how long the request takes, or `None` if it fails.
    fn request(&self, target: &ServiceAddress, random: &mut StdRng) -> Option<Duration> {
        let world = &self.subnet.world;
        let entry = if target.is_from_outside {
            self.subnet.reach(target.address.ip())?
        } else {
            // No client runs on a node that has just booted, and has no rules yet.
            let with_clients: Vec<&Arc<Kernel>> = self.nodes.iter().filter(|node| node.has_rules()).collect();
            Arc::clone(with_clients.choose(random)?)
        };
        let endpoint = *entry.endpoints(&target.service, target.address, target.is_from_outside).choose(random)?;
        let pod_node = *self.pods.get(&endpoint.ip())?;
        let mut time = Duration::ZERO;
        for _ in 0..ROUND_TRIPS {
            if target.is_from_outside {
                time += world.round_trip(self.subnet.client.address(), entry.host.address())?;
            }
            time += world.round_trip(entry.host.address(), pod_node)?;
        }
        Some(time)
    }
}
