//! Validates a Service. The values that the API server allocates may still be missing.

use std::collections::HashSet;

use serde_json::{Value, json};
use trireme_primitives::{ip_family::IpFamily, names};
use trireme_schema::json::Json;

use super::{
    ip_families::POLICIES,
    service_type::{
        is_externally_accessible, is_headless, is_health_checked, is_load_balancer, may_have_node_ports, needs_cluster_ip,
    },
};
use crate::{
    builtin::networking::{load_balancer, ports},
    features::Gate,
    registry::Context,
    validation::{Field, ip},
};

const MAX_AFFINITY_SECONDS: i64 = 86_400;
const TOPOLOGY_MODE: &str = "service.kubernetes.io/topology-mode";
const TOPOLOGY_HINTS: &str = "service.kubernetes.io/topology-aware-hints";
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const ONLY_LOAD_BALANCERS: &str = "may only be used when `type` is 'LoadBalancer'";
const FIXED: &str = "may not change once set";

pub fn validate(service: &Field, old: Option<&Value>, context: &Context) {
    let spec = service.at("spec");
    let earlier_errors = service.error_count();
    if needs_cluster_ip(&spec) {
        validate_cluster_ips(&spec);
    }
    // Kubernetes reports these errors alone, because they prevent the allocation.
    if service.error_count() > earlier_errors {
        return;
    }
    match old {
        Some(old) => validate_change(&spec, &old["spec"]),
        None if context.gates.is_on(Gate::RelaxedServiceNameValidation) => {}
        None => service.at("metadata.name").optional_syntax(names::is_dns1035_label),
    }
    let old = old.unwrap_or(&Value::Null);
    validate_topology_annotations(service);
    validate_type(&spec);
    validate_ports(&spec, old);
    spec.at("selector").labels();
    let stored: HashSet<&str> = old.at("spec.externalIPs").texts().collect();
    for address in spec.at("externalIPs").each().filter(|address| !stored.contains(address.text())) {
        if address.ip() {
            address.syntax(ip::is_endpoint_ip);
        }
    }
    validate_source_ranges(service, old);
    validate_routing(&spec);
    warn(service, &spec);
}

fn validate_cluster_ips(spec: &Field) {
    let addresses = spec.at("clusterIPs");
    let families = spec.at("ipFamilies");
    if !spec.has("clusterIP") && !addresses.is_zero() {
        addresses.invalid("must be empty when `clusterIP` is not specified");
    } else if spec.has("clusterIP") && addresses.require() && addresses[0] != spec["clusterIP"] {
        addresses.invalid("first value must match `clusterIP`");
    }
    for family in families.each() {
        family.one_of(&["IPv4", "IPv6"]);
    }
    Field::distinct(families.each());
    spec.at("ipFamilyPolicy").optional_one_of(POLICIES);
    let count = addresses.items().len();
    let starts_with_none = addresses[0] == "None";
    if starts_with_none && count > 1 {
        addresses.invalid("'None' must be the first and only value");
    }
    let valid = addresses.each().skip(starts_with_none.into()).filter(Field::ip).count();
    if count > 2 {
        addresses.invalid("may only hold up to 2 values");
    }
    if valid < count {
        return;
    }
    if count > 1 && !ip::is_dual_stack(addresses.texts()) {
        addresses.invalid("may specify no more than one IP for each IP family");
    }
    for (index, (address, family)) in addresses.each().zip(families.texts()).enumerate() {
        if IpFamily::from_name(family).is_some_and(|family| address.text().parse().map(IpFamily::of) != Ok(family)) {
            address.invalid(format!("expected an {family} value as indicated by `ipFamilies[{index}]`"));
        }
    }
}

/// A second address can be added or removed. The addresses that stay cannot change, and they fix the families.
fn validate_change(spec: &Field, old: &Value) {
    let addresses = spec.at("clusterIPs");
    let families = spec.at("ipFamilies");
    if needs_cluster_ip(spec) {
        let changed = addresses.each().zip(old["clusterIPs"].items()).filter(|(new, old)| new.value() != *old);
        for (address, _) in changed {
            address.with(&addresses).invalid(FIXED);
        }
        if !is_headless(spec) && !is_headless(old) && families.texts().zip(old["ipFamilies"].texts()).any(|(new, old)| new != old)
        {
            families.index(0).with(&families).invalid(FIXED);
        }
    }
    if is_load_balancer(spec) && is_load_balancer(old) && spec["loadBalancerClass"] != old["loadBalancerClass"] {
        spec.at("loadBalancerClass").invalid(FIXED);
    }
    if is_health_checked(spec) && is_health_checked(old) && spec["healthCheckNodePort"] != old["healthCheckNodePort"] {
        spec.at("healthCheckNodePort").forbidden("field is immutable");
    }
}

fn validate_topology_annotations(service: &Field) {
    let annotations = service.at("metadata.annotations");
    let Some(hints) = annotations.get(TOPOLOGY_HINTS) else { return };
    service.warn(format!("annotation {TOPOLOGY_HINTS} is deprecated, please use {TOPOLOGY_MODE} instead"));
    if annotations.get(TOPOLOGY_MODE).is_some_and(|mode| mode != hints) {
        annotations.key(TOPOLOGY_MODE).invalid(format!("must match annotations[{TOPOLOGY_HINTS}] when both are specified"));
    }
}

