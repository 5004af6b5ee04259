//! The slices that mirror an Endpoints object. One slice has all addresses of a subset and family.

use std::{collections::BTreeMap, net::IpAddr};

use k8s_openapi::{
    api::{
        core::v1::{EndpointAddress, EndpointPort, Endpoints},
        discovery::v1::{Endpoint, EndpointConditions},
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use trireme_controlloop::meta::{name, uid};
use trireme_primitives::ip_family::IpFamily;

use crate::{
    endpoint_slice::plan::{Desired, Identity, MANAGED_BY, SERVICE_NAME, SliceGroup, SliceTemplate},
    endpoints::{
        backends::{TRIGGER_TIME, TargetPort},
        subsets::repack,
    },
};

pub const MANAGER: &str = "endpointslicemirroring-controller.k8s.io";
/// As kube-controller-manager's `--mirroring-max-endpoints-per-subset`.
pub const MAX_ADDRESSES_PER_SUBSET: usize = 1000;
/// An Endpoints object can have a billion pairs of address and port. Mirroring needs memory for each. This is enough for the
/// addresses of a full subset with a hundred ports each.
pub const MAX_BYTES: usize = 32 << 20;
/// The memory that a pair needs besides its address.
const PAIR_BYTES: usize = 128;

const SKIP_MIRROR: &str = "endpointslice.kubernetes.io/skip-mirror";
/// Endpoints with this annotation are the lock of a leader election.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// Whether the Endpoints ask to be mirrored.
pub fn is_mirrored(endpoints: &Endpoints) -> bool {
    let labels = endpoints.metadata.labels.as_ref();
    let annotations = endpoints.metadata.annotations.as_ref();
    labels.and_then(|labels| labels.get(SKIP_MIRROR)).is_none_or(|skip| skip != "true")
        && annotations.is_none_or(|annotations| !annotations.contains_key(LEADER))
}

/// How much memory mirroring needs at most: each port may get a slice of its own, with copies of its addresses and of the
/// metadata.
pub fn needed_bytes(endpoints: &Endpoints) -> usize {
    let mut ports = 0_usize;
    let mut pairs = 0_usize;
    let mut largest_address = 0;
    for subset in endpoints.subsets.iter().flatten() {
        let subset_ports = subset.ports.as_ref().map_or(0, Vec::len).max(1);
        ports += subset_ports;
        for address in subset.addresses.iter().chain(&subset.not_ready_addresses).flatten() {
            pairs += subset_ports;
            largest_address = largest_address.max(json_bytes(address));
        }
    }
    pairs.saturating_mul(PAIR_BYTES + largest_address).saturating_add(ports * json_bytes(&template(endpoints).metadata))
}

fn json_bytes(value: &impl serde::Serialize) -> usize {
    serde_json::to_vec(value).map_or(0, |json| json.len())
}

/// The endpoints of the slices, and how many addresses were left out because their subset has too many.
pub fn desired(endpoints: &Endpoints) -> (Desired, usize) {
    let mut desired = Desired::new();
    let mut skipped = 0;
    for subset in repack(endpoints.subsets.as_deref().unwrap_or_default()) {
        let mut ports: Vec<TargetPort> = subset.ports.iter().flatten().map(target_port).collect();
        ports.sort();
        let ready = subset.addresses.iter().flatten().map(|address| (address, true));
        let addresses: Vec<_> =
            ready.chain(subset.not_ready_addresses.iter().flatten().map(|address| (address, false))).collect();
        skipped += addresses.len().saturating_sub(MAX_ADDRESSES_PER_SUBSET);
        let mut by_family: BTreeMap<IpFamily, BTreeMap<Identity, Endpoint>> = BTreeMap::new();
        for (address, is_ready) in addresses.into_iter().take(MAX_ADDRESSES_PER_SUBSET) {
            // The API server accepts only valid addresses.
            let Ok(ip) = address.ip.parse::<IpAddr>() else { continue };
            let uid = address.target_ref.as_ref().and_then(|target| target.uid.clone()).unwrap_or_default();
            let endpoint = endpoint(address, ip.to_string(), is_ready);
            by_family.entry(IpFamily::of(ip)).or_default().insert((ip.to_string(), uid), endpoint);
        }
        for (family, endpoints) in by_family {
            desired.entry(SliceGroup { family, ports: ports.clone() }).or_default().extend(endpoints);
        }
    }
    (desired, skipped)
}

fn target_port(port: &EndpointPort) -> TargetPort {
    TargetPort {
        name: port.name.clone().filter(|name| !name.is_empty()),
        protocol: port.protocol.clone().unwrap_or_else(|| "TCP".to_owned()),
        port: port.port,
        app_protocol: port.app_protocol.clone(),
    }
}

fn endpoint(address: &EndpointAddress, ip: String, is_ready: bool) -> Endpoint {
    Endpoint {
        addresses: vec![ip],
        conditions: Some(EndpointConditions { ready: Some(is_ready), ..EndpointConditions::default() }),
        hostname: address.hostname.clone().filter(|hostname| !hostname.is_empty()),
        node_name: address.node_name.clone(),
        target_ref: address.target_ref.clone(),
        ..Endpoint::default()
    }
}

/// The metadata of the slices: the labels and annotations of the Endpoints, with few exceptions.
pub fn template(endpoints: &Endpoints) -> SliceTemplate {
    let own_name = name(&endpoints.metadata);
    let own = [(SERVICE_NAME, own_name), (MANAGED_BY, MANAGER)].map(|(key, value)| (key.to_owned(), value.to_owned()));
    let labels = endpoints.metadata.labels.clone().unwrap_or_default().into_iter().chain(own).collect();
    let mut annotations: BTreeMap<String, String> = endpoints.metadata.annotations.clone().unwrap_or_default();
    annotations.retain(|key, _| key != TRIGGER_TIME && key != LAST_APPLIED);
    let owner = OwnerReference {
        api_version: "v1".to_owned(),
        kind: "Endpoints".to_owned(),
        name: own_name.to_owned(),
        uid: uid(&endpoints.metadata).to_owned(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    };
    let metadata = ObjectMeta {
        generate_name: Some(format!("{own_name}-")),
        namespace: endpoints.metadata.namespace.clone(),
        labels: Some(labels),
        annotations: Some(annotations),
        owner_references: Some(vec![owner]),
        ..ObjectMeta::default()
    };
    SliceTemplate { metadata, max_endpoints: MAX_ADDRESSES_PER_SUBSET }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn endpoints(subsets: Value) -> Endpoints {
        serde_json::from_value(json!({"metadata": {"name": "db", "namespace": "n", "uid": "e"}, "subsets": subsets})).unwrap()
    }

    /// Each slice as `family ports: addresses`, with `!` before addresses that are not ready.
    fn shown(subsets: Value) -> Vec<String> {
        let show = |(group, endpoints): (SliceGroup, BTreeMap<_, Endpoint>)| {
            let ports: Vec<String> = group.ports.iter().map(|port| port.port.to_string()).collect();
            let address = |endpoint: &Endpoint| {
                let mark = if endpoint.conditions.as_ref().unwrap().ready == Some(true) { "" } else { "!" };
                format!("{mark}{}", endpoint.addresses[0])
            };
            let addresses: Vec<String> = endpoints.values().map(address).collect();
            format!("{} {}: {}", group.family, ports.join("+"), addresses.join(" "))
        };
        desired(&endpoints(subsets)).0.into_iter().map(show).collect()
    }

    #[test]
    fn subsets_become_slices() {
        let port = |number: u16| json!([{"name": format!("p{number}"), "port": number}]);
        let cases = [
            (json!([{"addresses": [{"ip": "10.1.2.3"}], "ports": [{"port": 80}]}]), vec!["IPv4 80: 10.1.2.3"]),
            (
                json!([{"addresses": [{"ip": "10.1.2.3"}], "notReadyAddresses": [{"ip": "10.1.2.4"}, {"ip": "fd00::1"}], "ports": port(80)}]),
                vec!["IPv4 80: 10.1.2.3 !10.1.2.4", "IPv6 80: !fd00::1"],
            ),
            // Ports with the same addresses belong to one slice.
            (
                json!([{"addresses": [{"ip": "10.1.2.3"}], "ports": port(80)}, {"addresses": [{"ip": "10.1.2.3"}], "ports": port(81)}]),
                vec!["IPv4 80+81: 10.1.2.3"],
            ),
            // An address that is listed as both is not ready.
            (
                json!([{"addresses": [{"ip": "10.1.2.3"}], "ports": port(80)}, {"notReadyAddresses": [{"ip": "10.1.2.3"}], "ports": port(80)}]),
                vec!["IPv4 80: !10.1.2.3"],
            ),
            (json!([{"addresses": [{"ip": "10.1.2.3"}]}]), vec!["IPv4 : 10.1.2.3"]),
            (json!(null), vec![]),
        ];
        for (subsets, expected) in cases {
            assert_eq!(shown(subsets.clone()), expected, "{subsets}");
        }
    }

    #[test]
    fn surplus_addresses_are_counted() {
        let addresses: Vec<Value> =
            (0..1100).map(|number| json!({"ip": format!("10.1.{}.{}", number / 250, number % 250)})).collect();
        let (desired, skipped) = desired(&endpoints(json!([{"addresses": addresses, "ports": [{"port": 80}]}])));
        assert_eq!((desired.values().map(BTreeMap::len).sum::<usize>(), skipped), (MAX_ADDRESSES_PER_SUBSET, 100));
    }

    #[test]
    fn some_endpoints_are_not_mirrored() {
        let with = |metadata: Value| is_mirrored(&serde_json::from_value(json!({ "metadata": metadata })).unwrap());
        assert!(with(json!({})));
        assert!(with(json!({"labels": {SKIP_MIRROR: "false"}})));
        assert!(!with(json!({"labels": {SKIP_MIRROR: "true"}})));
        assert!(!with(json!({"annotations": {LEADER: "{}"}})));
    }

    #[test]
    fn long_texts_count_for_each_copy() {
        let ports: Vec<Value> = (1..=1000).map(|port| json!({"port": port})).collect();
        let with_uid =
            |uid: &str| endpoints(json!([{"addresses": [{"ip": "10.1.2.3", "targetRef": {"uid": uid}}], "ports": ports}]));
        let long = "x".repeat(100_000);
        assert!(needed_bytes(&with_uid("short")) < MAX_BYTES);
        assert!(needed_bytes(&with_uid(&long)) > MAX_BYTES);
        let mut annotated = with_uid("short");
        annotated.metadata.annotations = Some([("note".to_owned(), long)].into());
        assert!(needed_bytes(&annotated) > MAX_BYTES);
    }
}
