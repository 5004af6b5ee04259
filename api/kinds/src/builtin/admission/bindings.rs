//! The bindings that switch an admission policy on, and give it parameters.

use std::collections::HashSet;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::matching;
use crate::{cells, kind::Kind, registry::Context, validation::Field};

pub fn kinds() -> [Kind; 2] {
    [
        kind("ValidatingAdmissionPolicyBinding"),
        kind("MutatingAdmissionPolicyBinding").version("admissionregistration.k8s.io/v1alpha1", set_alpha_defaults, |_| {}, &[]),
    ]
}

fn set_alpha_defaults(binding: &mut Value) {
    if let Some(parameters) = binding.at_mut("spec.paramRef") {
        parameters.set_default("parameterNotFoundAction", "Deny");
    }
}

fn kind(name: &'static str) -> Kind {
    matching::kind(name).generation(&["spec"]).validate(validate).columns([
        cells::name(),
        cells::text("PolicyName", "spec.policyName"),
        cells::column("ParamRef", "The objects that hold the parameters.", parameters_cell),
        cells::age(),
    ])
}

fn parameters_cell(binding: &Value) -> String {
    let parameters = binding.at("spec.paramRef");
    match parameters["name"].as_str() {
        Some(name) => format!("{}/{name}", parameters["namespace"].as_str().unwrap_or("*")),
        None if parameters.has("selector") => cells::selector(&parameters["selector"]),
        None => "<unset>".to_owned(),
    }
}

fn validate(binding: &Field, old: Option<&Value>, context: &Context) {
    let spec = binding.at("spec");
    spec.at("policyName").required_syntax(names::is_dns1123_subdomain);
    if let Some(parameters) = spec.given("paramRef") {
        validate_parameters(&parameters);
    }
    matching::validate_matcher(&spec.at("matchResources"));
    if binding["kind"] == "MutatingAdmissionPolicyBinding" {
        matching::validate_mutating_operations(&spec.at("matchResources"));
    } else {
        validate_actions(&spec.at("validationActions"));
    }
    matching::validate_name(binding, old, context);
}

fn validate_parameters(parameters: &Field) {
    let name = parameters.at("name");
    let selector = parameters.at("selector");
    name.optional_syntax(names::is_path_segment_name);
    selector.label_selector();
    match (name.is_null(), selector.is_null()) {
        (true, true) => parameters.missing("one of name or selector must be specified"),
        (false, false) => {
            for field in [name, selector].iter() {
                field.forbidden("name and selector are mutually exclusive");
            }
        }
        _ => {}
    }
    parameters.at("parameterNotFoundAction").required_one_of(&["Deny", "Allow"]);
}

fn validate_actions(actions: &Field) {
    actions.require_because("at least one validation action is required");
    let mut seen = HashSet::new();
    for action in actions.each() {
        action.one_of(&["Audit", "Deny", "Warn"]);
        action.unique_in(&mut seen);
    }
    if seen.contains("Deny") && seen.contains("Warn") {
        let why = "repeating the same validation failure information in the API response and headers serves no purpose";
        actions.invalid(format!("must not contain both Deny and Warn ({why})"));
    }
}