fn validate_type(spec: &Field) {
    spec.at("type").one_of(&["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"]);
    if !needs_cluster_ip(spec) {
        forbid_fields(spec, &["clusterIPs", "ipFamilies", "ipFamilyPolicy"], "may not be set for ExternalName services");
        let name = spec.at("externalName");
        name.with(&name.text().strip_suffix('.').unwrap_or(name.text()).into()).required_syntax(names::is_dns1123_subdomain);
    } else if !is_headless(spec) {
        spec.at("ports").require();
    } else if may_have_node_ports(spec) {
        spec.at("clusterIPs").index(0).invalid(format!("may not be set to 'None' for {} services", spec["type"].text()));
    }
    if is_load_balancer(spec) {
        spec.at("loadBalancerClass").optional_syntax(names::is_qualified_name);
    } else {
        forbid_fields(spec, &["allocateLoadBalancerNodePorts", "loadBalancerClass"], ONLY_LOAD_BALANCERS);
    }
}

fn forbid_fields(spec: &Field, names: &[&'static str], why: &str) {
    for field in names.iter().filter_map(|name| spec.given(name)) {
        field.forbidden(why);
    }
}

fn validate_ports(spec: &Field, old: &Value) {
    let all = spec.at("ports");
    ports::validate_numbered(&all);
    Field::distinct(all.each().filter_map(|port| port.given("name")));
    let mut numbers = HashSet::new();
    let mut node_ports = HashSet::new();
    for port in all.each() {
        let protocol = port.at("protocol").text();
        port.at("targetPort").port();
        if !numbers.insert((protocol, port["port"].int())) {
            port.with(&json!({ "port": port["port"], "protocol": protocol, "targetPort": 0 })).duplicate();
        }
        let Some(node_port) = port.given("nodePort") else { continue };
        if spec["type"] == "ClusterIP" {
            node_port.forbidden("may not be used when `type` is 'ClusterIP'");
        }
        if !node_ports.insert((protocol, node_port.int())) {
            // Kubernetes' allocator finds this first in a new Service.
            if old.is_null() { node_port.invalid("provided port is already allocated") } else { node_port.duplicate() }
        }
    }
}

/// Ranges that are stored already may have a form that is now refused.
fn validate_source_ranges(service: &Field, old: &Value) {
    let ranges = service.shown_as("spec.LoadBalancerSourceRanges").with(service.value().at("spec.loadBalancerSourceRanges"));
    let annotation = service.at("metadata.annotations").key(SOURCE_RANGES);
    let effective = if ranges.is_null() { &annotation } else { &ranges };
    if !effective.is_null() && !is_load_balancer(&service["spec"]) {
        effective.forbidden(ONLY_LOAD_BALANCERS);
    }
    let stored: HashSet<&str> = old.at("spec.loadBalancerSourceRanges").texts().map(str::trim).collect();
    let added = ranges.each().filter(|range| !stored.contains(range.text().trim()));
    for range in added {
        range.syntax_of(range.text().trim(), ip::is_cidr);
    }
    if !effective.text().trim().is_empty() && *annotation != old.at("metadata.annotations")[SOURCE_RANGES] {
        for range in annotation.text().split(',') {
            annotation.syntax_of(range.trim(), ip::is_cidr);
        }
    }
}

fn validate_routing(spec: &Field) {
    spec.at("sessionAffinity").one_of(&["ClientIP", "None"]);
    let timeout = spec.given("sessionAffinityConfig.clientIP.timeoutSeconds");
    if let Some(seconds) = timeout.filter(|seconds| !(1..=MAX_AFFINITY_SECONDS).contains(&seconds.int())) {
        seconds.invalid(format!("must be greater than 0 and less than {MAX_AFFINITY_SECONDS}"));
    }
    match spec.given("externalTrafficPolicy") {
        Some(policy) if is_externally_accessible(spec) => policy.one_of(&["Cluster", "Local"]),
        Some(policy) => policy.invalid("may only be set for externally-accessible services"),
        None => {}
    }
    match spec.given("healthCheckNodePort") {
        Some(port) if is_health_checked(spec) => port.port(),
        Some(port) => port.invalid("may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'"),
        None => {}
    }
    spec.at("internalTrafficPolicy").optional_one_of(&["Cluster", "Local"]);
    spec.at("trafficDistribution").optional_one_of(&["PreferClose", "PreferSameZone", "PreferSameNode"]);
}

fn warn(service: &Field, spec: &Value) {
    let headless = is_headless(spec);
    let alias = !needs_cluster_ip(spec);
    let external = spec.has("externalIPs");
    let warnings = [
        (headless && spec.has("loadBalancerIP"), "loadBalancerIP is ignored for headless services"),
        (headless && external, "externalIPs is ignored for headless services"),
        (headless && spec["sessionAffinity"] != "None", "SessionAffinity is ignored for headless services"),
        (external && !headless && !alias, "externalIPs is deprecated and may no longer be implemented in some clusters"),
        (external && alias, "externalIPs is ignored when spec.type is \"ExternalName\""),
        (!alias && spec.has("externalName"), "externalName is ignored when spec.type is not \"ExternalName\""),
        (
            spec["trafficDistribution"] == "PreferClose",
            "trafficDistribution: \"PreferClose\" is deprecated; use \"PreferSameZone\"",
        ),
    ];
    for (_, text) in warnings.iter().filter(|(applies, _)| *applies) {
        service.warn(format!("spec.{text}"));
    }
}

pub fn validate_status(service: &Field, _: &Value, _: &Context) {
    let Some(points) = service.given(load_balancer::INGRESS) else { return };
    if !is_load_balancer(&service["spec"]) {
        return points.forbidden("may only be used when `spec.type` is 'LoadBalancer'");
    }
    load_balancer::validate(service);
    for point in points.each() {
        let mode = point.at("ipMode");
        match (point.has("ip"), point.has("ipMode")) {
            (true, false) => mode.missing("must be specified when `ip` is set"),
            (false, true) => mode.forbidden("may not be specified when `ip` is not set"),
            _ => mode.optional_one_of(&["Proxy", "VIP"]),
        }
    }
}
