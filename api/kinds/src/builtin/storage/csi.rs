//! CSIDriver, CSINode and CSIStorageCapacity: what storage drivers report about themselves.

use std::collections::HashMap;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::driver_name;
use crate::{
    cells,
    features::Gate,
    kind::Kind,
    registry::Context,
    validation::{Field, node_selector::node_label_deprecation},
};

const NODE_ID_LIMIT_BYTES: usize = 256;

pub fn driver() -> Kind {
    Kind::new("storage.k8s.io/v1", "CSIDriver")
        .put_needs_version()
        .delete_returns_object()
        .defaults(|driver| set_driver_defaults(driver.place("spec")))
        .generation(&["spec"])
        .prepare_create(|driver, context| {
            // Kubernetes counts this kind's generations from 0.
            driver.remove_at("metadata.generation");
            set_gated_default(driver, context);
        })
        .prepare_update(|driver, _, context| set_gated_default(driver, context))
        .validate(validate_driver)
        .columns([
            cells::name(),
            cells::boolean("AttachRequired", "spec.attachRequired"),
            cells::boolean("PodInfoOnMount", "spec.podInfoOnMount"),
            cells::boolean("StorageCapacity", "spec.storageCapacity"),
            cells::column("TokenRequests", "Audiences of the driver's tokens.", |driver| {
                match driver.at("spec.tokenRequests").items() {
                    [] => "<unset>".to_owned(),
                    requests => cells::joined(requests.iter().map(|request| request["audience"].text())),
                }
            }),
            cells::boolean("RequiresRepublish", "spec.requiresRepublish"),
            cells::column("Modes", "Supported life cycles.", |driver| {
                cells::joined(driver.at("spec.volumeLifecycleModes").texts())
            }),
            cells::age(),
        ])
}

pub fn node() -> Kind {
    Kind::new("storage.k8s.io/v1", "CSINode").put_needs_version().delete_returns_object().validate(validate_node).columns([
        cells::name(),
        cells::column("Drivers", "Number of drivers on the node.", |node| node.at("spec.drivers").items().len())
            .of_type("integer"),
        cells::age(),
    ])
}

pub fn capacity() -> Kind {
    Kind::new("storage.k8s.io/v1", "CSIStorageCapacity").put_needs_version().validate(validate_capacity)
}

fn set_driver_defaults(spec: &mut Value) {
    spec.set_default("attachRequired", true);
    spec.set_default("fsGroupPolicy", "ReadWriteOnceWithFSType");
    spec.set_default("volumeLifecycleModes", ["Persistent"]);
    for name in ["podInfoOnMount", "requiresRepublish", "seLinuxMount", "storageCapacity"] {
        spec.set_default(name, false);
    }
}

fn set_gated_default(driver: &mut Value, context: &Context) {
    if context.gates.is_on(Gate::VolumeLimitScaling) {
        driver.set_default("spec.preventPodSchedulingIfMissing", false);
    }
}

fn validate_driver(driver: &Field, old: Option<&Value>, _: &Context) {
    let spec = driver.at("spec");
    spec.at("fsGroupPolicy").one_of(&["File", "None", "ReadWriteOnceWithFSType"]);
    validate_tokens(driver, old);
    let modes = spec.at("volumeLifecycleModes");
    for mode in modes.items().iter() {
        modes.with(mode).one_of(&["Persistent", "Ephemeral"]);
    }
    if let Some(period) = spec.given("nodeAllocatableUpdatePeriodSeconds").filter(|period| period.int() < 10) {
        period.invalid("must be greater than or equal to 10 seconds");
    }
    let Some(old) = old.map(|old| &old["spec"]) else { return };
    if spec["attachRequired"] != old["attachRequired"] {
        // Kubernetes misspells the path.
        spec.shown_as("attachedRequired").with(&spec["attachRequired"]).invalid("field is immutable");
    }
    spec.immutable(old, &["volumeLifecycleModes"]);
}

fn validate_tokens(driver: &Field, old: Option<&Value>) {
    let requests = driver.at("spec.tokenRequests");
    Field::distinct(requests.each().map(|request| request.at("audience")));
    for seconds in requests.each().filter_map(|request| request.given("expirationSeconds")) {
        if seconds.int() < 600 {
            seconds.invalid("may not specify a duration less than 10 minutes");
        } else if seconds.int() > 1 << 32 {
            seconds.invalid("may not specify a duration larger than 2^32 seconds");
        }
    }
    match driver.given("spec.serviceAccountTokenInSecrets") {
        Some(flag) if requests.is_null() => flag.invalid("serviceAccountTokenInSecrets is set but no tokenRequests are specified"),
        None if !requests.is_null() && old.is_none_or(|old| old.at("spec.tokenRequests") != requests.value()) => driver.warn(
            "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible logging \
             of tokens in volume attributes",
        ),
        _ => {}
    }
}

fn validate_node(node: &Field, old: Option<&Value>, _: &Context) {
    let drivers = node.at("spec.drivers");
    let stored = old.iter().flat_map(|old| old.at("spec.drivers").items());
    let stored: HashMap<&str, &Value> = stored.map(|driver| (driver["name"].text(), driver)).collect();
    Field::distinct(drivers.each().map(|driver| driver.at("name")));
    for driver in drivers.each() {
        let id = driver.at("nodeID");
        let keys = driver["topologyKeys"].items();
        driver_name::validate(&driver.at("name"));
        if id.require() && id.text().len() > NODE_ID_LIMIT_BYTES {
            id.invalid(format!("must be {NODE_ID_LIMIT_BYTES} characters or less"));
        }
        driver.at("allocatable.count").non_negative();
        Field::distinct(keys.iter().map(|key| driver.with(key)));
        for key in keys.iter().map(|key| driver.with(key)) {
            key.require();
            key.syntax(names::is_qualified_name);
        }
        if stored.get(driver["name"].text()).is_some_and(|old| old["nodeID"] != *id || old["topologyKeys"].items() != keys) {
            drivers.with(&driver).invalid("field is immutable");
        }
    }
}

fn validate_capacity(capacity: &Field, old: Option<&Value>, _: &Context) {
    let nodes = capacity.at("nodeTopology");
    nodes.label_selector();
    for requirement in nodes.at("matchExpressions").each() {
        requirement.at("key").warn_of_node_label();
    }
    for (key, why) in nodes["matchLabels"].entries().filter_map(|(key, _)| Some((key, node_label_deprecation(key)?))) {
        nodes.at("matchLabels").at(key).warn(why);
    }
    capacity.at("storageClassName").syntax(names::is_dns1123_subdomain);
    capacity.at("capacity").non_negative();
    if let Some(old) = old {
        capacity.immutable(old, &["nodeTopology", "storageClassName"]);
    }
}
