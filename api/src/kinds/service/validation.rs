//! Validation of services (`ValidateServiceCreate` and its siblings in Kubernetes).

use std::{collections::BTreeSet, net::IpAddr};

use k8s_openapi::api::core::v1::{Service, ServicePort, ServiceSpec};

use super::service_type::{
    is_externally_accessible, is_headless, is_health_checked, is_load_balancer, list, needs_cluster_ip, service_type, text,
};
use crate::{
    field::FieldError,
    ip_family::IpFamily,
    kinds::{endpoints::check_not_special_address, validate},
    names,
};

const TYPES: &[&str] = &["ClusterIP", "ExternalName", "LoadBalancer", "NodePort"];
/// One day.
const MAX_AFFINITY_SECONDS: i32 = 86_400;
/// The older form of `spec.loadBalancerSourceRanges`.
const SOURCE_RANGES: &str = "service.beta.kubernetes.io/load-balancer-source-ranges";
const TOPOLOGY_MODE: &str = "service.kubernetes.io/topology-mode";
const TOPOLOGY_HINTS: &str = "service.kubernetes.io/topology-aware-hints";

pub fn validate(object: &Service) -> Vec<FieldError> {
    let empty = ServiceSpec::default();
    let spec = object.spec.as_ref().unwrap_or(&empty);
    let annotation = |name: &str| object.metadata.annotations.as_ref().and_then(|annotations| annotations.get(name));
    let mut errors = Vec::new();
    if let (Some(mode), Some(hints)) = (annotation(TOPOLOGY_MODE), annotation(TOPOLOGY_HINTS))
        && mode != hints
    {
        let why = format!("must match annotations[{TOPOLOGY_HINTS}] when both are specified");
        errors.push(FieldError::invalid(format!("metadata.annotations[{TOPOLOGY_MODE}]"), mode.clone(), why));
    }
    let ports = spec.ports.as_deref().unwrap_or_default();
    if ports.is_empty() && !is_headless(spec) && service_type(spec) != "ExternalName" {
        errors.push(FieldError::required("spec.ports", ""));
    }
    errors.extend(validate_for_type(spec));
    errors.extend(validate_ports(spec, ports));
    errors.extend(validate::labels("spec.selector", spec.selector.as_ref()));
    errors.extend(validate::one_of("spec.sessionAffinity", spec.session_affinity.as_deref(), &["ClientIP", "None"]));
    let timeout = spec.session_affinity_config.as_ref().and_then(|config| config.client_ip.as_ref()?.timeout_seconds);
    if let Some(seconds) = timeout.filter(|seconds| !(1..=MAX_AFFINITY_SECONDS).contains(seconds)) {
        let why = format!("must be greater than 0 and less than {MAX_AFFINITY_SECONDS}");
        errors.push(FieldError::invalid("spec.sessionAffinityConfig.clientIP.timeoutSeconds", seconds, why));
    }
    errors.extend(validate_cluster_ips(spec));
    for (index, ip) in spec.external_ips.iter().flatten().enumerate() {
        let path = format!("spec.externalIPs[{index}]");
        errors.extend(validate::syntax(&path, ip, names::is_ip_address));
        errors.extend(check_not_special_address(&path, ip));
    }
    errors.extend(validate::one_of("spec.type", spec.type_.as_deref(), TYPES));
    errors.extend(validate_load_balancer(spec, annotation(SOURCE_RANGES)));
    errors.extend(validate_policies(spec));
    errors
}

fn validate_for_type(spec: &ServiceSpec) -> Vec<FieldError> {
    let mut errors = Vec::new();
    match service_type(spec) {
        kind @ ("LoadBalancer" | "NodePort") if is_headless(spec) => {
            let why = format!("may not be set to 'None' for {kind} services");
            errors.push(FieldError::invalid("spec.clusterIPs[0]", "None", why));
        }
        "ExternalName" => {
            for (field, is_given) in [
                ("clusterIPs", !list(&spec.cluster_ips).is_empty()),
                ("ipFamilies", !list(&spec.ip_families).is_empty()),
                ("ipFamilyPolicy", spec.ip_family_policy.is_some()),
            ] {
                if is_given {
                    errors.push(FieldError::forbidden(format!("spec.{field}"), "may not be set for ExternalName services"));
                }
            }
            let name = text(&spec.external_name);
            let name = name.strip_suffix('.').unwrap_or(name);
            if name.is_empty() {
                errors.push(FieldError::required("spec.externalName", ""));
            } else {
                errors.extend(validate::syntax("spec.externalName", name, names::is_dns1123_subdomain));
            }
        }
        _ => {}
    }
    errors
}

