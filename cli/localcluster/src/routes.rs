//! How this machine reaches the pods and Services of a local cluster.
//!
//! Without their own routes, connections to their addresses would leave the machine through its default gateway. So both ranges
//! are unreachable at first. Each node's pods get a route as soon as the node has its pod range, and Services are reached through
//! one of the ready nodes. A range that this machine uses for something else has none of these routes, even if that use starts
//! later.

use std::{collections::BTreeMap, net::IpAddr, sync::Arc, time::Duration};

use anyhow::Result;
use futures::StreamExt;
use k8s_openapi::api::core::v1::Node;
use kube::{Api, Client, api::ListParams};
use sha2::{Digest, Sha256};
use tokio::time::{Instant, interval_at};
use tokio_util::sync::CancellationToken;
use tracing::warn;
use trireme_controlloop::{ObjectKey, Update, object_stream::follow, retry::Retry};
use trireme_primitives::ip_cidr::IpCidr;

use crate::{
    ip::ip,
    spec::{ClusterSpec, NetworkMode},
};

/// The address ranges of every local cluster: the masters' defaults.
const RANGES: [Range; 2] = [PODS, SERVICES];
const PODS: Range = Range { addresses: IpCidr::PODS, purpose: "pods", longest_prefix: 24 };
const SERVICES: Range = Range { addresses: IpCidr::SERVICES, purpose: "Services", longest_prefix: 12 };
/// The metrics of local clusters' routes start here. They are high, so that the kernel prefers every other route to a range.
const LOWEST_METRIC: u32 = 1 << 31;
/// A wider route is a default route in disguise, as VPNs make them.
const SHORTEST_PREFIX: u8 = 8;
/// How often to check whether this machine uses a range itself, and to try routes again that could not be set.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// Addresses that this machine reaches through the nodes, unless it uses them itself.
#[derive(Clone, Copy, Debug)]
struct Range {
    addresses: IpCidr,
    purpose: &'static str,
    /// The longest prefix of our routes to the range. Another program's route takes precedence if its prefix is at least as long.
    longest_prefix: u8,
}

/// A range of the cluster that this machine uses for something else. It is left alone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeInUse {
    pub range: IpCidr,
    /// What has addresses in the range: `pods` or `Services`.
    pub purpose: &'static str,
    /// What this machine uses it for.
    pub user: String,
}

/// The ranges that this machine uses for something else. Their pods and Services can be reached only from inside the cluster.
pub async fn ranges_in_use() -> Result<Vec<RangeInUse>> {
    let routes = ip(&["-4", "route", "show"]).await?;
    let name_servers = name_servers();
    let in_use = RANGES.iter().filter_map(|range| {
        let user = user(*range, &routes, &name_servers)?;
        Some(RangeInUse { range: range.addresses, purpose: range.purpose, user })
    });
    Ok(in_use.collect())
}

/// As [`ranges_in_use`]. Logs those that are not in `before`.
async fn check_ranges(before: Vec<RangeInUse>) -> Vec<RangeInUse> {
    let now = match ranges_in_use().await {
        Ok(now) => now,
        Err(error) => {
            warn!("failed to check which addresses this machine uses; retrying: {error:#}");
            return before;
        }
    };
    for RangeInUse { range, purpose, user } in now.iter().filter(|in_use| !before.contains(in_use)) {
        warn!(%range, user, "this machine uses the addresses of {purpose} itself; they can be reached only from inside the cluster");
    }
    now
}

/// What this machine uses the range for, given its routes and name servers.
fn user(range: Range, routes: &str, name_servers: &[IpAddr]) -> Option<String> {
    if let Some(address) = name_servers.iter().find(|address| range.addresses.contains(**address)) {
        return Some(format!("the name server {address}"));
    }
    let conflicts = |route: &&str| {
        let is_ours = metric_of(route).is_some_and(|metric| metric >= LOWEST_METRIC);
        destination(route).is_some_and(|other| {
            let overlaps = other.contains(range.addresses.first()) || range.addresses.contains(other.first());
            !is_ours && overlaps && (SHORTEST_PREFIX..range.longest_prefix).contains(&other.prefix_length())
        })
    };
    routes.lines().find(conflicts).map(|route| format!("the route `{}`", route.trim()))
}

fn metric_of(route: &str) -> Option<u32> {
    route.split_whitespace().skip_while(|word| *word != "metric").nth(1)?.parse().ok()
}

/// The metric that marks the routes of one cluster, because all clusters have the same ranges.
fn metric(spec: &ClusterSpec) -> String {
    let digest = Sha256::digest(&spec.cluster_id);
    let number = u32::from_be_bytes([digest[0], digest[1], digest[2], digest[3]]);
    (number | LOWEST_METRIC).to_string()
}

