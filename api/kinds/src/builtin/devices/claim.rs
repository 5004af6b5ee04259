//! ResourceClaim: the devices that pods ask for. A ResourceClaimTemplate gives each pod a claim of its own.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{
    claim_status,
    shared::{self, LIST_LIMIT, by_name, validate_list, validate_set},
    taints,
};
use crate::{
    cells,
    features::Gate,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

const ALTERNATIVE_LIMIT: usize = 8;

pub fn kind() -> Kind {
    versioned("ResourceClaim")
        .defaults_of("resource.k8s.io.v1.ExactDeviceRequest", set_request_defaults)
        .defaults_of("resource.k8s.io.v1.DeviceSubRequest", set_request_defaults)
        .status_keeps_metadata()
        .prepare_update(claim_status::drop_released_devices)
        .validate(|claim, old, context| match old {
            None => validate_spec(&claim.at("spec"), context),
            Some(old) => claim.immutable(old, &["spec"]),
        })
        .validate_part(Part::Status, claim_status::validate)
        .columns([
            cells::name(),
            cells::column("State", "Whether the claim has devices and users.", claim_status::cell),
            cells::age(),
        ])
}

pub fn template() -> Kind {
    versioned("ResourceClaimTemplate").validate(|template, old, context| {
        template.at("spec.metadata").template_metadata();
        validate_spec(&template.at("spec.spec"), context);
        if let Some(old) = old {
            template.immutable(old, &["spec"]);
        }
    })
}

/// In v1beta1, the fields of `exactly` are part of the request itself.
fn versioned(name: &'static str) -> Kind {
    let to_v1 = |object: &mut Value| {
        for request in requests(object) {
            let exactly = shared::take_other_fields(request, &["name", "firstAvailable"]);
            if exactly.entries().any(|(_, value)| value != "") {
                request.set("exactly", exactly);
            }
        }
    };
    let from_v1 = |object: &mut Value| {
        for request in requests(object).iter_mut() {
            shared::flatten(request, "exactly");
        }
    };
    shared::kind("resource.k8s.io/v1", name).version("resource.k8s.io/v1beta1", to_v1, from_v1, &[])
}

fn requests(object: &mut Value) -> &mut [Value] {
    object.items_mut(if object.has("spec.spec") { "spec.spec.devices.requests" } else { "spec.devices.requests" })
}

fn set_request_defaults(request: &mut Value) {
    request.set_default("allocationMode", "ExactCount");
    if request["allocationMode"] == "ExactCount" {
        request.set_default("count", 1);
    }
}

fn validate_spec(spec: &Field, context: &Context) {
    let requests = shared::request_names(spec);
    validate_set(&spec.at("devices.requests"), LIST_LIMIT, by_name, validate_request);
    validate_list(&spec.at("devices.constraints"), LIST_LIMIT, |constraint| {
        shared::validate_request_names(&constraint.at("requests"), &requests);
        validate_constraint(constraint, context);
    });
    validate_list(&spec.at("devices.config"), LIST_LIMIT, |configuration| {
        shared::validate_request_names(&configuration.at("requests"), &requests);
        shared::validate_configuration(configuration);
    });
}

fn validate_request(request: &Field) {
    request.at("name").syntax(names::is_dns1123_label);
    let rule = "exactly one of `exactly` or `firstAvailable` is required";
    match (request.given("exactly"), request.given("firstAvailable")) {
        (None, None) => request.missing(rule),
        (Some(_), Some(_)) => request.invalid_value(Value::Null, format!("{rule}, but multiple fields are set")),
        (Some(exactly), None) => validate_selection(&exactly),
        (None, Some(alternatives)) => validate_set(&alternatives, ALTERNATIVE_LIMIT, by_name, validate_selection),
    }
}

fn validate_selection(selection: &Field) {
    selection.at("name").optional_syntax(names::is_dns1123_label);
    selection.at("deviceClassName").required_syntax(names::is_dns1123_subdomain);
    validate_list(&selection.at("selectors"), LIST_LIMIT, shared::validate_selector);
    let mode = selection.at("allocationMode");
    let count = selection.at("count");
    match mode.text() {
        "All" if !count.is_zero() => count.invalid("must not be specified when allocationMode is 'All'"),
        "ExactCount" => count.not_below(1, "must be greater than zero"),
        _ => mode.one_of(&["All", "ExactCount"]),
    }
    for toleration in selection.at("tolerations").each() {
        taints::validate_toleration(&toleration);
    }
}

fn validate_constraint(constraint: &Field, context: &Context) {
    match constraint.given("matchAttribute").or_else(|| constraint.given("distinctAttribute")) {
        Some(attribute) => {
            shared::validate_attribute_name(&attribute, attribute.text());
            if !attribute.text().contains('/') {
                attribute.invalid("a fully qualified name must be a domain and a name separated by a slash");
            }
        }
        None if context.gates.is_on(Gate::DRAConsumableCapacity) => {
            constraint
                .missing(r#"exactly one of "matchAttribute" or "distinctAttribute" is required, but multiple fields are set"#);
        }
        None => constraint.at("matchAttribute").missing(""),
    }
}
