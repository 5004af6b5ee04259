//! Validates a `PodSpec`. Errors have the order and the paths of Kubernetes, even where those name no real field.

mod containers;
mod environment;
mod mounts;
mod network;
mod os;
mod probes;
mod projections;
pub mod resources;
pub mod scheduling;
pub mod scope;
pub mod security;
mod volumes;

use trireme_primitives::names::{is_dns1123_label, is_dns1123_subdomain, is_qualified_name};
use trireme_schema::json::Json;

use self::scope::{Scope, names_in};
use crate::{features::FeatureGates, validation::Field};

/// Validates the spec of this pod. It must be complete, while admission may still add to the pods of a template.
pub fn validate_pod(pod: &Field, gates: &FeatureGates) {
    let spec = pod.at("spec");
    validate(&spec, Some(pod["metadata"]["name"].text()), gates);
    if !spec.has("serviceAccountName") {
        let sources = spec.at("volumes").each().flat_map(|volume| volume.at("projected.sources").each());
        for token in sources.filter_map(|source| source.given("serviceAccountToken")) {
            token.forbidden("must not be specified when serviceAccountName is not set");
        }
    }
    for it in spec.at("containers").each().chain(spec.at("initContainers").each()) {
        containers::trimmed_image(&it);
    }
}

pub fn validate_template(spec: &Field, gates: &FeatureGates) {
    validate(spec, None, gates);
}

fn validate(spec: &Field, pod_name: Option<&str>, gates: &FeatureGates) {
    let volumes = volumes::validate(&spec.at("volumes"), pod_name);
    let scope = Scope { spec, pod_name, gates, volumes, claims: names_in(&spec["resourceClaims"]) };
    resources::pod_claims(&spec.at("resourceClaims"));
    containers::validate(spec, &scope);
    resources::pod_level(spec, &scope);
    network::host_network_ports(spec, &scope);
    spec.at("restartPolicy").one_of(&["Always", "OnFailure", "Never"]);
    spec.at("dnsPolicy").one_of(&["ClusterFirstWithHostNet", "ClusterFirst", "Default", "None"]);
    spec.at("nodeSelector").labels();
    security::of_pod(spec, gates);
    scheduling::affinity(spec);
    network::dns(spec);
    for gate in spec.at("readinessGates").each() {
        gate.at("conditionType").syntax(is_qualified_name);
    }
    scheduling::gates(&spec.at("schedulingGates"));
    scheduling::spread(&spec.at("topologySpreadConstraints"));
    os::host_processes(spec);
    security::user_namespace(spec, gates);
    network::hostname_override(spec);
    for name in spec.each_given(&["serviceAccountName", "nodeName"]) {
        name.syntax(is_dns1123_subdomain);
    }
    for seconds in spec.given("activeDeadlineSeconds").iter() {
        seconds.between(1..=i32::MAX.into());
    }
    for name in spec.each_given(&["hostname", "subdomain"]) {
        name.syntax(is_dns1123_label);
    }
    spec.at("tolerations").tolerations(gates);
    for alias in spec.at("hostAliases").each() {
        alias.at("ip").ip();
        for name in alias.at("hostnames").each() {
            name.syntax(is_dns1123_subdomain);
        }
    }
    for name in spec.each_given(&["priorityClassName", "runtimeClassName"]) {
        name.syntax(is_dns1123_subdomain);
    }
    for policy in spec.given("preemptionPolicy").iter() {
        policy.required_one_of(&["PreemptLowerPriority", "Never"]);
    }
    if let Some(overhead) = spec.given("overhead") {
        overhead.overhead();
    }
    os::validate(spec);
    if let Some(group) = spec.given("schedulingGroup") {
        scheduling::group(&group);
    }
    environment::file_volumes(spec, &scope);
}
