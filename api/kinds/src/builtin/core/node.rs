//! Node: a machine that runs pods.

use std::collections::{BTreeSet, HashSet};

use serde_json::Value;
use trireme_primitives::{field::FieldError, names};
use trireme_schema::json::Json;

use crate::{
    cells::{self, TableColumn, UNKNOWN},
    kind::Kind,
    registry::{Context, Part},
    validation::{Field, ip, tolerations},
};

/// Whether a stock kubelet has written the Node's status, and not Trireme's node agent.
pub fn runs_kubelet(node: &Value) -> bool {
    let version = node.at("status.nodeInfo.kubeletVersion").text();
    !version.is_empty() && !version.contains("+trireme")
}

pub fn kind() -> Kind {
    Kind::new("v1", "Node")
        .creates_status()
        .defaults(set_defaults)
        .prepare_create(|node, _| drop_dynamic_config(node))
        .prepare_update(|node, _, _| drop_dynamic_config(node))
        .validate(validate)
        .validate_part(Part::Status, |node, _, _| {
            validate_status(node);
            Field::distinct(node.at("status.addresses").each());
        })
        .selectable_as("spec.unschedulable", &["spec.unschedulable"], "false")
        .columns([
            cells::name(),
            cells::column("Status", "Whether the node is ready, and whether pods are scheduled to it.", readiness),
            cells::column("Roles", "Roles that the node's labels give it.", roles),
            cells::age(),
            cells::text("Version", "status.nodeInfo.kubeletVersion"),
            address_column("Internal-IP", "InternalIP"),
            address_column("External-IP", "ExternalIP"),
            cells::text_or("OS-Image", "status.nodeInfo.osImage", UNKNOWN).wide(),
            cells::column("Kernel-Version", "Kernel and architecture, as the node reports them.", kernel).wide(),
            cells::text_or("Container-Runtime", "status.nodeInfo.containerRuntimeVersion", UNKNOWN).wide(),
        ])
}

fn set_defaults(node: &mut Value) {
    // Old clients know only `podCIDR`, so it wins.
    match (node.at("spec.podCIDR").clone(), node.at("spec.podCIDRs")[0].clone()) {
        (Value::Null, first) if first.is_zero() => {}
        (Value::Null, first) => node.set("spec.podCIDR", first),
        (single, first) if single != first => node.set("spec.podCIDRs", vec![single]),
        _ => {}
    }
    if node.has("status.capacity") && !node.has("status.allocatable") {
        node.set("status.allocatable", node.at("status.capacity").clone());
    }
}

/// Kubernetes has removed the feature, but not its fields.
fn drop_dynamic_config(node: &mut Value) {
    node.remove_at("spec.configSource");
    node.remove_at("status.config");
}

fn validate(node: &Field, old: Option<&Value>, _: &Context) {
    let spec = node.at("spec");
    // Kubernetes reports the taints under this path.
    validate_taints(&node.shown_as("metadata.taints").with(&spec["taints"]));
    if let Some(id) = spec.given("externalID") {
        id.warn("this field is deprecated, and is unused by Kubernetes");
    }
    let ranges = spec.at("podCIDRs");
    if old.is_none_or(|old| old.at("spec.podCIDRs") != ranges.value()) {
        for range in ranges.each() {
            range.cidr();
        }
        if ranges.items().len() > if ip::is_dual_stack(ranges.texts()) { 2 } else { 1 } {
            ranges.invalid("may specify no more than one CIDR for each IP family");
        }
    }
    let Some(old) = old.map(|old| &old["spec"]) else { return validate_status(node) };
    for (name, shown) in [("podCIDRs", "podCIDR"), ("providerID", "providerID")] {
        if old.has(name) && old[name] != spec[name] {
            spec.at(name).forbidden(format!("node updates may not change {shown} except from \"\" to valid"));
        }
    }
    if old["externalID"] != spec["externalID"] {
        spec.at("externalID").forbidden("may not be updated");
    }
}

fn validate_taints(taints: &Field) {
    let mut seen = HashSet::new();
    for taint in taints.each() {
        let key = taint.at("key");
        let value = taint.at("value");
        let effect = taint.at("effect");
        key.syntax(names::is_qualified_name);
        let reasons = names::is_label_value(value.text());
        if !reasons.is_empty() {
            value.invalid(reasons.join(";"));
        }
        effect.required_one_of(tolerations::TAINT_EFFECTS);
        if !seen.insert((key.text(), effect.text())) {
            let detail = "taints must be unique by key and effect pair".to_owned();
            taint.report(|path| FieldError { detail, ..FieldError::duplicate(path, taint.value().clone()) });
        }
    }
}

fn validate_status(node: &Field) {
    for list in [node.at("status.capacity"), node.at("status.allocatable")] {
        for (name, amount) in list.entries() {
            list.at(name).with(amount).resource_amount(name);
        }
    }
    if let Some(swap) = node.given("status.nodeInfo.swap.capacity").filter(|swap| swap.int() <= 0) {
        node.shown_as("metadata.nodeSwapStatus.capacity").invalid_value(swap.int(), "must be greater than zero");
    }
    let mut previous = None;
    for feature in node.at("status.declaredFeatures").each() {
        match previous.replace(feature.text()) {
            Some(previous) if previous == feature.text() => feature.duplicate(),
            Some(previous) if previous > feature.text() => feature.invalid("list must be sorted alphabetically"),
            _ => {}
        }
        feature.syntax(is_feature_name);
    }
}

fn is_feature_name(name: &str) -> Vec<String> {
    let why = if name.len() > 253 {
        "must be no more than 253 characters"
    } else if name.starts_with(char::is_uppercase) && name.split('/').all(is_word) {
        return Vec::new();
    } else {
        "must start with an UpperCamelCase segment, with subsequent segments separated by '/' (e.g., MyFeature or \
         MyFeature/mySubFeature), and contain only alphanumeric characters and slashes"
    };
    vec![format!("invalid feature name {name:?}: {why}")]
}

fn is_word(word: &str) -> bool {
    word.starts_with(char::is_alphabetic) && word.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

fn readiness(node: &Value) -> String {
    let state = match node.at("status.conditions").items().iter().rfind(|condition| condition["type"] == "Ready") {
        Some(condition) if condition["status"] == "True" => "Ready",
        Some(_) => "NotReady",
        None => "Unknown",
    };
    if node.at("spec.unschedulable").flag() { cells::joined([state, "SchedulingDisabled"]) } else { state.to_owned() }
}

fn roles(node: &Value) -> String {
    let labels = node.at("metadata.labels");
    let prefixed = labels.entries().filter_map(|(key, _)| key.strip_prefix("node-role.kubernetes.io/"));
    let roles: BTreeSet<&str> = prefixed.chain([labels["kubernetes.io/role"].text()]).filter(|role| !role.is_empty()).collect();
    cells::or_none(&cells::joined(roles))
}

fn address_column(name: &str, address_type: &'static str) -> TableColumn {
    let cell = move |node: &Value| {
        let found = node.at("status.addresses").items().iter().find(|address| address["type"] == address_type);
        cells::or_none(found.map_or("", |address| address["address"].text()))
    };
    cells::column(name, &format!("The node's first address of the type {address_type}."), cell).wide()
}

fn kernel(node: &Value) -> String {
    let [version, architecture] = ["kernelVersion", "architecture"].map(|name| node.at("status.nodeInfo")[name].text());
    let version = if version.is_empty() { UNKNOWN } else { version };
    if architecture.is_empty() { version.to_owned() } else { format!("{version} ({architecture})") }
}
