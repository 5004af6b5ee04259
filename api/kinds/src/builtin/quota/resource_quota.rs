//! ResourceQuota: limits for the sum over all objects of a namespace.

use std::collections::BTreeSet;

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{
    cells,
    kind::Kind,
    registry::{Context, Part},
    validation::{Field, resources},
};

const OF_PODS: &[&str] = &["pods", "cpu", "memory", "limits.cpu", "limits.memory", "requests.cpu", "requests.memory"];
/// Each scope, and the standard resources that a quota with it can limit.
const SCOPES: [(&str, &[&str]); 7] = [
    ("BestEffort", &["pods"]),
    ("CrossNamespacePodAffinity", OF_PODS),
    ("NotBestEffort", OF_PODS),
    ("NotTerminating", OF_PODS),
    ("PriorityClass", OF_PODS),
    ("Terminating", OF_PODS),
    ("VolumeAttributesClass", &["persistentvolumeclaims", "requests.storage"]),
];
const ONLY_EXISTS: &str = "must be 'Exists' when scope is any of ResourceQuotaScopeTerminating, ResourceQuotaScopeNotTerminating, \
                           ResourceQuotaScopeBestEffort, ResourceQuotaScopeNotBestEffort or \
                           ResourceQuotaScopeCrossNamespacePodAffinity";

pub fn kind() -> Kind {
    Kind::new("v1", "ResourceQuota")
        .delete_returns_object()
        .validate(validate)
        .validate_part(Part::Status, |quota, _, _| {
            validate_amounts(&quota.at("status.hard"));
            validate_amounts(&quota.at("status.used"));
        })
        .columns([
            cells::name(),
            cells::column("Request", "The used and the allowed requests and counts.", |quota| {
                summary(quota, |name| !name.starts_with("limits."))
            }),
            cells::column("Limit", "The used and the allowed limits.", |quota| {
                summary(quota, |name| name.starts_with("limits."))
            }),
            cells::age(),
        ])
}

fn summary(quota: &Value, is_shown: fn(&str) -> bool) -> String {
    let used = |name: &str| quota.at("status.used")[name].as_str().unwrap_or("0");
    let shown = quota.at("status.hard").entries().filter(|(name, _)| is_shown(name));
    shown.map(|(name, hard)| format!("{name}: {}/{}", used(name), hard.text())).collect::<Vec<_>>().join(", ")
}

fn validate(quota: &Field, old: Option<&Value>, _: &Context) {
    let hard = quota.at("spec.hard");
    let scopes = quota.at("spec.scopes");
    let selector = quota.at("spec.scopeSelector");
    let expressions = quota.at("spec.scopeSelector.matchExpressions");
    validate_amounts(&hard);
    for _ in scopes.texts().filter(|scope| !is_scope(scope)) {
        scopes.invalid("unsupported scope");
    }
    validate_scopes(&scopes.texts().collect(), &hard, &scopes, &scopes);
    // Kubernetes reports these without their positions.
    for expression in expressions.value().items().iter() {
        validate_expression(&expressions.with(expression));
    }
    let selected = expressions.items().iter().map(|expression| expression["scopeName"].text()).collect();
    validate_scopes(&selected, &hard, &expressions.with(selector.value()), &expressions.with(scopes.value()));
    match old {
        Some(old) if BTreeSet::from_iter(old.at("spec.scopes").texts()) != scopes.texts().collect() => {
            scopes.invalid("field is immutable");
        }
        Some(_) => {}
        None => warn_of_requests_above_limits(quota),
    }
}

fn is_scope(name: &str) -> bool {
    SCOPES.iter().any(|(scope, _)| *scope == name)
}

fn is_standard(name: &str) -> bool {
    resources::is_standard(name) && name != "storage"
}

fn validate_amounts(amounts: &Field) {
    for (name, amount) in amounts.each_entry() {
        amount.syntax_of(name, resources::is_resource_name);
        if !name.contains('/') && !is_standard(name) {
            amount.invalid_value(name, "must be a standard resource for quota");
        }
        amount.resource_amount(name);
    }
}

fn validate_scopes(scopes: &BTreeSet<&str>, hard: &Value, for_resources: &Field, for_conflicts: &Field) {
    for (scope, allowed) in SCOPES.iter().filter(|(scope, _)| scopes.contains(scope)) {
        let unsupported = hard.entries().filter(|(name, _)| is_standard(name) && !allowed.contains(&name.as_str()));
        for _ in unsupported {
            for_resources.invalid("unsupported scope applied to resource");
        }
        if scope.strip_prefix("Not").is_some_and(|opposite| scopes.contains(opposite)) {
            for_conflicts.invalid("conflicting scopes");
        }
    }
}

fn validate_expression(expression: &Field) {
    let scope = expression.at("scopeName");
    let operator = expression.at("operator");
    let values = expression.at("values");
    if !is_scope(scope.text()) {
        scope.invalid("unsupported scope");
    } else if !scope.text().ends_with("Class") && operator.text() != "Exists" {
        operator.invalid(ONLY_EXISTS);
    }
    match (operator.text(), values.is_zero()) {
        ("In" | "NotIn", true) => {
            values.missing("must be at least one value when `operator` is 'In' or 'NotIn' for scope selector")
        }
        ("Exists" | "DoesNotExist", false) => {
            values.invalid("must be no value when `operator` is 'Exist' or 'DoesNotExist' for scope selector");
        }
        ("In" | "NotIn" | "Exists" | "DoesNotExist", _) => {}
        _ => operator.invalid("not a valid selector operator"),
    }
}

fn warn_of_requests_above_limits(quota: &Field) {
    let hard = quota.at("spec.hard");
    let find = |name: String| hard.get(&name).map(|amount| (name, hard.with(amount).quantity()));
    for name in ["cpu", "memory", "ephemeral-storage"] {
        let mut request = find(format!("requests.{name}"));
        if request.is_none() && name != "ephemeral-storage" {
            request = find(name.to_owned());
        }
        if let Some((request_name, request)) = request
            && let Some((limit_name, limit)) = find(format!("limits.{name}"))
            && request > limit
        {
            quota.warn(format!("ResourceQuota {request_name} ({request}) should be less than {limit_name} ({limit})"));
        }
    }
}