fn validate_ports(spec: &ServiceSpec, ports: &[ServicePort]) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let mut names_seen = BTreeSet::new();
    let mut numbers_seen = BTreeSet::new();
    let mut node_ports_seen = BTreeSet::new();
    for (index, port) in ports.iter().enumerate() {
        let path = format!("spec.ports[{index}]");
        let name = text(&port.name);
        let protocol = text(&port.protocol);
        if name.is_empty() {
            if ports.len() > 1 {
                errors.push(FieldError::required(format!("{path}.name"), ""));
            }
        } else {
            errors.extend(validate::syntax(&format!("{path}.name"), name, names::is_dns1123_label));
            if !names_seen.insert(name) {
                errors.push(FieldError::duplicate(format!("{path}.name"), name));
            }
        }
        errors.extend(validate::port_number(&format!("{path}.port"), port.port));
        errors.extend(validate::one_of(&format!("{path}.protocol"), Some(protocol), &["SCTP", "TCP", "UDP"]));
        if let Some(target) = &port.target_port {
            errors.extend(validate::port_or_name(&format!("{path}.targetPort"), target));
        }
        if let Some(protocol) = port.app_protocol.as_deref() {
            errors.extend(validate::syntax(&format!("{path}.appProtocol"), protocol, names::is_qualified_name));
        }
        if !numbers_seen.insert((port.port, protocol)) {
            let value = serde_json::json!({ "protocol": protocol, "port": port.port, "targetPort": 0 });
            errors.push(FieldError::duplicate(&path, value));
        }
        let node_port = port.node_port.unwrap_or(0);
        if node_port == 0 {
            continue;
        }
        let node_path = format!("{path}.nodePort");
        if service_type(spec) == "ClusterIP" {
            errors.push(FieldError::forbidden(node_path, "may not be used when `type` is 'ClusterIP'"));
        } else if !node_ports_seen.insert((node_port, protocol)) {
            errors.push(FieldError::duplicate(node_path, node_port));
        }
    }
    errors
}

fn validate_load_balancer(spec: &ServiceSpec, annotated_ranges: Option<&String>) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let only_balancers = "may only be used when `type` is 'LoadBalancer'";
    let ranges = list(&spec.load_balancer_source_ranges);
    let annotated = annotated_ranges.filter(|_| ranges.is_empty());
    let annotation_path = format!("metadata.annotations[{SOURCE_RANGES}]");
    for (path, is_given) in [
        ("spec.LoadBalancerSourceRanges", !ranges.is_empty()),
        (&annotation_path, annotated.is_some()),
        ("spec.allocateLoadBalancerNodePorts", spec.allocate_load_balancer_node_ports.is_some()),
        ("spec.loadBalancerClass", spec.load_balancer_class.is_some()),
    ] {
        if is_given && !is_load_balancer(spec) {
            errors.push(FieldError::forbidden(path, only_balancers));
        }
    }
    for (index, range) in ranges.iter().enumerate() {
        errors.extend(validate::syntax(&format!("spec.LoadBalancerSourceRanges[{index}]"), range.trim(), is_cidr));
    }
    for range in annotated.filter(|ranges| !ranges.trim().is_empty()).into_iter().flat_map(|ranges| ranges.split(',')) {
        errors.extend(validate::syntax(&annotation_path, range.trim(), is_cidr));
    }
    if let Some(class) = spec.load_balancer_class.as_deref().filter(|_| is_load_balancer(spec)) {
        errors.extend(validate::syntax("spec.loadBalancerClass", class, names::is_qualified_name));
    }
    errors
}

fn is_cidr(value: &str) -> Vec<String> {
    let parts =
        value.split_once('/').and_then(|(address, length)| Some((address.parse::<IpAddr>().ok()?, length.parse::<u8>().ok()?)));
    match parts {
        Some((IpAddr::V4(_), 0..=32) | (IpAddr::V6(_), 0..=128)) => Vec::new(),
        _ => vec!["must be a valid CIDR value, (e.g. 10.9.8.0/24 or 2001:db8::/64)".to_owned()],
    }
}

