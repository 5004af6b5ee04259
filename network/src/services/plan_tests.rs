//! Compares plans with `tests/services/plans.yaml`.

use std::{collections::BTreeMap, fmt::Write, net::IpAddr, sync::Arc};

use k8s_openapi::api::{
    core::v1::{Service, ServicePort},
    discovery::v1::EndpointSlice,
};
use serde::Deserialize;
use serde_json::{Value, json};
use trireme_controlloop::ObjectKey;

use super::{
    service_plan::{Frontend, PortAction, PortPlan, ServicePlan, TrafficPolicy, plan},
    this_node::ThisNode,
};
use crate::avoided::{Avoided, NodeSet};

const CASES: &str = include_str!("../../tests/services/plans.yaml");

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    case: String,
    #[serde(default)]
    name: String,
    #[serde(default)]
    labels: BTreeMap<String, String>,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
    spec: Value,
    #[serde(default)]
    balancer: Vec<Value>,
    #[serde(default)]
    endpoints: Vec<String>,
    then: Vec<String>,
}

impl Case {
    fn service(&self) -> Service {
        let metadata =
            json!({ "namespace": "default", "name": self.name, "labels": self.labels, "annotations": self.annotations });
        let status = json!({ "loadBalancer": { "ingress": self.balancer } });
        serde_json::from_value(json!({ "metadata": metadata, "spec": self.spec, "status": status })).unwrap()
    }
}

pub fn node() -> ThisNode {
    ThisNode {
        name: "here".to_owned(),
        zone: "east".to_owned(),
        addresses: ["172.30.0.1", "fd00::1"].map(|address| address.parse().unwrap()).into(),
        answered_here: [ObjectKey::new("default", "kube-dns")].into(),
        pod_interface_prefix: Some("trv".to_owned()),
        protected: ["10.1.0.0/24", "10.1.1.0/24", "172.30.0.100/32", "fd00:1::/64"]
            .iter()
            .map(|it| it.parse().unwrap())
            .collect(),
        avoided: Arc::new(Avoided {
            silent: nodes("silent", "10.1.8.0/24"),
            returning: nodes("returning", "10.1.9.0/24"),
            ..Avoided::default()
        }),
    }
}

fn nodes(name: &str, range: &str) -> NodeSet {
    NodeSet { names: [name.to_owned()].into(), addresses: std::iter::once(range.parse().unwrap()).collect() }
}

/// One slice for each endpoint, as the rules may not depend on how they are divided. An endpoint is `ADDRESS on NODE, DETAIL, …`.
pub fn slices(service: &Service, endpoints: &[impl AsRef<str>]) -> Vec<EndpointSlice> {
    let port = |port: &ServicePort| {
        let target = serde_json::to_value(&port.target_port).unwrap();
        json!({ "name": port.name, "protocol": port.protocol, "port": target.as_i64().unwrap_or(port.port.into()) })
    };
    let ports: Vec<Value> = service.spec.iter().flat_map(|spec| spec.ports.iter().flatten()).map(port).collect();
    let slice = |endpoint: &str| {
        let mut parts = endpoint.split(", ");
        let place = parts.next().unwrap();
        let (address, node) = place.split_once(" on ").map_or((place, None), |(address, node)| (address, Some(node)));
        let mut conditions = json!({});
        let mut hints = json!({});
        for part in parts {
            match part.split(' ').collect::<Vec<_>>()[..] {
                ["not", "ready"] => conditions = json!({ "ready": false, "serving": false, "terminating": false }),
                ["draining"] => conditions = json!({ "ready": false, "serving": true, "terminating": true }),
                ["hint", "zone", zone] => hints["forZones"] = json!([{ "name": zone }]),
                ["hint", "node", node] => hints["forNodes"] = json!([{ "name": node }]),
                _ => panic!("{part} is no detail of an endpoint"),
            }
        }
        let version = if address.parse::<IpAddr>().unwrap().is_ipv4() { "IPv4" } else { "IPv6" };
        let endpoint = json!({ "addresses": [address], "nodeName": node, "conditions": conditions, "hints": hints });
        serde_json::from_value(json!({ "addressType": version, "ports": ports, "endpoints": [endpoint] })).unwrap()
    };
    endpoints.iter().map(|endpoint| slice(endpoint.as_ref())).collect()
}

