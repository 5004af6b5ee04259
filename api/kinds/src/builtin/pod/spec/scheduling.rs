//! What a pod asks of the scheduler: affinity, spreading and gates.

use std::collections::{HashMap, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::validation::Field;

pub const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
pub const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";
pub const REQUIRED_NODE_TERMS: &str = "affinity.nodeAffinity.requiredDuringSchedulingIgnoredDuringExecution.nodeSelectorTerms";
pub const POD_AFFINITIES: &[&str] = &["affinity.podAffinity", "affinity.podAntiAffinity"];

pub fn pod_affinity_terms<'a>(spec: &Field<'a>) -> impl Iterator<Item = Field<'a>> {
    spec.each_given(POD_AFFINITIES).flat_map(|affinity| {
        affinity.at(REQUIRED).each().chain(affinity.at(PREFERRED).each().map(|term| term.at("podAffinityTerm")))
    })
}

pub fn affinity(spec: &Field) {
    if let Some(nodes) = spec.given("affinity.nodeAffinity") {
        if let Some(selector) = nodes.given(REQUIRED) {
            selector.node_selector();
        }
        // An invalid label value in a preference only gets a warning.
        preferences(&nodes, |term| term.at("preference").node_selector_term(|_| Vec::new()));
    }
    for pods in spec.each_given(POD_AFFINITIES) {
        for term in pods.at(REQUIRED).each() {
            pod_term(&term);
        }
        preferences(&pods, |term| pod_term(&term.at("podAffinityTerm")));
    }
}

fn preferences(affinity: &Field, validate: fn(&Field)) {
    for term in affinity.at(PREFERRED).each() {
        if !(1..=100).contains(&term["weight"].int()) {
            term.at("weight").invalid("must be in the range 1-100");
        }
        validate(&term);
    }
}

fn pod_term(term: &Field) {
    for selector in term.each_given(&["labelSelector", "namespaceSelector"]) {
        selector.label_selector();
    }
    for name in term["namespaces"].texts() {
        term.at("namespace").syntax_of(name, names::is_dns1123_label);
    }
    label_keys(term);
    term.at("topologyKey").require_because("can not be empty");
    term.at("topologyKey").syntax(names::is_qualified_name);
}

fn label_keys(term: &Field) {
    let selector = &term["labelSelector"];
    for keys in term.each_given(&["matchLabelKeys", "mismatchLabelKeys"]) {
        match selector {
            Value::Null => keys.forbidden("must not be specified when labelSelector is not set"),
            _ => {
                for key in keys.each() {
                    key.syntax(names::is_qualified_name);
                }
            }
        }
    }
    // A pod's selector has each key once already, because the keys were merged into it.
    let positions: HashMap<&str, usize> = term["matchLabelKeys"].texts().zip(0..).collect();
    let mut selected: HashSet<&str> = selector["matchLabels"].entries().map(|(key, _)| key.as_str()).collect();
    let repeated = selector["matchExpressions"].items().iter().map(|it| it["key"].text()).filter(|key| !selected.insert(key));
    for (key, position) in repeated.filter_map(|key| positions.get_key_value(key)) {
        term.index(*position).invalid_value(*key, "exists in both matchLabelKeys and labelSelector");
    }
    let mismatched: HashSet<&str> = term["mismatchLabelKeys"].texts().collect();
    for key in term.at("matchLabelKeys").each().filter(|key| mismatched.contains(key.text())) {
        key.invalid("exists in both matchLabelKeys and mismatchLabelKeys");
    }
}

pub fn spread(constraints: &Field) {
    let identity =
        |constraint: &Value| format!("{{{}, {}}}", constraint["topologyKey"].text(), constraint["whenUnsatisfiable"].text());
    let last: HashMap<String, usize> = constraints.items().iter().map(identity).zip(0..).collect();
    for (position, constraint) in constraints.each().enumerate() {
        let action = constraint.at("whenUnsatisfiable");
        validate_positive(&constraint.at("maxSkew"));
        constraint.at("topologyKey").require_because("can not be empty");
        action.one_of(&["DoNotSchedule", "ScheduleAnyway"]);
        if last.get(&identity(&constraint)) != Some(&position) {
            constraint.shown_as("{topologyKey, whenUnsatisfiable}").with(&identity(&constraint).into()).duplicate();
        }
        if let Some(domains) = constraint.given("minDomains") {
            validate_positive(&domains);
            if action.text() != "DoNotSchedule" {
                domains.invalid(format!("can only use minDomains if whenUnsatisfiable=DoNotSchedule, not {}", action.text()));
            }
        }
        for policy in constraint.each_given(&["nodeAffinityPolicy", "nodeTaintsPolicy"]) {
            policy.one_of(&["Honor", "Ignore"]);
        }
        label_keys(&constraint);
        constraint.at("labelSelector").label_selector();
    }
}

fn validate_positive(number: &Field) {
    number.not_below(1, "must be greater than zero")
}

pub fn gates(gates: &Field) {
    let mut seen = HashSet::new();
    for name in gates.each().map(|gate| gate.with(&gate.value()["name"])) {
        name.syntax(names::is_qualified_name);
        name.unique_in(&mut seen);
    }
}

pub fn group(group: &Field) {
    let name = group.at("podGroupName");
    if name.is_null() { name.invalid("must specify one of: `podGroupName`") } else { name.syntax(names::is_dns1123_subdomain) }
}
