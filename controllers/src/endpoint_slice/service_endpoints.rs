//! The endpoints that a Service should have: one for each pod and address family.

use std::{collections::BTreeMap, sync::Arc};

use k8s_openapi::{
    api::{
        core::v1::Service,
        discovery::v1::{Endpoint, EndpointConditions, EndpointHints, ForNode, ForZone},
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use trireme_controlloop::meta::{is_deleting, name, uid};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::ip_family::IpFamily;

use super::{
    plan::{Desired, MANAGED_BY, SERVICE_NAME, SliceGroup, SliceTemplate},
    zone_hints,
};
use crate::{
    common::{pod_status::is_ready, zones::moving::is_draining},
    endpoints::backends::{Terminating, address, families, hostname, labels, publishes_not_ready, target, target_ports},
    node_lifecycle::node_of,
};

pub const MANAGER: &str = "endpointslice-controller.k8s.io";
/// As kube-controller-manager's `--max-endpoints-per-slice`.
pub const MAX_ENDPOINTS_PER_SLICE: usize = 100;

/// What endpoints need to know about the node of a pod.
#[derive(Clone, Debug, Default)]
pub struct NodeLocation {
    pub zone: Option<String>,
}

/// The endpoints that a Service should have. `locate` returns `None` for a node that does not exist. Its pods have no endpoints,
/// unless the Service publishes all pods.
pub fn desired(service: &Service, pods: &[Arc<PodSummary>], locate: impl Fn(&str) -> Option<NodeLocation>) -> Desired {
    families(service).into_iter().flat_map(|family| desired_in(service, pods, family, &locate)).collect()
}

fn desired_in(
    service: &Service,
    pods: &[Arc<PodSummary>],
    family: IpFamily,
    locate: impl Fn(&str) -> Option<NodeLocation>,
) -> Desired {
    let mut desired = Desired::new();
    let preference = if zone_hints::is_wanted(service) { None } else { Preference::of(service) };
    for pod in pods {
        let Some(ip) = address(pod, family, Terminating::Included).map(|ip| ip.to_string()) else { continue };
        let location = node_of(pod).and_then(&locate);
        if location.is_none() && !publishes_not_ready(service) {
            continue;
        }
        let mut ports = target_ports(service, pod);
        ports.sort();
        let serving = is_ready(pod);
        let terminating = is_deleting(&pod.metadata) || is_draining(pod);
        let ready = publishes_not_ready(service) || (serving && !terminating);
        let mut endpoint = Endpoint {
            addresses: vec![ip.clone()],
            conditions: Some(EndpointConditions { ready: Some(ready), serving: Some(serving), terminating: Some(terminating) }),
            hostname: hostname(service, pod),
            node_name: node_of(pod).map(str::to_owned),
            target_ref: Some(target(pod)),
            zone: location.and_then(|location| location.zone),
            ..Endpoint::default()
        };
        if ready && let Some(preference) = preference {
            endpoint.hints = preference.hints(&endpoint);
        }
        let identity = (ip, uid(&pod.metadata).to_owned());
        desired.entry(SliceGroup { family, ports }).or_default().insert(identity, endpoint);
    }
    if desired.is_empty() {
        // One slice without endpoints shows that the controller has seen the Service.
        desired.insert(SliceGroup { family, ports: Vec::new() }, BTreeMap::new());
    }
    desired
}

/// Which endpoints a client should use, by `spec.trafficDistribution`.
#[derive(Clone, Copy)]
enum Preference {
    SameZone,
    SameNode,
}

impl Preference {
    fn of(service: &Service) -> Option<Self> {
        match service.spec.as_ref()?.traffic_distribution.as_deref()? {
            "PreferClose" | "PreferSameZone" => Some(Preference::SameZone),
            "PreferSameNode" => Some(Preference::SameNode),
            _ => None,
        }
    }

    fn hints(self, endpoint: &Endpoint) -> Option<EndpointHints> {
        let for_zones = endpoint.zone.clone().map(|name| vec![ForZone { name }]);
        let for_nodes = match self {
            Preference::SameZone => None,
            Preference::SameNode => endpoint.node_name.clone().map(|name| vec![ForNode { name }]),
        };
        (for_zones.is_some() || for_nodes.is_some()).then_some(EndpointHints { for_nodes, for_zones })
    }
}

/// The metadata of the Service's slices.
pub fn template(service: &Service) -> SliceTemplate {
    let owner = OwnerReference {
        api_version: "v1".to_owned(),
        kind: "Service".to_owned(),
        name: name(&service.metadata).to_owned(),
        uid: uid(&service.metadata).to_owned(),
        controller: Some(true),
        block_owner_deletion: Some(true),
    };
    let metadata = ObjectMeta {
        generate_name: Some(format!("{}-", name(&service.metadata))),
        namespace: service.metadata.namespace.clone(),
        labels: Some(labels(service, &[(SERVICE_NAME, name(&service.metadata)), (MANAGED_BY, MANAGER)])),
        owner_references: Some(vec![owner]),
        ..ObjectMeta::default()
    };
    SliceTemplate { metadata, max_endpoints: MAX_ENDPOINTS_PER_SLICE }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::endpoints::backends::samples::{deleting, not_ready, pod, service};

    fn zone_a(node: &str) -> Option<NodeLocation> {
        (node == "node").then(|| NodeLocation { zone: Some("zone-a".to_owned()) })
    }

    fn endpoints(service: &Service, pods: &[Arc<PodSummary>]) -> Vec<Endpoint> {
        desired(service, pods, zone_a).into_values().flat_map(BTreeMap::into_values).collect()
    }

    #[test]
    fn conditions_follow_the_pod() {
        let with = |more: Value| pod("a", "10.1.0.1", more);
        let not_ready_deleting = crate::testing::with(not_ready(), deleting());
        // Ready, serving, terminating; then the same with publishNotReadyAddresses.
        let cases = [
            (Value::Null, [true, true, false], [true, true, false]),
            (not_ready(), [false, false, false], [true, false, false]),
            (deleting(), [false, true, true], [true, true, true]),
            (not_ready_deleting, [false, false, true], [true, false, true]),
        ];
        let publishing = service(json!({"spec": {"publishNotReadyAddresses": true}}));
        for (more, plain, published) in cases {
            for (service, expected) in [(&service(Value::Null), plain), (&publishing, published)] {
                let endpoint = endpoints(service, &[with(more.clone())]).remove(0);
                let conditions = endpoint.conditions.unwrap();
                assert_eq!([conditions.ready, conditions.serving, conditions.terminating], expected.map(Some), "{more}");
            }
        }
    }

    #[test]
    fn hints_follow_the_traffic_distribution() {
        let on_node = json!({"forNodes": [{"name": "node"}], "forZones": [{"name": "zone-a"}]});
        let cases = [
            ("PreferClose", Value::Null, json!({"forZones": [{"name": "zone-a"}]})),
            ("PreferSameZone", Value::Null, json!({"forZones": [{"name": "zone-a"}]})),
            ("PreferSameNode", Value::Null, on_node),
            ("PreferSameNode", not_ready(), Value::Null),
            ("Unknown", Value::Null, Value::Null),
        ];
        for (distribution, more, expected) in cases {
            let service = service(json!({"spec": {"trafficDistribution": distribution}}));
            let endpoint = endpoints(&service, &[pod("a", "10.1.0.1", more)]).remove(0);
            assert_eq!(serde_json::to_value(endpoint.hints).unwrap(), expected, "{distribution}");
        }
    }

    #[test]
    fn each_family_has_its_own_slices() {
        let both = json!({"status": {"podIPs": [{"ip": "10.1.0.1"}, {"ip": "fd00::1"}]}});
        let pods = [pod("a", "10.1.0.1", both), pod("b", "10.1.0.2", Value::Null)];
        let dual = service(json!({"spec": {"ipFamilies": ["IPv4", "IPv6"]}}));
        let counts = |service: &Service, pods: &[Arc<PodSummary>]| {
            let desired = desired(service, pods, zone_a);
            desired.iter().map(|(group, endpoints)| (group.family, endpoints.len())).collect::<Vec<_>>()
        };
        assert_eq!(counts(&dual, &pods), [(IpFamily::V4, 2), (IpFamily::V6, 1)]);
        assert_eq!(counts(&dual, &pods[1..]), [(IpFamily::V4, 1), (IpFamily::V6, 0)], "an empty slice for IPv6");
    }

    #[test]
    fn pods_of_unknown_nodes_have_no_endpoints_unless_published() {
        let lost = [pod("a", "10.1.0.1", json!({"spec": {"nodeName": "gone"}}))];
        assert_eq!(endpoints(&service(Value::Null), &lost).len(), 0);
        assert_eq!(endpoints(&service(json!({"spec": {"publishNotReadyAddresses": true}})), &lost).len(), 1);
    }

    #[test]
    fn slices_have_the_labels_and_the_owner_that_clients_look_for() {
        let metadata = serde_json::to_value(template(&service(json!({"metadata": {"labels": {"team": "t"}}}))).metadata).unwrap();
        assert_eq!(
            metadata,
            json!({
                "generateName": "web-",
                "namespace": "n",
                "labels": {"team": "t", "kubernetes.io/service-name": "web",
                    "endpointslice.kubernetes.io/managed-by": "endpointslice-controller.k8s.io"},
                "ownerReferences": [{"apiVersion": "v1", "kind": "Service", "name": "web", "uid": "s", "controller": true,
                    "blockOwnerDeletion": true}],
            })
        );
    }
}