/// The plan in the form of `plans.yaml`.
fn describe(plan: &ServicePlan) -> Vec<String> {
    let frontends = plan.ports.iter().flat_map(|port| port.frontends.iter().map(|frontend| describe_frontend(port, frontend)));
    let check = plan.health_check.map(|check| format!("health check {}: {} pods", check.port, check.local_endpoints));
    frontends.chain(check).collect()
}

fn describe_frontend(port: &PortPlan, frontend: &Frontend) -> String {
    let response = |response| match response {
        PortAction::Endpoint(policy) => {
            let endpoints = if policy == TrafficPolicy::Local { &port.local_endpoints } else { &port.cluster_endpoints };
            endpoints.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
        }
        PortAction::Refuse => "refused".to_owned(),
        PortAction::Drop => "dropped".to_owned(),
        PortAction::ThisNode => "this node".to_owned(),
    };
    let inside = response(frontend.from_inside);
    let outside = response(frontend.from_outside);
    let mut text = format!("{} {}: {inside}", port.protocol.name(), frontend.address);
    if outside != inside {
        write!(text, ", outside: {outside}").unwrap();
    }
    if frontend.hides_client {
        text.push_str(", as node");
    }
    if !frontend.allowed_clients.is_empty() {
        let ranges: Vec<String> = frontend.allowed_clients.iter().map(ToString::to_string).collect();
        write!(text, ", only for {}", ranges.join(" ")).unwrap();
    }
    if let Some(seconds) = port.affinity_seconds {
        write!(text, ", kept for {seconds} s").unwrap();
    }
    text
}

#[test]
fn each_service_has_its_plan() {
    let cases: Vec<Case> = trireme_text::yaml::from_str(CASES).unwrap();
    for case in &cases {
        let service = case.service();
        let slices = slices(&service, &case.endpoints);
        assert_eq!(describe(&plan(&service, slices.iter(), &node())), case.then, "{}", case.case);
        // The slices are ordered by their names, which are random.
        let reversed = plan(&service, slices.iter().rev(), &node());
        assert_eq!(describe(&reversed), case.then, "{}, with the slices in another order", case.case);
    }
    assert!(cases.len() > 30);
}

/// An object of less than 1 MiB could otherwise use all memory of every node.
#[test]
fn a_service_with_too_many_external_addresses_and_ports_is_reached_inside_the_cluster_only() {
    let ports: Vec<Value> = (1..=1000).map(|port| json!({ "name": port.to_string(), "port": port })).collect();
    let external: Vec<String> = (0..1000).map(|number| format!("192.0.{}.{}", number / 250, number % 250 + 1)).collect();
    let spec = |count: usize| json!({ "clusterIP": "10.96.0.1", "ports": ports, "externalIPs": external[..count] });
    let frontends = |count| {
        let service: Service = serde_json::from_value(json!({ "metadata": { "name": "web" }, "spec": spec(count) })).unwrap();
        plan(&service, [].iter(), &node()).ports.iter().map(|port| port.frontends.len()).sum::<usize>()
    };
    assert_eq!(frontends(100), 101_000);
    assert_eq!(frontends(101), 1000);
}

#[test]
fn ports_addresses_and_endpoints_do_not_multiply_without_a_limit() {
    let address = |number: usize| format!("10.2.{}.{}", number / 250, number % 250 + 1);
    let endpoints: Vec<Value> = (0..1000).map(|number| json!({ "addresses": [address(number)] })).collect();
    // Ports, external IPs, the endpoints that each port gets, and its affinity.
    for (ports, external, used, affinity) in
        [(2, 0, 1000, Some(10_800)), (3, 0, 1000, None), (2000, 0, 50, None), (1, 999, 100, Some(10_800))]
    {
        let ports: Vec<Value> = (1..=ports).map(|port| json!({ "name": format!("p{port}"), "port": port })).collect();
        let external: Vec<String> = (0..external).map(address).collect();
        let spec = json!({ "clusterIP": "10.96.0.1", "ports": ports, "externalIPs": external, "sessionAffinity": "ClientIP" });
        let service = serde_json::from_value(json!({ "metadata": { "name": "web" }, "spec": spec })).unwrap();
        let slice = serde_json::from_value(json!({ "addressType": "IPv4", "ports": ports, "endpoints": endpoints })).unwrap();
        let planned = plan(&service, [slice].iter(), &node()).ports;
        assert_eq!(planned.len(), ports.len());
        planned.iter().for_each(|port| assert_eq!((port.cluster_endpoints.len(), port.affinity_seconds), (used, affinity)));
    }
}