fn validate_policies(spec: &ServiceSpec) -> Vec<FieldError> {
    let mut errors = Vec::new();
    let policies = &["Cluster", "Local"];
    let external = spec.external_traffic_policy.as_deref().filter(|policy| !policy.is_empty());
    match external {
        Some(policy) if !is_externally_accessible(spec) => {
            let why = "may only be set for externally-accessible services";
            errors.push(FieldError::invalid("spec.externalTrafficPolicy", policy, why));
        }
        policy => errors.extend(validate::optional_one_of("spec.externalTrafficPolicy", policy, policies)),
    }
    let health_port = spec.health_check_node_port.unwrap_or(0);
    if health_port != 0 && !is_health_checked(spec) {
        let why = "may only be set when `type` is 'LoadBalancer' and `externalTrafficPolicy` is 'Local'";
        errors.push(FieldError::invalid("spec.healthCheckNodePort", health_port, why));
    } else if health_port != 0 {
        errors.extend(validate::port_number("spec.healthCheckNodePort", health_port));
    }
    errors.extend(validate::optional_one_of("spec.internalTrafficPolicy", spec.internal_traffic_policy.as_deref(), policies));
    let distributions = &["PreferClose", "PreferSameZone", "PreferSameNode"];
    errors.extend(validate::optional_one_of("spec.trafficDistribution", spec.traffic_distribution.as_deref(), distributions));
    errors
}

/// `ValidateServiceClusterIPsRelatedFields` in Kubernetes.
fn validate_cluster_ips(spec: &ServiceSpec) -> Vec<FieldError> {
    if !needs_cluster_ip(spec) {
        return Vec::new();
    }
    let mut errors = Vec::new();
    let path = "spec.clusterIPs";
    let addresses = list(&spec.cluster_ips);
    let refuse = |why: &str| FieldError::invalid(path, validate::json(&addresses), why);
    match (text(&spec.cluster_ip), addresses.first()) {
        ("", Some(_)) => errors.push(refuse("must be empty when `clusterIP` is not specified")),
        (first, Some(other)) if first != other => errors.push(refuse("first value must match `clusterIP`")),
        _ => {}
    }
    let families = list(&spec.ip_families);
    let mut known = BTreeSet::new();
    for (index, family) in families.iter().enumerate() {
        let path = format!("spec.ipFamilies[{index}]");
        errors.extend(validate::one_of(&path, Some(family), &["IPv4", "IPv6"]));
        if !known.insert(family) {
            errors.push(FieldError::duplicate(path, family.clone()));
        }
    }
    let policies = &["PreferDualStack", "RequireDualStack", "SingleStack"];
    errors.extend(validate::optional_one_of("spec.ipFamilyPolicy", spec.ip_family_policy.as_deref(), policies));
    if is_headless(spec) {
        return errors;
    }
    if addresses.first().is_some_and(|first| first == "None") {
        errors.push(refuse("'None' must be the first and only value"));
        return errors;
    }
    let before = errors.len();
    for (index, ip) in addresses.iter().enumerate() {
        errors.extend(validate::syntax(&format!("{path}[{index}]"), ip, names::is_ip_address));
    }
    if addresses.len() > 2 {
        errors.push(refuse("may only hold up to 2 values"));
    }
    if errors.len() > before {
        return errors;
    }
    let known: Vec<IpFamily> = addresses.iter().filter_map(|ip| ip.parse().ok()).map(IpFamily::of).collect();
    if known.len() == 2 && known[0] == known[1] {
        errors.push(refuse("may specify no more than one IP for each IP family"));
    }
    for (index, (ip, (found, expected))) in addresses.iter().zip(known.iter().zip(families)).enumerate() {
        if found.name() != expected {
            let why = format!("expected an {expected} value as indicated by `ipFamilies[{index}]`");
            errors.push(FieldError::invalid(format!("{path}[{index}]"), ip.clone(), why));
        }
    }
    errors
}

