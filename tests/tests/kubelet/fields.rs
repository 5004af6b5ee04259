//! Nothing is ignored silently: every field of a pod has a case, is refused with an event, or is not the node's business.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Value;

use crate::{
    case::{self, Case, CaseStep},
    node::NodeKind,
    responses,
};

const TYPES: &str = include_str!("../../../api/schema/data/types.txt");
const ROOT: &str = "PodSpec";

/// `fields.yaml`. Its keys are `Struct.field`, and stand for everything below that field too.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Exceptions {
    /// The case that shows the event.
    refused: BTreeMap<String, String>,
    /// Who acts on the field.
    elsewhere: BTreeMap<String, String>,
}

struct Field {
    /// `Struct.field`
    key: String,
    /// `None` if its fields are part of the outer object.
    name: Option<&'static str>,
    /// The type of the field, or of its items.
    item_type: &'static str,
}

/// The fields of the structs in the package `core.v1`.
fn structs() -> BTreeMap<&'static str, Vec<Field>> {
    let package = TYPES.lines().skip_while(|line| !line.starts_with("package core.v1 ")).skip(1);
    let mut structs: BTreeMap<&str, Vec<Field>> = BTreeMap::new();
    let mut current = "";
    for line in package.take_while(|line| !line.starts_with("package ")) {
        let words: Vec<&str> = line.split_whitespace().collect();
        if line.starts_with("struct ") {
            current = words[1];
        } else if line.starts_with(' ') {
            let item_type = words[2].trim_start_matches("list<").trim_end_matches('>').trim_start_matches('*');
            // An ephemeral container has a copy of the fields of other containers.
            let item_type = if item_type == "EphemeralContainerCommon" { "Container" } else { item_type };
            let name = Some(words[0]).filter(|name| !name.starts_with('@'));
            structs.entry(current).or_default().push(Field { key: format!("{current}.{}", words[0]), name, item_type });
        }
    }
    structs
}

/// Adds the keys of the fields that `value` sets.
fn collect_used(structs: &BTreeMap<&str, Vec<Field>>, type_name: &str, value: &Value, used: &mut BTreeSet<String>) {
    if let Some(items) = value.as_array() {
        for item in items {
            collect_used(structs, type_name, item, used);
        }
        return;
    }
    for field in structs.get(type_name).into_iter().flatten() {
        let Some(inner) = field.name.map_or(Some(value), |name| value.get(name)) else { continue };
        used.insert(field.key.clone());
        collect_used(structs, field.item_type, inner, used);
    }
}

fn used_by(structs: &BTreeMap<&str, Vec<Field>>, case: &Case) -> BTreeSet<String> {
    let mut used = BTreeSet::new();
    collect_used(structs, ROOT, &case.manifest()["spec"], &mut used);
    for step in &case.steps {
        if let CaseStep::Patch { patch, .. } = step {
            collect_used(structs, ROOT, &patch["spec"], &mut used);
        }
    }
    used
}

#[test]
fn every_field_of_a_pod_has_a_case_or_is_not_for_the_node() {
    let structs = structs();
    let exceptions: Exceptions = case::read_yaml(&case::dir().join("fields.yaml"));
    let mut listed: BTreeSet<&String> = exceptions.refused.keys().chain(exceptions.elsewhere.keys()).collect();
    let used: BTreeSet<String> = case::load().iter().flat_map(|case| used_by(&structs, case)).collect();
    let mut without_case = Vec::new();
    let mut visited = BTreeSet::from([ROOT]);
    let mut waiting = vec![ROOT];
    while let Some(type_name) = waiting.pop() {
        for field in structs.get(type_name).into_iter().flatten() {
            if listed.remove(&field.key) {
                continue;
            }
            if !used.contains(&field.key) {
                without_case.push(&field.key);
            } else if visited.insert(field.item_type) {
                waiting.push(field.item_type);
            }
        }
    }
    assert!(without_case.is_empty(), "write a case for these fields, or list them in fields.yaml: {without_case:#?}");
    assert!(listed.is_empty(), "fields.yaml lists fields that a pod does not have: {listed:#?}");
}

#[test]
fn a_refused_field_is_named_by_a_warning() {
    let structs = structs();
    let exceptions: Exceptions = case::read_yaml(&case::dir().join("fields.yaml"));
    let cases = case::load();
    let responses = responses::load();
    for (key, name) in &exceptions.refused {
        let case = cases.iter().find(|case| &case.name == name).unwrap_or_else(|| panic!("there is no case {name}"));
        assert!(used_by(&structs, case).contains(key), "{name} does not set {key}");
        let field = key.rsplit('.').next().unwrap();
        let lines = case.expected(NodeKind::Embedded, responses.get(name)).unwrap();
        assert!(
            lines.iter().any(|line| line.starts_with("Warning") && line.contains(field)),
            "no warning of {name} names {field}"
        );
    }
}
