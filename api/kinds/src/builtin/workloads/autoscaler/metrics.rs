//! The metrics of an autoscaler, and their targets.

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{
    cells,
    validation::{Field, resources},
};

/// The types of metrics, and their fields. If several fields are set, the first one is checked.
const SOURCES: [(&str, &str); 5] = [
    ("Object", "object"),
    ("External", "external"),
    ("Pods", "pods"),
    ("Resource", "resource"),
    ("ContainerResource", "containerResource"),
];
const TYPES: &[&str] = &["ContainerResource", "External", "Object", "Pods", "Resource"];

pub fn cpu_target(percent: i64) -> Value {
    json!({ "type": "Resource", "resource": { "name": "cpu", "target": { "type": "Utilization", "averageUtilization": percent } } })
}

fn source_field(metric: &Value) -> Option<&'static str> {
    SOURCES.into_iter().find(|(metric_type, _)| metric["type"] == *metric_type).map(|(_, field)| field)
}

/// `cpu: 12%/80%, 3/10 (avg) + 1 more...`
pub fn cell(scaler: &Value) -> String {
    let metrics = scaler.at("spec.metrics").items();
    let statuses = scaler.at("status.currentMetrics");
    let first: Vec<String> =
        metrics.iter().take(2).enumerate().map(|(position, metric)| describe(metric, &statuses[position])).collect();
    match metrics.len() - first.len() {
        0 => first.join(", "),
        others => format!("{} + {others} more...", first.join(", ")),
    }
}

fn describe(metric: &Value, status: &Value) -> String {
    let field = source_field(metric).unwrap_or_default();
    let source = &metric[field];
    let resource = metric[field]["name"].as_str();
    let measure = match resource {
        _ if source.has("target.averageValue") => "averageValue",
        Some(_) => "averageUtilization",
        None => "value",
    };
    let [current, target] = [&status[field]["current"], &source["target"]].map(|values| match &values[measure] {
        Value::Number(percent) => format!("{percent}%"),
        quantity => quantity.as_str().unwrap_or(cells::UNKNOWN).to_owned(),
    });
    match resource {
        Some(resource) => format!("{resource}: {current}/{target}"),
        None if measure == "averageValue" && field != "pods" => format!("{current}/{target} (avg)"),
        None => format!("{current}/{target}"),
    }
}

pub fn validate_reference(reference: &Field) {
    reference.at("kind").required_syntax(names::is_path_segment_name);
    reference.at("name").required_syntax(names::is_path_segment_name);
    let api_version = reference.at("apiVersion");
    if api_version.text().matches('/').count() > 1 {
        api_version.invalid(format!("unexpected GroupVersion string: {}", api_version.text()));
    }
}

pub fn validate(metric: &Field) {
    metric.at("type").require_because("must specify a metric source type");
    metric.at("type").one_of(TYPES);
    let present: Vec<&str> = SOURCES.into_iter().map(|(_, field)| field).filter(|field| metric.has(field)).collect();
    if let Some(field) = present.first() {
        validate_source(&metric.at(field), field);
        validate_target(&metric.at(field).at("target"), field);
    }
    let expected = source_field(metric);
    if let Some(field) = expected {
        metric.at(field).require_because("must populate information for the given metric source");
    } else {
        // Kubernetes reports this twice.
        metric.at("type").one_of(TYPES);
    }
    for field in present.iter().filter(|field| present.len() > 1 && Some(**field) != expected) {
        metric.at(field).forbidden("must populate the given metric source only");
    }
}

fn validate_source(source: &Field, field: &str) {
    if let Some(reference) = source.given("describedObject") {
        validate_reference(&reference);
    }
    let named = |path, why| source.given(path).filter(|name| name.require_because(why));
    if let Some(metric) = named("metric.name", "must specify a metric name") {
        metric.syntax(names::is_path_segment_name);
    }
    if let Some(resource) = named("name", "must specify a resource name")
        && field == "containerResource"
    {
        resource.syntax(resources::is_container_resource_name);
    }
    if let Some(container) = named("container", "must specify a container") {
        container.syntax(names::is_dns1123_label);
    }
}

fn validate_target(target: &Field, source: &str) {
    let [target_type, value, average, utilization] =
        ["type", "value", "averageValue", "averageUtilization"].map(|name| target.at(name));
    target_type.require_because("must specify a metric target type");
    if !["Utilization", "Value", "AverageValue"].contains(&target_type.text()) {
        target_type.invalid("must be either Utilization, Value, or AverageValue");
    }
    for quantity in [&value, &average].iter().filter(|quantity| !quantity.is_null() && quantity.quantity().sign() < 1) {
        quantity.invalid("must be positive");
    }
    utilization.not_below(1, "must be greater than 0");
    match (source, value.as_str(), average.as_str(), utilization.as_i64()) {
        ("object", None, None, _) => average.missing("must set either a target value or averageValue"),
        ("external", None, None, _) => average.missing("must set either a target value for metric or a per-pod target"),
        ("external", Some(_), Some(_), _) => value.forbidden("may not set both a target value for metric and a per-pod target"),
        ("pods", _, None, _) => average.missing("must specify a positive target averageValue"),
        ("object" | "external" | "pods", ..) => {}
        (.., None, None) => utilization.missing("must set either a target raw value or a target utilization"),
        (.., Some(_), Some(_)) => average.forbidden("may not set both a target raw value and a target utilization"),
        _ => {}
    }
}