/// Validates an update. What was allocated may not change, unless the type no longer needs it.
pub fn validate_update(new: &Service, old: &Service) -> Vec<FieldError> {
    let (new_spec, old_spec) = (new.spec.clone().unwrap_or_default(), old.spec.clone().unwrap_or_default());
    let mut errors = Vec::new();
    if needs_cluster_ip(&new_spec) && needs_cluster_ip(&old_spec) && !(is_headless(&new_spec) && is_headless(&old_spec)) {
        errors.extend(validate_values_update(
            "spec.clusterIPs",
            "clusterIP",
            &new_spec.cluster_ips,
            &old_spec.cluster_ips,
            &new_spec,
        ));
        if is_headless(&new_spec) == is_headless(&old_spec) && !list(&new_spec.ip_families).is_empty() {
            let (new, old) = (&new_spec.ip_families, &old_spec.ip_families);
            errors.extend(validate_values_update("spec.ipFamilies", "ipFamily", new, old, &new_spec));
        }
    }
    if is_load_balancer(&new_spec) && is_load_balancer(&old_spec) && new_spec.load_balancer_class != old_spec.load_balancer_class
    {
        let class = validate::json(&new_spec.load_balancer_class);
        errors.push(FieldError::invalid("spec.loadBalancerClass", class, "may not change once set"));
    }
    let health_port = |spec: &ServiceSpec| spec.health_check_node_port.unwrap_or(0);
    let both_checked = is_health_checked(&new_spec) && is_health_checked(&old_spec);
    if both_checked && health_port(&new_spec) != health_port(&old_spec) {
        errors.push(FieldError::forbidden("spec.healthCheckNodePort", "field is immutable"));
    }
    errors.extend(validate(new));
    errors
}

/// The first address and family stay. A second one may come, and go if the policy says so.
fn validate_values_update(
    path: &str,
    singular: &str,
    new: &Option<Vec<String>>,
    old: &Option<Vec<String>>,
    spec: &ServiceSpec,
) -> Vec<FieldError> {
    let (new, old) = (list(new), list(old));
    let mut errors = Vec::new();
    if new.is_empty() && !old.is_empty() {
        errors.push(FieldError::invalid(
            format!("{path}[0]"),
            validate::json(&new),
            format!("primary {singular} can not be unset"),
        ));
    }
    for (index, (new_value, old_value)) in new.iter().zip(old).enumerate() {
        if new_value != old_value {
            errors.push(FieldError::invalid(format!("{path}[{index}]"), validate::json(&new), "may not change once set"));
        }
    }
    if new.len() == 1 && old.len() == 2 && text(&spec.ip_family_policy) != "SingleStack" {
        let why = format!("must be set to 'SingleStack' when releasing the secondary {singular}");
        errors.push(FieldError::invalid("spec.ipFamilyPolicy", validate::json(&spec.ip_family_policy), why));
    }
    errors
}

/// `ValidateLoadBalancerStatus` in Kubernetes.
pub fn validate_status(service: &Service) -> Vec<FieldError> {
    let balancer = service.status.as_ref().and_then(|status| status.load_balancer.as_ref());
    let ingress = balancer.and_then(|balancer| balancer.ingress.as_deref()).unwrap_or_default();
    let path = "status.loadBalancer.ingress";
    if !ingress.is_empty() && !service.spec.as_ref().is_some_and(is_load_balancer) {
        return vec![FieldError::forbidden(path, "may only be used when `spec.type` is 'LoadBalancer'")];
    }
    let mut errors = Vec::new();
    for (index, entry) in ingress.iter().enumerate() {
        let (ip, mode) = (text(&entry.ip), entry.ip_mode.as_deref());
        if !ip.is_empty() {
            errors.extend(validate::syntax(&format!("{path}[{index}].ip"), ip, names::is_ip_address));
        }
        let mode_path = format!("{path}[{index}].ipMode");
        if ip.is_empty() && mode.is_some() {
            errors.push(FieldError::forbidden(mode_path, "may not be specified when `ip` is not set"));
        } else {
            errors.extend(validate::optional_one_of(&mode_path, mode, &["Proxy", "VIP"]));
        }
        let host = text(&entry.hostname);
        let host_path = format!("{path}[{index}].hostname");
        if !host.is_empty() {
            errors.extend(validate::syntax(&host_path, host, names::is_dns1123_subdomain));
        }
        if host.parse::<IpAddr>().is_ok() {
            errors.push(FieldError::invalid(host_path, host, "must be a DNS name, not an IP address"));
        }
    }
    errors
}
