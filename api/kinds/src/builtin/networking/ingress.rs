//! Ingress and IngressClass: HTTP routes to Services, for a controller that the user installs.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::load_balancer;
use crate::{
    cells,
    features::Gate,
    kind::Kind,
    registry::{Context, Part, SyntaxRule},
    validation::Field,
};

const CLASS_ANNOTATION: &str = "kubernetes.io/ingress.class";
const SHOWN_HOSTS: usize = 3;

pub fn kind() -> Kind {
    Kind::new("networking.k8s.io/v1", "Ingress")
        .generation(&["spec"])
        .validate(validate)
        .validate_part(Part::Status, |ingress, _, _| load_balancer::validate(ingress))
        .columns([
            cells::name(),
            cells::text_or("Class", "spec.ingressClassName", cells::NONE),
            cells::column("Hosts", "Host names in the rules.", hosts),
            cells::column("Address", "Addresses of the load balancer.", |ingress| {
                cells::joined(load_balancer::addresses(ingress))
            }),
            cells::column("Ports", "Open ports.", |ingress| if ingress.has("spec.tls") { "80, 443" } else { "80" }),
            cells::age(),
        ])
}

pub fn class() -> Kind {
    Kind::new("networking.k8s.io/v1", "IngressClass")
        .generation(&["spec"])
        .defaults_of("networking.k8s.io.v1.IngressClassParametersReference", |parameters| {
            parameters.set_default("scope", "Cluster")
        })
        .validate(validate_class)
        .columns([
            cells::class_name(&["ingressclass.kubernetes.io/is-default-class"]),
            cells::text("Controller", "spec.controller"),
            cells::column("Parameters", "The object with the controller's settings.", |class| {
                match ["kind", "apiGroup", "name"].map(|name| class.at("spec.parameters")[name].text()) {
                    ["", ..] => cells::NONE.to_owned(),
                    [kind, "", name] => format!("{kind}/{name}"),
                    [kind, group, name] => format!("{kind}.{group}/{name}"),
                }
            }),
            cells::age(),
        ])
}

fn hosts(ingress: &Value) -> String {
    let rules = ingress.at("spec.rules").items();
    let mut rest = rules.iter();
    let first: Vec<String> =
        rest.by_ref().filter_map(|rule| rule["host"].as_str()).take(SHOWN_HOSTS).map(str::to_owned).collect();
    if first.is_empty() { "*".to_owned() } else { cells::first_few(&first, rest.next().map_or(0, |_| rules.len())) }
}

fn validate(ingress: &Field, old: Option<&Value>, context: &Context) {
    let spec = ingress.at("spec");
    let is_relaxed = old.is_some() || context.gates.is_on(Gate::RelaxedServiceNameValidation);
    let service_name = if is_relaxed { names::is_dns1123_label } else { names::is_dns1035_label };
    match spec.given("defaultBackend") {
        Some(backend) => validate_backend(&backend, service_name),
        None if spec.has("rules") => {}
        None => spec.invalid_value(Value::Null, "either `defaultBackend` or `rules` must be specified"),
    }
    for rule in spec.at("rules").each() {
        load_balancer::refuse_address(&rule.at("host"));
        rule.at("host").optional_syntax(is_host);
        if rule.has("http") && rule.at("http.paths").require() {
            for route in rule.at("http.paths").each() {
                validate_route(&route, service_name);
            }
        }
    }
    for tls in spec.at("tls").each() {
        for host in tls.at("hosts").each() {
            host.syntax(is_host);
        }
        tls.at("secretName").optional_syntax(names::is_dns1123_subdomain);
    }
    let class = spec.at("ingressClassName");
    class.optional_syntax(names::is_dns1123_subdomain);
    let annotated_class = if old.is_none() { ingress["metadata"]["annotations"].get(CLASS_ANNOTATION) } else { None };
    match annotated_class {
        Some(_) if class.is_null() => {
            ingress.warn(format!("annotation {CLASS_ANNOTATION:?} is deprecated, please use 'spec.ingressClassName' instead"));
        }
        Some(other) if *other != *class => {
            ingress
                .at("annotations")
                .at(CLASS_ANNOTATION)
                .with(other)
                .invalid("must match `ingressClassName` when both are specified");
        }
        _ => {}
    }
}

fn is_host(host: &str) -> Vec<String> {
    if host.contains('*') { names::is_wildcard_dns1123_subdomain(host) } else { names::is_dns1123_subdomain(host) }
}

fn validate_route(route: &Field, service_name: SyntaxRule) {
    let path = route.at("path");
    let path_type = route.at("pathType");
    match path_type.as_str() {
        None => return path_type.missing("pathType must be specified"),
        Some("Exact" | "Prefix") => path.syntax(is_clean_path),
        Some("ImplementationSpecific") => path.optional_syntax(is_absolute_path),
        Some(_) => path_type.unsupported(&["Exact", "ImplementationSpecific", "Prefix"]),
    }
    validate_backend(&route.at("backend"), service_name);
}

fn is_absolute_path(path: &str) -> Vec<String> {
    if path.starts_with('/') { Vec::new() } else { vec!["must be an absolute path".to_owned()] }
}

fn is_clean_path(path: &str) -> Vec<String> {
    let mut reasons = is_absolute_path(path);
    let parts = ["//", "/./", "/../", "%2f", "%2F"].into_iter().filter(|part| path.contains(part));
    reasons.extend(parts.map(|part| format!("must not contain '{part}'")));
    reasons.extend(["/..", "/."].into_iter().filter(|end| path.ends_with(end)).map(|end| format!("cannot end with '{end}'")));
    reasons
}

fn validate_backend(backend: &Field, service_name: SyntaxRule) {
    match (backend.given("resource"), backend.given("service")) {
        (Some(_), Some(_)) => backend.invalid_value("", "cannot set both resource and service backends"),
        (None, None) => backend.invalid_value("", "resource or service backend is required"),
        (Some(resource), None) => validate_reference(&resource),
        (None, Some(service)) => {
            service.at("name").required_syntax(service_name);
            match (service.given("port.name"), service.given("port.number")) {
                (Some(_), Some(_)) => backend.invalid_value("", "cannot set both port name & port number"),
                (None, None) => backend.missing("port name or number is required"),
                (Some(port), None) | (None, Some(port)) => port.port(),
            }
        }
    }
}

fn validate_reference(reference: &Field) {
    reference.at("apiGroup").optional_syntax(names::is_dns1123_subdomain);
    reference.at("kind").required_syntax(names::is_path_segment_name);
    reference.at("name").required_syntax(names::is_path_segment_name);
}

fn validate_class(class: &Field, old: Option<&Value>, _: &Context) {
    if let Some(old) = old {
        class.immutable(old, &["spec.controller"]);
    }
    class.at("spec.controller").max_bytes(250);
    class.at("spec.controller").domain_prefixed_path();
    let Some(parameters) = class.given("spec.parameters") else { return };
    validate_reference(&parameters);
    let scope = parameters.at("scope");
    let namespace = parameters.at("namespace");
    match scope.text() {
        "Namespace" if namespace.is_null() => namespace.missing("`parameters.scope` is set to 'Namespace'"),
        "Namespace" => namespace.syntax(names::is_dns1123_label),
        "Cluster" if !namespace.is_null() => namespace.forbidden("`parameters.scope` is set to 'Cluster'"),
        _ => scope.one_of(&["Cluster", "Namespace"]),
    }
}
