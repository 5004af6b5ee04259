//! FlowSchema: which requests belong to a priority level.

use serde_json::{Value, json};
use trireme_primitives::{field::FieldError, names};
use trireme_schema::json::Json;

use super::flow_control;
use crate::{cells, kind::Kind, registry::Context, validation::Field};

const VERBS: &[&str] = &["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];
const DISTINGUISHERS: &[&str] = &["ByNamespace", "ByUser"];
/// The kinds of subjects, and their fields.
const SUBJECTS: [(&str, &str); 3] = [("ServiceAccount", "serviceAccount"), ("User", "user"), ("Group", "group")];

pub fn kind() -> Kind {
    flow_control::kind("FlowSchema")
        .defaults(|schema| schema.set_if_zero("spec.matchingPrecedence", 1000))
        .validate(validate)
        .columns([
            cells::name(),
            cells::text("PriorityLevel", "spec.priorityLevelConfiguration.name"),
            cells::integer("MatchingPrecedence", "spec.matchingPrecedence").of_type("string"),
            cells::text_or("DistinguisherMethod", "spec.distinguisherMethod.type", cells::NONE),
            cells::age(),
            cells::column("MissingPL", "Whether the priority level is missing.", dangling_cell),
        ])
}

fn dangling_cell(schema: &Value) -> String {
    cells::condition(schema, "Dangling")["status"].as_str().unwrap_or("?").to_owned()
}

fn validate(schema: &Field, _: Option<&Value>, _: &Context) {
    let precedence = schema.at("spec.matchingPrecedence");
    let level = schema.at("spec.priorityLevelConfiguration.name");
    precedence.not_below(1, "must be a positive value");
    precedence.not_above(10_000, "must not be greater than 10000");
    if precedence.int() == 1 && schema.at("metadata.name").text() != "exempt" {
        precedence.invalid("only the schema named 'exempt' may have matchingPrecedence 1");
    }
    if let Some(method) = schema.given("spec.distinguisherMethod.type").filter(|method| !DISTINGUISHERS.contains(&method.text()))
    {
        method.report(|path| FieldError::not_supported(path, json!({ "Type": method.text() }), DISTINGUISHERS));
    }
    if level.require_because("must reference a priority level") {
        level.syntax(names::is_dns1123_subdomain);
    }
    for rule in schema.at("spec.rules").each() {
        rule.at("subjects").require_because("subjects must contain at least one value");
        for subject in rule.at("subjects").each() {
            validate_subject(&subject);
        }
        if !rule.has("resourceRules") && !rule.has("nonResourceRules") {
            rule.missing("at least one of resourceRules and nonResourceRules has to be non-empty");
        }
        for rule in rule.at("resourceRules").each() {
            validate_resource_rule(&rule);
        }
        for rule in rule.at("nonResourceRules").each() {
            validate_url_rule(&rule);
        }
    }
    flow_control::validate_mandatory(schema, "flowschemas");
}

fn validate_subject(subject: &Field) {
    let Some((kind, field)) = SUBJECTS.into_iter().find(|(kind, _)| subject["kind"] == *kind) else {
        return subject.at("kind").one_of(&["Group", "ServiceAccount", "User"]);
    };
    let name = subject.at(field).at("name");
    let namespace = subject.at(field).at("namespace");
    if !subject.has(field) {
        subject.at(field).missing(format!("{field} is required when subject kind is '{kind}'"));
    } else if kind == "ServiceAccount" {
        if name.text() != "*" {
            name.required_syntax(names::is_dns1123_subdomain);
        }
        if namespace.require_because("must specify namespace for service account") {
            namespace.syntax(names::is_dns1123_label);
        }
    } else {
        name.require();
    }
    for (other, field) in SUBJECTS.into_iter().filter(|(other, _)| *other != kind) {
        subject.at(field).forbid_because(&format!("{field} is forbidden when subject kind is not '{other}'"));
    }
}

fn validate_verbs(verbs: &Field) {
    verbs.require_because("verbs must contain at least one value");
    if !verbs.lone_wildcard("verbs") && verbs.texts().any(|verb| !VERBS.contains(&verb)) {
        verbs.report(|path| FieldError::not_supported(path, verbs.value().clone(), VERBS));
    }
}

fn validate_resource_rule(rule: &Field) {
    validate_verbs(&rule.at("verbs"));
    for (name, item) in [("apiGroups", "api group"), ("resources", "resource")] {
        rule.at(name).require_because(&format!("resource rules must supply at least one {item}"));
        rule.at(name).lone_wildcard(&format!("{item}s"));
    }
    let namespaces = rule.at("namespaces");
    if !rule["clusterScope"].flag() {
        namespaces.require_because("resource rules that are not cluster scoped must supply at least one namespace");
    }
    if !namespaces.lone_wildcard("namespaces") {
        for namespace in namespaces.each() {
            for why in names::is_dns1123_label(namespace.text()) {
                namespace.invalid(format!("each member of this list must be '*' or a DNS-1123 label; {why}"));
            }
        }
    }
}

fn validate_url_rule(rule: &Field) {
    validate_verbs(&rule.at("verbs"));
    let urls = rule.at("nonResourceURLs");
    urls.require_because("nonResourceURLs must contain at least one value");
    if urls.lone_wildcard("non-resource URLs") {
        return;
    }
    for url in urls.each() {
        url.invalid(match url.text() {
            "" => "must not be empty",
            path if !path.starts_with('/') => "must start with slash",
            path if path.contains(' ') => "must not contain white-space",
            path if path.contains("//") => "must not contain double slash",
            path if path.strip_suffix("/*").unwrap_or(path).contains('*') => "wildcard can only do suffix matching",
            _ => continue,
        });
    }
}
