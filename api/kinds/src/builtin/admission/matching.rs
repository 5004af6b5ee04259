//! What webhooks, policies and bindings share: mainly the rules that say which requests they apply to.

use std::collections::HashSet;

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::expressions::{Compiler, Role};
use crate::{cells, features::Gate, kind::Kind, registry::Context, validation::Field};

pub const FAILURE_POLICIES: &[&str] = &["Fail", "Ignore"];
pub const MATCH_POLICIES: &[&str] = &["Equivalent", "Exact"];
pub const REINVOCATION_POLICIES: &[&str] = &["IfNeeded", "Never"];
const RESERVED_SUFFIX: &str = ".static.k8s.io";

pub fn kind(name: &'static str) -> Kind {
    Kind::new("admissionregistration.k8s.io/v1", name).put_needs_version()
}

pub fn count_column(name: &str, path: &'static str) -> cells::TableColumn {
    cells::column(name, &format!("The number of {path}."), move |object| object.at(path).items().len()).of_type("integer")
}

/// For a webhook or a `MatchResources`.
pub fn set_defaults(matcher: &mut Value) {
    matcher.set_default("matchPolicy", "Equivalent");
    matcher.set_default("namespaceSelector", json!({}));
    matcher.set_default("objectSelector", json!({}));
    for rules in ["rules", "resourceRules", "excludeResourceRules"] {
        for rule in matcher.items_mut(rules).iter_mut() {
            rule.set_default("scope", "*");
        }
    }
}

pub fn validate_name(object: &Field, old: Option<&Value>, context: &Context) {
    let name = object.at("metadata.name");
    if name.text().ends_with(RESERVED_SUFFIX) {
        let reserved = "are reserved for static manifest-based configurations and cannot be managed via the API";
        let why = format!("names ending with {RESERVED_SUFFIX:?} {reserved}");
        if old.is_none() && context.gates.is_on(Gate::ManifestBasedAdmissionControlConfig) {
            name.invalid(why)
        } else {
            name.warn(why)
        }
    }
}

/// A `MatchResources`, which may be missing.
pub fn validate_matcher(matcher: &Field) {
    matcher.at("matchPolicy").optional_one_of(MATCH_POLICIES);
    matcher.at("namespaceSelector").label_selector();
    matcher.at("objectSelector").label_selector();
    for rule in matcher.at("resourceRules").each().chain(matcher.at("excludeResourceRules").each()) {
        let mut seen = HashSet::new();
        for name in rule.at("resourceNames").each() {
            name.syntax(names::is_path_segment_name);
            name.unique_in(&mut seen);
        }
        validate_rule(&rule);
    }
}

/// A delete has no object that a policy could change.
pub fn validate_mutating_operations(matcher: &Field) {
    for operation in matcher["resourceRules"].items().iter().flat_map(|rule| rule["operations"].items()) {
        matcher.shown_as("resourceRules.operations").with(operation).one_of(&["*", "CONNECT", "CREATE", "UPDATE"]);
    }
}

pub fn validate_rule(rule: &Field) {
    let list = |name, items| {
        let list = rule.at(name);
        list.require();
        list.lone_wildcard(items);
        list
    };
    for operation in list("operations", "operations").each() {
        operation.one_of(&["*", "CONNECT", "CREATE", "DELETE", "UPDATE"]);
    }
    list("apiGroups", "API groups");
    for version in list("apiVersions", "API versions").each() {
        version.require();
    }
    validate_resources(&rule.at("resources"));
    rule.at("scope").one_of(&["*", "Cluster", "Namespaced"]);
}

fn validate_resources(resources: &Field) {
    resources.require();
    let mut seen = HashSet::new();
    for item in resources.each().filter(Field::require) {
        if let Some((resource, subresource)) = item.text().split_once('/') {
            for wider in
                [format!("{resource}/*"), format!("*/{subresource}")].iter().filter(|wider| seen.contains(wider.as_str()))
            {
                item.invalid(format!("if '{wider}' is present, must not specify {}", item.text()));
            }
        }
        seen.insert(item.text());
    }
    if seen.contains("*/*") && resources.items().len() > 1 {
        resources.invalid("if '*/*' is present, must not specify other resources");
    }
    // Kubernetes accepts `[pods, *]`, because it looks only at the last one.
    if seen.contains("*") && resources.texts().filter(|item| !item.is_empty() && !item.contains('/')).last() != Some("*") {
        resources.invalid("if '*' is present, must not specify other resources without subresources");
    }
}

/// `owner` is a webhook, or the spec of a policy.
pub fn validate_conditions(owner: &Field) {
    let conditions = owner.at("matchConditions");
    let compiler = Compiler::for_conditions(owner);
    conditions.max_items(64);
    let mut seen = HashSet::new();
    for condition in conditions.each() {
        validate_expression(&condition.at("expression"), &compiler, Role::Condition, "");
        let name = condition.at("name");
        if name.require() {
            name.syntax(names::is_qualified_name);
            name.unique_in(&mut seen);
        }
    }
}

pub fn validate_expression(expression: &Field, compiler: &Compiler, role: Role, if_missing: &str) {
    if expression.text().trim().is_empty() {
        expression.missing(if_missing);
    } else if let Err(why) = compiler.compile(expression.text(), role) {
        expression.invalid(why);
    }
}
