//! What a pod's status says about its resource claims and the health of its devices.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::spec::{resources::claim_key, scope::names_in};
use crate::validation::{Field, resources};

pub fn validate_claims(status: &Field, spec: &Value) {
    let claims = names_in(&spec["resourceClaims"]);
    let mut seen = HashSet::new();
    for claim in status.at("resourceClaimStatuses").each() {
        let name = claim.at("name");
        if !claims.contains(name.text()) {
            name.invalid("must match the name of an entry in `spec.resourceClaims`");
        }
        name.unique_in(&mut seen);
        claim.at("resourceClaimName").optional_syntax(names::is_dns1123_subdomain);
    }
    if let Some(claim) = status.given("extendedResourceClaimStatus") {
        extended_resources(&claim, spec);
    }
    if let Some(list) = status.given("nodeAllocatableResourceClaimStatuses") {
        let known = spec["resourceClaims"].items().iter().chain(status["resourceClaimStatuses"].items());
        let known = known.filter_map(|claim| claim["resourceClaimName"].as_str()).collect();
        for claim in list.each() {
            node_resources(&claim, &known);
        }
    }
}

fn extended_resources(claim: &Field, spec: &Value) {
    let containers = spec["initContainers"].items().iter().chain(spec["containers"].items());
    let requests: HashMap<&str, &Value> = containers.map(|it| (it["name"].text(), it.at("resources.requests"))).collect();
    let mappings = claim.at("requestMappings");
    let mut seen = HashSet::new();
    mappings.require_because("at least one request mapping is required");
    for mapping in mappings.each() {
        let parts @ [container, resource, request] =
            &["containerName", "resourceName", "requestName"].map(|name| mapping.at(name));
        let in_spec = |field| format!("name of an entry in spec.initContainers.{field} or spec.containers.{field}");
        match requests.get(container.text()).map(|requests| requests.get(resource.text())) {
            None => container.invalid(format!("must match the {}", in_spec("name"))),
            Some(None) => resource.invalid(format!("must match the extended resource {}", in_spec("resources.requests"))),
            Some(Some(_)) => {}
        }
        claim.at("requestName").syntax_of(request.text(), names::is_dns1123_label);
        if !seen.insert(mapping.value()) {
            for part in parts {
                part.duplicate();
            }
        }
    }
    claim.at("resourceClaimName").required_syntax(names::is_dns1123_subdomain);
}

fn node_resources(claim: &Field, known: &HashSet<&str>) {
    for name in ["resourceClaimName", "containers", "resources"].into_iter().filter(|name| claim[name].is_zero()) {
        claim.at(name).missing("must not be empty");
    }
    if !known.contains(claim["resourceClaimName"].text()) {
        claim.at("resourceClaimName").invalid("no mapping found in pod reference");
    }
    for (name, amount) in claim.at("resources").each_entry() {
        if !resources::is_native(name) {
            amount.invalid_value(name, "must be a node allocatable resource name");
        }
        if amount.quantity().sign() < 0 {
            amount.invalid("must be non-negative");
        }
    }
}

/// Checks the statuses of the containers in one list of the spec.
pub fn validate_health(statuses: &Field, spec: &Value, list: &str) {
    let mut requested: Option<HashMap<&str, HashSet<String>>> = None;
    for status in statuses.each() {
        let Some(resources) = status.given("allocatedResourcesStatus") else { continue };
        if list == "ephemeralContainers" {
            resources.forbidden("must not be specified in container status");
            continue;
        }
        let all = || spec[list].items().iter().map(|container| (container["name"].text(), resource_names(container))).collect();
        let known = requested.get_or_insert_with(all).get(status["name"].text());
        for resource in resources.each() {
            let name = resource.at("name");
            if known.is_some_and(|known| !known.contains(name.text())) {
                let claims = "claims in a format 'claim:<claimName>/<request>' or 'claim:<claimName>' if request is empty";
                let expected = if name.text().starts_with("claim:") { claims } else { "requests" };
                name.invalid(format!("must match one of the container's resource {expected}"));
            }
            devices(&resource.at("resources"));
        }
    }
}

fn resource_names(container: &Value) -> HashSet<String> {
    let claims = container.at("resources.claims").items().iter().map(|claim| format!("claim:{}", claim_key(claim)));
    claims.chain(container.at("resources.requests").entries().map(|(name, _)| name.clone())).collect()
}

fn devices(devices: &Field) {
    let mut seen = HashSet::new();
    for device in devices.each() {
        device.at("health").one_of(&["Healthy", "Unhealthy", "Unknown"]);
        if device["message"] == "" {
            device.at("message").missing("must be non-empty if specified");
        }
        device.at("message").max_bytes(1024);
        device.at("resourceID").unique_in(&mut seen);
    }
}
