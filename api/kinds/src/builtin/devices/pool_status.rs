//! ResourcePoolStatusRequest: asks once how many devices of a driver are free.

use jiff::Timestamp;
use serde_json::Value;
use trireme_schema::json::Json;

use super::shared;
use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const STRUCT: &str = "resource.k8s.io.v1alpha3.ResourcePoolStatusRequest";

pub fn kind() -> Kind {
    shared::kind("resource.k8s.io/v1alpha3", "ResourcePoolStatusRequest")
        .without_effect()
        .put_needs_version()
        .status_keeps_metadata()
        .validate(|request, old, _| request.declared_rules(STRUCT, old))
        .validate_part(Part::Status, validate_status)
        .columns([
            cells::name(),
            cells::text("Driver", "spec.driver"),
            sum_column("Total", |pool| pool["totalDevices"].int()),
            sum_column("Available", |pool| pool["availableDevices"].int()),
            sum_column("Allocated", |pool| pool["allocatedDevices"].int()),
            sum_column("Unavailable", |pool| pool["unavailableDevices"].int()),
            sum_column("Errors", |pool| pool.has("validationError").into()),
            cells::integer("Pools", "status.poolCount"),
            cells::column("Status", "Whether the request has been processed.", progress),
            cells::timed("Completed", "Time since the request was processed.", completed_cell),
        ])
}

fn completed_cell(request: &Value, now: Timestamp) -> String {
    match result(request) {
        complete if complete["type"] == "Complete" => cells::since(&complete["lastTransitionTime"], now),
        _ => cells::NONE.to_owned(),
    }
}

/// The condition that has ended the request, or null.
fn result(request: &Value) -> &Value {
    let mut holding = request.at("status.conditions").items().iter().filter(|condition| condition["status"] == "True");
    holding.find(|condition| matches!(condition["type"].text(), "Complete" | "Failed")).unwrap_or(&Value::Null)
}

fn sum_column(name: &str, count: fn(&Value) -> i64) -> cells::TableColumn {
    cells::column(name, "The sum over all pools.", move |request| {
        let is_known = request.has("status") && result(request)["type"] != "Failed";
        if is_known { request.at("status.pools").items().iter().map(count).sum::<i64>().to_string() } else { "-".to_owned() }
    })
}

fn progress(request: &Value) -> String {
    let listed = request.at("status.pools").items().len();
    let all = request.at("status.poolCount").int();
    match result(request)["type"].as_str().unwrap_or("Pending") {
        "Complete" if all > listed as i64 => format!("Complete ({listed}/{all} pools)"),
        state => state.to_owned(),
    }
}

fn validate_status(request: &Field, old: &Value, _: &Context) {
    if old.has("status") {
        request.immutable(old, &["status"])
    } else {
        request.at("status.conditions").conditions()
    }
    request.declared_rules(STRUCT, Some(old));
}
