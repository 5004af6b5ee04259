//! The status of a ResourceClaim: its devices, their state, and the pods that use them.

use std::collections::HashSet;

use serde_json::Value;
use trireme_schema::json::Json;

use super::shared::{self, LIST_LIMIT, validate_list, validate_set};
use crate::{
    cells,
    registry::Context,
    validation::{Field, ip},
};

const USER_LIMIT: usize = 256;

pub fn cell(claim: &Value) -> String {
    let states =
        [("metadata.deletionTimestamp", "deleted"), ("status.allocation", "allocated"), ("status.reservedFor", "reserved")];
    let text = cells::joined(states.into_iter().filter(|(path, _)| claim.has(path)).map(|(_, state)| state));
    if text.is_empty() { "pending".to_owned() } else { text }
}

/// The fields that identify a device, or a share of one.
fn device_id(device: &Value) -> Value {
    ["driver", "pool", "device", "shareID"].iter().filter_map(|name| Some((*name, device.get(name)?.clone()))).collect()
}

fn allocated(claim: &Value) -> HashSet<Value> {
    claim.at("status.allocation.devices.results").items().iter().map(device_id).collect()
}

/// A client that releases devices need not know that drivers report a status for them.
pub fn drop_released_devices(new: &mut Value, old: &Value, _: &Context) {
    let released = &allocated(old) - &allocated(new);
    if let Some(Value::Array(devices)) = new.remove_at("status.devices") {
        for device in devices.into_iter().filter(|device| !released.contains(&device_id(device))) {
            new.push("status.devices", device);
        }
    }
}

pub fn validate(claim: &Field, old: &Value, _: &Context) {
    let users = claim.at("status.reservedFor");
    let allocated = allocated(claim);
    validate_set(&users, USER_LIMIT, |user| user["uid"].clone(), validate_user);
    validate_set(&claim.at("status.devices"), usize::MAX, device_id, |device| validate_device(device, &allocated));
    let Some(allocation) = claim.given("status.allocation") else {
        return users.forbid_because("may not be specified when `allocated` is not set");
    };
    let old_users: HashSet<&Value> = old.at("status.reservedFor").items().iter().collect();
    if claim.has("metadata.deletionTimestamp") && users.items().iter().any(|user| !old_users.contains(user)) {
        users.forbidden("new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set");
    }
    if old.has("status.allocation") {
        claim.immutable(old, &["status.allocation"]);
    } else {
        validate_allocation(&allocation, &claim["spec"]);
    }
}

fn validate_user(user: &Field) {
    for name in ["resource", "name", "uid"] {
        user.at(name).require();
    }
}

fn validate_allocation(allocation: &Field, spec: &Value) {
    let requests = shared::request_names(spec);
    validate_list(&allocation.at("devices.results"), LIST_LIMIT, |result| {
        shared::validate_request_name(&result.at("request"), &requests);
        shared::validate_device_id(result);
        shared::validate_binding_conditions(result);
        result.at("shareID").optional_syntax(is_share_id);
    });
    // The configurations of the claim and of its classes.
    validate_list(&allocation.at("devices.config"), 2 * LIST_LIMIT, |configuration| {
        configuration.at("source").required_one_of(&["FromClaim", "FromClass"]);
        shared::validate_request_names(&configuration.at("requests"), &requests);
        shared::validate_configuration(configuration);
    });
    if let Some(selector) = allocation.given("nodeSelector") {
        selector.node_selector();
    }
}

fn validate_device(device: &Field, allocated: &HashSet<Value>) {
    shared::validate_device_id(device);
    device.at("shareID").optional_syntax(is_share_id);
    if !allocated.contains(&device_id(device)) {
        device.invalid_value(device_id(device), "must be an allocated device in the claim");
    }
    device.at("conditions").max_items(8);
    device.at("conditions").conditions();
    if let Some(data) = device.given("data") {
        shared::validate_driver_data(&data);
    }
    device.at("networkData.interfaceName").max_bytes(256);
    device.at("networkData.hardwareAddress").max_bytes(128);
    validate_set(&device.at("networkData.ips"), 16, Value::clone, validate_interface_address);
}

fn is_share_id(id: &str) -> Vec<String> {
    let form = "`xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` with lowercase hexadecimal characters";
    vec![match (id.len(), trireme_cel::formats::is_uuid(id)) {
        (36, true) if id == id.to_lowercase() => return Vec::new(),
        (32 | 36, true) => format!("uid must be in RFC 4122 normalized form, {form}"),
        (32 | 36, false) => "error validating uid: invalid UUID format".to_owned(),
        (length, _) => format!("error validating uid: invalid UUID length: {length}"),
    }]
}

/// An address with the length of its network's prefix.
fn validate_interface_address(field: &Field) {
    let canonical = field.text().split_once('/').and_then(|(address, length)| {
        let address = ip::parse_loosely(address)?;
        let length = length.parse::<u8>().ok()?;
        let max_length = if address.is_ipv4() { 32 } else { 128 };
        if length <= max_length { Some(format!("{address}/{length}")) } else { None }
    });
    match canonical {
        None => field.invalid("must be a valid address in CIDR form, (e.g. 10.9.8.7/24 or 2001:db8::1/64)"),
        Some(canonical) if canonical != field.text() => field.invalid(format!("must be in canonical form ({canonical:?})")),
        Some(_) => {}
    }
}
