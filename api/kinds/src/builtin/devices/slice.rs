//! ResourceSlice: devices that a driver offers.

use serde_json::Value;
use trireme_cel::formats::Semver;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{
    capacity,
    shared::{self, LIST_LIMIT, by_name, validate_list, validate_set},
    taints,
};
use crate::{builtin::storage::driver_name, cells, kind::Kind, registry::Context, validation::Field};

const DEVICE_LIMIT: usize = 128;
/// The limit if a device has taints, counters or lists of values.
const LARGE_DEVICE_LIMIT: usize = 64;
const ATTRIBUTE_VALUE_LIMIT: usize = 48;
const ATTRIBUTE_LIMIT_BYTES: usize = 64;
const NODE_FIELDS: [&str; 4] = ["nodeName", "nodeSelector", "allNodes", "perDeviceNodeSelection"];

pub fn kind() -> Kind {
    shared::kind("resource.k8s.io/v1", "ResourceSlice")
        .version("resource.k8s.io/v1beta1", from_beta, to_beta, &[])
        .generation(&["spec"])
        .selectable(&["spec.nodeName", "spec.driver"])
        .defaults_of("resource.k8s.io.v1.NodeAllocatableResourceMapping", |mapping| {
            mapping.set_default("allocationMultiplier", "1")
        })
        .prepare_create(set_taint_times)
        .prepare_update(|slice, _, context| set_taint_times(slice, context))
        .validate(validate)
        .columns([
            cells::name(),
            cells::text("Node", "spec.nodeName"),
            cells::text("Driver", "spec.driver"),
            cells::text("Pool", "spec.pool.name"),
            cells::age(),
        ])
}

fn from_beta(slice: &mut Value) {
    for device in slice.items_mut("spec.devices").iter_mut() {
        shared::flatten(device, "basic");
    }
}

fn to_beta(slice: &mut Value) {
    for device in slice.items_mut("spec.devices") {
        let basic = shared::take_other_fields(device, &["name"]);
        device.set("basic", basic);
    }
}

fn set_taint_times(slice: &mut Value, context: &Context) {
    let all = slice.items_mut("spec.devices").iter_mut().flat_map(|device| device.items_mut("taints"));
    for taint in all {
        taints::set_time(taint, context);
    }
}

fn validate(slice: &Field, old: Option<&Value>, _: &Context) {
    let spec = slice.at("spec");
    let driver = spec.at("driver");
    let devices = spec.at("devices");
    driver_name::validate(&driver);
    if driver.text().contains(char::is_uppercase) {
        driver.warn(format!("driver names should be lowercase; {} contains uppercase characters", driver.value()));
    }
    shared::validate_pool_name(&spec.at("pool.name"));
    spec.at("pool.resourceSliceCount").not_below(1, "must be greater than zero");
    spec.at("pool.generation").not_below(0, "must be greater than or equal to zero");
    if let Some(old) = old {
        spec.immutable(&old["spec"], &["pool.name", "driver", "nodeName"]);
    }
    validate_node_fields(&spec, "must be either unset or set to a non-empty string");
    let terms = spec.at("nodeSelector.nodeSelectorTerms");
    if spec.has("nodeSelector") && terms.items().len() != 1 {
        terms.invalid("must have exactly one node selector term");
    }
    let rule = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    require_one_node_field(&spec, rule, &format!("{rule}, but multiple fields are set"));
    if spec.has("sharedCounters") && spec.has("devices") {
        spec.invalid_value("", "only one of `sharedCounters` or `devices` is allowed");
    }
    let limit = if devices.items().iter().any(is_large) { LARGE_DEVICE_LIMIT } else { DEVICE_LIMIT };
    validate_set(&devices, limit, by_name, |device| validate_device(device, &spec));
    validate_set(&spec.at("sharedCounters"), 8, by_name, |counters| validate_counters(counters, "name"));
}

