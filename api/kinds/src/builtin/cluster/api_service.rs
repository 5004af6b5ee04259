//! APIService: which server has a version of an API group.

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::{Json, time_text};

use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind() -> Kind {
    Kind::new("apiregistration.k8s.io/v1", "APIService")
        .put_needs_version()
        .status_keeps_metadata()
        .name_rule(names::is_path_segment_name)
        .defaults_of("apiregistration.k8s.io.v1.ServiceReference", |service| service.set_default("port", 443))
        .prepare_create(mark_local_available)
        .validate(validate)
        .validate_part(Part::Status, |api, _, _| {
            for condition in api.at("status.conditions").each() {
                condition.at("status").one_of(&["True", "False", "Unknown"]);
            }
        })
        .columns([
            cells::name(),
            cells::column("Service", "The server of this version.", service_cell),
            cells::column("Available", "Whether that server responds.", availability),
            cells::age(),
        ])
}

fn service_cell(api: &Value) -> String {
    match api.at("spec.service") {
        Value::Null => "Local".to_owned(),
        service => format!("{}/{}", service["namespace"].text(), service["name"].text()),
    }
}

fn availability(api: &Value) -> String {
    let condition = cells::condition(api, "Available");
    match (condition["status"].as_str().unwrap_or("Unknown"), condition["reason"].text()) {
        (status @ "True", _) | (status, "") => status.to_owned(),
        (status, reason) => format!("{status} ({reason})"),
    }
}

fn mark_local_available(api: &mut Value, context: &Context) {
    if !api.has("spec.service") {
        let condition = json!({
            "type": "Available", "status": "True", "lastTransitionTime": time_text(context.now),
            "reason": "Local", "message": "Local APIServices are always available",
        });
        api.push("status.conditions", condition);
    }
}

fn validate(api: &Field, _: Option<&Value>, _: &Context) {
    let spec = api.at("spec");
    let group = spec.at("group");
    let version = spec.at("version");
    let expected = format!("{}.{}", version.text(), group.text());
    if let Some(name) = api.given("metadata.name").filter(|name| name.text() != expected) {
        name.invalid(format!("must be `spec.version+\".\"+spec.group`: {expected:?}"));
    }
    if version.text() != "v1" {
        group.require_because("only v1 may have an empty group and it better be legacy kube");
    }
    group.optional_syntax(names::is_dns1123_subdomain);
    version.syntax(names::is_dns1035_label);
    for (name, limit) in [("groupPriorityMinimum", 20_000), ("versionPriority", 1000)] {
        if !(1..=limit).contains(&spec[name].int()) {
            spec.at(name).invalid(format!("must be positive and less than {limit}"));
        }
    }
    validate_server(&spec);
}

fn validate_server(spec: &Field) {
    let bundle = spec.given("caBundle");
    let insecure = spec.given("insecureSkipTLSVerify");
    if let Some(service) = spec.given("service") {
        service.at("namespace").require();
        service.at("name").require();
        service.at("port").service_reference_port();
        if let Some(insecure) = bundle.and(insecure) {
            insecure.invalid("may not be true if caBundle is present");
        }
        return;
    }
    if let Some(bundle) = bundle {
        let size = bundle.text().trim_end_matches('=').len() * 3 / 4;
        bundle.invalid_value(format!("{size} bytes"), "local APIServices may not have a caBundle");
    }
    if let Some(insecure) = insecure {
        insecure.invalid("local APIServices may not have insecureSkipTLSVerify");
    }
}
