//! Warnings about pods and templates that are valid, but probably not what the client wants.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{
    annotations,
    spec::{
        scheduling::{self, PREFERRED, REQUIRED_NODE_TERMS},
        scope::all_containers,
    },
};
use crate::{
    builtin::storage::{claim_spec, sources},
    validation::{Field, node_selector::node_label_deprecation},
};

/// With how many earlier definitions of the same port a port is compared.
const COMPARED_PORTS_LIMIT: usize = 8;

pub fn about_name(object: &Field, used_in: &str) {
    let name = object.at("metadata.name");
    let reasons = names::is_dns1123_label(name.text()).join(" ");
    if !reasons.is_empty() {
        name.warn(format!(
            "this is used in {used_in}, which can result in surprising behavior; a DNS label is recommended: [{reasons}]"
        ));
    }
}

/// For a pod or a template that has been validated.
pub fn about_content(pod: &Field) {
    if pod.error_count() > 0 {
        return;
    }
    let spec = pod.at("spec");
    node_labels(&spec);
    for constraint in spec.at("topologySpreadConstraints").each() {
        null_selector(&constraint);
    }
    annotations::warn(pod);
    for item in spec.at("volumes").each() {
        volume(&item);
    }
    for (list, key) in [("hostAliases", "ip"), ("imagePullSecrets", "name")] {
        let mut seen = HashSet::new();
        for value in spec.at(list).each().map(|item| item.at(key)) {
            if !seen.insert(value.text()) {
                value.warn(format!("duplicate {key} {:?}", value.text()));
            }
            if value.is_zero() {
                value.warn(r#"invalid empty name """#);
            }
        }
    }
    fractional_bytes(&spec, &["overhead"]);
    for container in all_containers(&spec) {
        fractional_bytes(&container, &["resources.limits", "resources.requests"]);
        hidden_variables(&container.at("env"));
    }
    ports(&spec);
    if spec["terminationGracePeriodSeconds"].int() < 0 {
        spec.at("terminationGracePeriodSeconds").warn("must be >= 0; negative values are invalid and will be treated as 1");
    }
    for term in scheduling::pod_affinity_terms(&spec) {
        null_selector(&term);
    }
}

fn node_labels(spec: &Field) {
    for (key, value) in spec.at("nodeSelector").each_entry() {
        if let Some(why) = node_label_deprecation(key) {
            value.warn(why);
        }
    }
    let preferred = spec.at("affinity.nodeAffinity").at(PREFERRED).each().map(|term| term.at("preference"));
    for requirement in spec.at(REQUIRED_NODE_TERMS).each().chain(preferred).flat_map(|term| term.at("matchExpressions").each()) {
        requirement.at("key").warn_of_node_label();
        for value in requirement.at("values").each() {
            for why in names::is_label_value(value.text()).iter() {
                value.warn(format!("{} is invalid, {why}", value.text()));
            }
        }
    }
    for constraint in spec.at("topologySpreadConstraints").each() {
        constraint.at("topologyKey").warn_of_node_label();
    }
}

fn null_selector(term: &Field) {
    if !term.has("labelSelector") {
        term.at("labelSelector").warn("a null labelSelector results in matching no pod");
    }
}

fn volume(volume: &Field) {
    for (name, why) in volume.entries().filter_map(|(name, _)| Some((name, sources::deprecation(name)?))) {
        volume.at(if name == "storageos" { "storageOS" } else { name }).warn(why);
    }
    if let Some(claim) = volume.given("ephemeral.volumeClaimTemplate.spec") {
        claim_spec::warn(&claim);
    }
}

fn fractional_bytes(owner: &Field, lists: &[&str]) {
    for name in ["memory", "ephemeral-storage"] {
        for list in lists.iter().filter_map(|list| owner.given(list)) {
            list.key(name).warn_of_fractional_bytes();
        }
    }
}

fn hidden_variables(variables: &Field) {
    let mut seen = HashSet::new();
    for variable in variables.each().filter(|variable| !seen.insert(variable.value()["name"].text())) {
        let reference = format!("$({})", variable["name"].text());
        let value = variable["value"].text();
        // `PATH=$(PATH):/bin` is intended.
        if value == reference || !value.contains(&reference) {
            variable.warn(format!("hides previous definition of {}, which may be dropped when using apply", variable["name"]));
        }
    }
}

fn ports(spec: &Field) {
    let all = || all_containers(spec).flat_map(|container| container.at("ports").each());
    let mut by_number: HashMap<(i64, &str), Vec<Field>> = HashMap::new();
    for port in all() {
        let [name, protocol, address] = ["name", "protocol", "hostIP"].map(|field| port.value()[field].text());
        let number = port["containerPort"].int();
        if !address.is_empty() && !port.has("hostPort") {
            let shown = format!("{{Name:{name} HostPort:0 ContainerPort:{number} Protocol:{protocol} HostIP:{address}}}");
            port.warn(format!("hostIP set without hostPort: {shown}"));
        }
        let earlier = by_number.entry((number, protocol)).or_default();
        for (other, how) in earlier.iter().take(COMPARED_PORTS_LIMIT).filter_map(|other| Some((other, clash(&port, other)?))) {
            port.warn(format!("{how} port definition with {}", other.path()));
        }
        earlier.push(port);
    }
    let mut by_name: HashMap<&Value, Field> = HashMap::new();
    for port in all().filter(|port| port.has("name")) {
        let name = &port.value()["name"];
        if let Some(first) = by_name.get(name).map(Field::path) {
            port.warn(format!(
                "duplicate port name {name} with {first}, services and probes that select ports by name will use {first}"
            ));
        }
        by_name.entry(name).or_insert(port);
    }
}

fn clash(port: &Value, other: &Value) -> Option<&'static str> {
    match port["hostPort"] == other["hostPort"] {
        true if port["hostIP"] == other["hostIP"] => Some("duplicate"),
        _ if !port.has("hostPort") || !other.has("hostPort") => Some("overlapping"),
        true if port.has("hostIP") != other.has("hostIP") => Some("dangerously ambiguous"),
        _ => None,
    }
}