/// Makes connections from this machine to pods and Services fail at once where there is no better route.
pub async fn refuse(spec: &ClusterSpec) -> Result<()> {
    let in_use = ranges_in_use().await?;
    for range in RANGES.iter().filter(|range| in_use.iter().all(|in_use| in_use.range != range.addresses)) {
        refuse_range(spec, range.addresses).await?;
    }
    Ok(())
}

async fn refuse_range(spec: &ClusterSpec, range: IpCidr) -> Result<()> {
    ip(&["route", "replace", "unreachable", &range.to_string(), "metric", &metric(spec)]).await?;
    Ok(())
}

/// As [`refuse`], inside a new network namespace of a node, whose default route leads to this machine.
pub async fn refuse_in(namespace: &str) -> Result<()> {
    ip(&["-n", namespace, "route", "add", "unreachable", &IpCidr::PODS.to_string()]).await?;
    // The node's own connections to Services need a route, because the kernel looks for one before it chooses the pod. All other
    // packets have the address of their pod here, unless there is no such Service.
    let services = IpCidr::SERVICES.to_string();
    ip(&["-n", namespace, "rule", "add", "iif", "lo", "to", &services, "lookup", "main", "priority", "100"]).await?;
    ip(&["-n", namespace, "rule", "add", "to", &services, "unreachable", "priority", "101"]).await?;
    Ok(())
}

/// Removes the cluster's routes.
pub async fn remove(spec: &ClusterSpec) -> Result<()> {
    // Without `ip`, there are no routes to remove.
    let Ok(existing) = existing_routes(spec).await else { return Ok(()) };
    delete(spec, &existing).await
}

/// Where connections from this machine to each range go: to the node with this address, or nowhere.
type Routes = BTreeMap<IpCidr, Option<IpAddr>>;

/// Routes the pods of each node through the node's address, and Services through one node. Follows the nodes until `shutdown`.
///
/// Does nothing without root. No route changes before the first complete list of Nodes. After a failure, the routes are applied
/// again at the next event or periodic check.
pub async fn follow_nodes(spec: Arc<ClusterSpec>, client: Client, shutdown: CancellationToken) {
    if !nix::unistd::geteuid().is_root() {
        return;
    }
    let retry = Retry::new(&spec.cluster_id, 0);
    let mut updates = std::pin::pin!(follow::<Node>(Api::all(client), ListParams::default(), retry));
    let mut nodes: BTreeMap<String, Node> = BTreeMap::new();
    let mut is_listed = false;
    let mut in_use = check_ranges(Vec::new()).await;
    let mut next_check = interval_at(Instant::now() + CHECK_INTERVAL, CHECK_INTERVAL);
    let mut applied = None;
    let mut former = None;
    loop {
        let services = service_node(&spec, nodes.values(), former);
        let wanted = routes(pod_routes(&spec, nodes.values()), services, &in_use);
        if is_listed && applied.as_ref() != Some(&wanted) {
            former = services;
            match apply(&spec, &wanted).await {
                Ok(()) => applied = Some(wanted),
                Err(error) => {
                    warn!("failed to set the routes to pods and Services; retrying: {error:#}");
                    applied = None;
                }
            }
        }
        tokio::select! {
            update = updates.next() => match update {
                // Others, such as thousands of hollow nodes, have no address to route to.
                Some(Update::Present(node)) if address_of(&spec, &node).is_none() => {}
                Some(Update::Present(node)) => drop(nodes.insert(ObjectKey::of(&node).name, node)),
                Some(Update::Gone { key, .. }) => drop(nodes.remove(&key.name)),
                Some(Update::Listed) => is_listed = true,
                None => return,
            },
            _ = next_check.tick() => in_use = check_ranges(in_use).await,
            () = shutdown.cancelled() => return,
        }
    }
}

/// The address at which this machine reaches a node, if the node has one of its own.
fn address_of(spec: &ClusterSpec, node: &Node) -> Option<IpAddr> {
    let found = spec.nodes.iter().find(|own| Some(&own.name) == node.metadata.name.as_ref())?;
    (spec.network != NetworkMode::Shared).then_some(found.address)
}

/// The address of the node behind each pod range. Ignores a Node whose range is not within the range for pods.
fn pod_routes<'a>(spec: &ClusterSpec, nodes: impl Iterator<Item = &'a Node>) -> BTreeMap<IpCidr, IpAddr> {
    let routes = nodes.filter_map(|node| {
        let address = address_of(spec, node)?;
        let spec = node.spec.as_ref()?;
        let mut ranges = spec.pod_cidrs.iter().flatten().chain(&spec.pod_cidr).filter_map(|range| range.parse().ok());
        let range: IpCidr = ranges.next()?;
        let is_for_pods = IpCidr::PODS.contains(range.first()) && IpCidr::PODS.contains(range.last());
        is_for_pods.then_some((range, address))
    });
    routes.collect()
}