fn is_large(device: &Value) -> bool {
    device.has("taints")
        || device.has("consumesCounters")
        || device["attributes"].entries().any(|(_, value)| listed_values(value) > 0)
}

fn listed_values(attribute: &Value) -> usize {
    attribute.entries().map(|(_, values)| values.items().len()).sum()
}

fn validate_node_fields(owner: &Field, if_empty: &str) {
    for field in NODE_FIELDS.iter().filter_map(|name| owner.given(name)) {
        match field.value() {
            Value::String(name) if name.is_empty() => field.invalid(if_empty),
            Value::String(_) => field.syntax(names::is_dns1123_subdomain),
            Value::Bool(false) => field.invalid("must be either unset or set to true"),
            Value::Object(_) => field.node_selector(),
            _ => {}
        }
    }
}

fn require_one_node_field(owner: &Field, if_none: &str, if_several: &str) {
    let set: Vec<String> = NODE_FIELDS.iter().filter(|name| !owner[name].is_zero()).map(|name| format!("`{name}`")).collect();
    match set.len() {
        0 => owner.missing(if_none),
        1 => {}
        _ => owner.invalid_value(format!("{{{}}}", set.join(", ")), if_several),
    }
}

fn validate_counters(owner: &Field, name_field: &str) {
    owner.at(name_field).required_syntax(names::is_dns1123_label);
    let counters = owner.at("counters");
    if counters.require() && counters.max_items(LIST_LIMIT) {
        for (name, _) in counters.entries() {
            counters.syntax_of(name, names::is_dns1123_label);
        }
    }
}

fn validate_device(device: &Field, spec: &Value) {
    device.at("name").syntax(names::is_dns1123_label);
    validate_attributes(device);
    capacity::validate(device);
    validate_list(&device.at("taints"), 16, taints::validate_taint);
    validate_set(
        &device.at("consumesCounters"),
        2,
        |used| used["counterSet"].clone(),
        |used| validate_counters(used, "counterSet"),
    );
    let condition = "`perDeviceNodeSelection` is set to true in the ResourceSlice spec";
    if spec["perDeviceNodeSelection"].flag() {
        let rule = format!("exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when {condition}");
        validate_node_fields(device, "must not be empty");
        require_one_node_field(device, &rule, &rule);
    } else if NODE_FIELDS.iter().any(|name| device.has(name)) {
        device.invalid_value(Value::Null, format!("`nodeName`, `nodeSelector` and `allNodes` can only be set if {condition}"));
    }
    shared::validate_binding_conditions(device);
    capacity::validate_node_resources(device);
}

fn validate_attributes(device: &Field) {
    let attributes = device.at("attributes");
    let entries = attributes.entries().count() + device["capacity"].entries().count();
    if entries > LIST_LIMIT {
        device.invalid_value(entries, format!("the total number of attributes and capacities must not exceed {LIST_LIMIT}"));
    }
    let values: usize = attributes.entries().map(|(_, attribute)| listed_values(attribute).max(1)).sum();
    if values > ATTRIBUTE_VALUE_LIMIT {
        device.invalid_value(values, format!("the total number of attribute values must not exceed {ATTRIBUTE_VALUE_LIMIT}"));
    }
    for (name, attribute) in attributes.each_entry() {
        shared::validate_attribute_name(&attributes, name);
        for text in attribute.at("strings").each().chain(attribute.given("string")) {
            text.max_bytes(ATTRIBUTE_LIMIT_BYTES);
        }
        for version in attribute.at("versions").each().chain(attribute.given("version")) {
            if Semver::parse(version.text()).is_err() {
                version.invalid("must be a string compatible with semver.org spec 2.0.0");
            }
            version.max_bytes(ATTRIBUTE_LIMIT_BYTES);
        }
        match attribute.entries().count() {
            0 => attribute.invalid_value("", "exactly one value must be specified"),
            1 => {}
            _ => attribute.invalid("exactly one value must be specified"),
        }
    }
}
