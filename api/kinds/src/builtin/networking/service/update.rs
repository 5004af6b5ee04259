//! What an update of a Service keeps and drops. Clients may leave out what the API server has allocated, and old clients do not know
//! `clusterIPs`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;
use trireme_schema::json::Json;

use super::service_type::{
    is_externally_accessible, is_health_checked, is_load_balancer, may_have_node_ports, needs_cluster_ip, needs_node_ports,
};
use crate::{
    builtin::networking::load_balancer,
    registry::{Context, Part},
};

type Property = fn(&Value) -> bool;

/// Fields that only some Services have. Those in one list are dropped together or not at all.
const DEPENDENT_FIELDS: &[(Property, &[&str])] = &[
    (needs_cluster_ip, &["clusterIP", "clusterIPs"]),
    (needs_cluster_ip, &["ipFamilies"]),
    (needs_cluster_ip, &["ipFamilyPolicy"]),
    (is_health_checked, &["healthCheckNodePort"]),
    (is_load_balancer, &["allocateLoadBalancerNodePorts"]),
    (is_load_balancer, &["loadBalancerClass"]),
    (is_externally_accessible, &["externalTrafficPolicy"]),
];
const ALLOCATED_FIELDS: &[(Property, &str)] =
    &[(needs_cluster_ip, "clusterIP"), (needs_cluster_ip, "clusterIPs"), (is_health_checked, "healthCheckNodePort")];

/// Completes the new version of a Service with values of the stored one, which is null for a new Service.
pub fn complete(new: &mut Value, old: &Value, context: &Context) {
    if context.part != Part::Main {
        return;
    }
    let spec = new.place("spec");
    let old = &old["spec"];
    keep_allocated(spec, old);
    match_cluster_ips(spec, old);
    drop_unused(spec, old);
    if !needs_cluster_ip(spec) && matches!(spec["internalTrafficPolicy"].text(), "Cluster" | "Local") {
        spec.remove_at("internalTrafficPolicy");
    }
    if !is_load_balancer(spec) {
        // The load balancer may still be there for a moment, but clients need not know.
        new.remove_at(load_balancer::INGRESS);
    }
}

fn node_ports(spec: &Value) -> BTreeSet<i64> {
    spec["ports"].items().iter().filter_map(|port| port["nodePort"].as_i64()).collect()
}

/// Keeps allocated values that the update leaves out (`patchAllocatedValues` in Kubernetes).
fn keep_allocated(new: &mut Value, old: &Value) {
    for (is_needed, name) in ALLOCATED_FIELDS {
        if is_needed(old) && is_needed(new) && !new.has(name) {
            new.copy_from(old, name);
        }
    }
    if needs_node_ports(old) && needs_node_ports(new) {
        let used = node_ports(new);
        let unused = old["ports"].items().iter().filter(|port| !used.contains(&port["nodePort"].int()));
        let by_name: BTreeMap<&str, &Value> = unused.map(|port| (port["name"].text(), port)).collect();
        for port in new.items_mut("ports").iter_mut().filter(|port| !port.has("nodePort")) {
            if let Some(old_port) = by_name.get(port["name"].text()) {
                port.copy_from(old_port, "nodePort");
            }
        }
    }
}

/// Makes `clusterIPs` follow `clusterIP` if the client has changed only the latter.
fn match_cluster_ips(new: &mut Value, old: &Value) {
    match (new["clusterIP"] == old["clusterIP"], new["clusterIPs"] == old["clusterIPs"]) {
        (true, false) if !new.has("clusterIPs") => new.copy_from(old, "clusterIPs"),
        (false, true) if new.has("clusterIP") => new.set("clusterIPs", vec![new["clusterIP"].clone()]),
        (false, true) => drop(new.remove_at("clusterIPs")),
        _ => {}
    }
}

/// Removes values that the new type of the Service does not use, unless the client has changed them too (`dropTypeDependentFields`
/// in Kubernetes).
fn drop_unused(new: &mut Value, old: &Value) {
    for (is_used, names) in DEPENDENT_FIELDS {
        if is_used(old) && !is_used(new) && names.iter().all(|name| new[name] == old[name]) {
            for name in names.iter() {
                let _ = new.remove_at(name);
            }
        }
    }
    if may_have_node_ports(old) && !may_have_node_ports(new) && node_ports(new).is_subset(&node_ports(old)) {
        for port in new.items_mut("ports").iter_mut() {
            let _ = port.remove_at("nodePort");
        }
    }
}