/// The node that forwards connections to Services: the former one if it is still ready, because connections would break
/// otherwise.
fn service_node<'a>(spec: &ClusterSpec, nodes: impl Iterator<Item = &'a Node>, former: Option<IpAddr>) -> Option<IpAddr> {
    let ready: Vec<IpAddr> = nodes.filter(|node| is_ready(node)).filter_map(|node| address_of(spec, node)).collect();
    former.filter(|former| ready.contains(former)).or_else(|| ready.first().copied())
}

/// The cluster's routes, except to ranges that this machine uses itself.
fn routes(pods: BTreeMap<IpCidr, IpAddr>, services: Option<IpAddr>, in_use: &[RangeInUse]) -> Routes {
    let unused = [(PODS.addresses, None), (SERVICES.addresses, services)];
    let routes = unused.into_iter().chain(pods.into_iter().map(|(range, node)| (range, Some(node))));
    routes.filter(|(range, _)| !in_use.iter().any(|in_use| in_use.range.contains_range(*range))).collect()
}

/// Makes `wanted` the only routes of the cluster.
async fn apply(spec: &ClusterSpec, wanted: &Routes) -> Result<()> {
    let mut stale = existing_routes(spec).await?;
    stale.retain(|range| !wanted.contains_key(range));
    delete(spec, &stale).await?;
    for (range, node) in wanted {
        let Some(node) = node else {
            refuse_range(spec, *range).await?;
            continue;
        };
        // This also replaces a route that makes the range unreachable, because it has the same metric.
        let range = range.to_string();
        let node = node.to_string();
        ip(&["route", "replace", &range, "via", &node, "dev", &spec.bridge_name(), "metric", &metric(spec)]).await?;
    }
    Ok(())
}

/// The ranges to which the cluster has routes.
async fn existing_routes(spec: &ClusterSpec) -> Result<Vec<IpCidr>> {
    let metric = metric(spec);
    let routes = ip(&["-4", "route", "show"]).await?;
    let own = routes.lines().filter(|route| route.split_whitespace().any(|word| word == metric));
    Ok(own.filter_map(destination).collect())
}

async fn delete(spec: &ClusterSpec, ranges: &[IpCidr]) -> Result<()> {
    for range in ranges {
        ip(&["route", "delete", &range.to_string(), "metric", &metric(spec)]).await?;
    }
    Ok(())
}

/// The range in a line of `ip route`, which may start with the route's type.
fn destination(route: &str) -> Option<IpCidr> {
    route.split_whitespace().take(2).find_map(|word| word.parse().ok())
}

/// The name servers of this machine.
fn name_servers() -> Vec<IpAddr> {
    parse_name_servers(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
}

fn parse_name_servers(resolv_conf: &str) -> Vec<IpAddr> {
    resolv_conf.lines().filter_map(|line| line.strip_prefix("nameserver")?.trim().parse().ok()).collect()
}

fn is_ready(node: &Node) -> bool {
    let mut conditions = node.status.iter().flat_map(|status| status.conditions.iter().flatten());
    conditions.any(|condition| condition.type_ == "Ready" && condition.status == "True")
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use trireme_containers::choice::RuntimeChoice;

    use super::*;
    use crate::spec::ClusterOptions;

    fn spec() -> ClusterSpec {
        let options = ClusterOptions {
            masters: 1,
            nodes: 2,
            zones: vec!["zone-a".into()],
            runtime: RuntimeChoice::Embedded,
            port_base: 6443,
            network: NetworkMode::Nodes,
            node_grace_seconds: None,
            certificate_lifetime: None,
            disabled: Vec::new(),
            api_switches: Default::default(),
            encrypt_pods: false,
            node_capacity: None,
        };
        ClusterSpec::new(&options, "0123456789".into(), 7)
    }

    #[test]
    fn only_pod_ranges_of_known_nodes_are_routed() {
        let node = |name: &str, range: Option<&str>| -> Node {
            serde_json::from_value(json!({ "metadata": { "name": name }, "spec": { "podCIDR": range } })).unwrap()
        };
        let cases = [
            ("node-1", Some("10.244.3.0/24"), Some("100.64.7.2")),
            ("node-2", Some("10.244.0.0/24"), Some("100.64.7.3")),
            ("node-2", None, None),
            ("node-2", Some("0.0.0.0/1"), None),
            ("node-2", Some("192.0.2.0/24"), None),
            ("node-2", Some("10.244.0.0/8"), None),
            ("somewhere-else", Some("10.244.5.0/24"), None),
        ];
        for (name, range, address) in cases {
            let expected: BTreeMap<IpCidr, IpAddr> = range
                .zip(address)
                .map(|(range, address)| (range.parse().unwrap(), address.parse().unwrap()))
                .into_iter()
                .collect();
            assert_eq!(pod_routes(&spec(), [node(name, range)].iter()), expected, "{name} {range:?}");
        }
    }

    #[test]
    fn services_stay_with_their_node_while_it_is_ready() {
        let node = |name: &str, ready: &str| -> Node {
            let conditions = json!([{ "type": "Ready", "status": ready }]);
            serde_json::from_value(json!({ "metadata": { "name": name }, "status": { "conditions": conditions } })).unwrap()
        };
        let first = "100.64.7.2";
        let second = "100.64.7.3";
        for (first_ready, second_ready, former, expected) in [
            ("True", "True", None, Some(first)),
            ("True", "True", Some(second), Some(second)),
            ("True", "Unknown", Some(second), Some(first)),
            ("False", "True", Some(first), Some(second)),
            ("False", "Unknown", Some(first), None),
        ] {
            let nodes = [node("node-1", first_ready), node("node-2", second_ready), node("somewhere-else", "True")];
            let address = |text: Option<&str>| text.map(|text| text.parse::<IpAddr>().unwrap());
            assert_eq!(service_node(&spec(), nodes.iter(), address(former)), address(expected), "{nodes:?}");
        }
    }

    #[test]
    fn ranges_that_the_machine_uses_are_found() {
        let server = [IpAddr::from([10, 96, 0, 53])];
        for (range, route, name_servers, in_use) in [
            (PODS, "default via 192.0.2.1 dev eth0", &[][..], false),
            (PODS, "10.0.0.0/8 dev tun0 scope link", &[], true),
            (SERVICES, "10.0.0.0/8 dev tun0 scope link", &[], true),
            (PODS, "10.244.16.0/20 dev eth1 proto kernel scope link", &[], true),
            (PODS, "10.244.0.0/24 dev cni0 proto kernel scope link", &[], false),
            (SERVICES, "10.100.0.0/16 dev eth1", &[], false),
            (PODS, "0.0.0.0/1 via 10.8.0.1 dev tun0", &[], false),
            (PODS, "unreachable 10.244.0.0/16 metric 4026531840", &[], false),
            (PODS, "192.0.2.0/24 dev eth0", &server, false),
            (SERVICES, "192.0.2.0/24 dev eth0", &server, true),
        ] {
            assert_eq!(user(range, route, name_servers).is_some(), in_use, "{} {route}", range.purpose);
        }
    }

    #[test]
    fn ranges_in_use_have_no_routes() {
        let node: IpAddr = "100.64.7.2".parse().unwrap();
        let pods = BTreeMap::from([("10.244.1.0/24".parse().unwrap(), node)]);
        let vpn = |range: &Range| RangeInUse { range: range.addresses, purpose: range.purpose, user: "a VPN".into() };
        let ranges = |in_use: &[Range]| -> Vec<String> {
            let in_use: Vec<RangeInUse> = in_use.iter().map(vpn).collect();
            routes(pods.clone(), Some(node), &in_use).keys().map(ToString::to_string).collect()
        };
        assert_eq!(ranges(&[]), ["10.96.0.0/12", "10.244.0.0/16", "10.244.1.0/24"]);
        assert_eq!(ranges(&[PODS]), ["10.96.0.0/12"]);
        assert_eq!(ranges(&[SERVICES]), ["10.244.0.0/16", "10.244.1.0/24"]);
        assert_eq!(ranges(&RANGES), [""; 0]);
    }

    #[test]
    fn destinations_and_name_servers_are_parsed() {
        let cases = [
            ("unreachable 10.244.0.0/16 metric 4026531840", Some("10.244.0.0/16")),
            ("10.244.1.0/24 via 100.64.7.2 metric 4026531840", Some("10.244.1.0/24")),
            ("default via 192.0.2.1 dev eth0", None),
        ];
        for (route, range) in cases {
            assert_eq!(destination(route), range.map(|range| range.parse().unwrap()), "{route}");
        }
        assert_eq!(
            parse_name_servers("search x\nnameserver 10.96.0.10\nnameserver fd00::1\n"),
            ["10.96.0.10", "fd00::1"].map(|text| text.parse::<IpAddr>().unwrap())
        );
    }
}
