//! The roles and bindings that every cluster has. `default_roles.txt` lists them, and explains its format.

use serde_json::{Value, json};
use trireme_kinds::features::FeatureGates;
use trireme_schema::json::Json;

use super::GROUP;

/// The server leaves a default object alone while this annotation is `false`.
pub const AUTOUPDATE: &str = "rbac.authorization.kubernetes.io/autoupdate";

pub fn objects(gates: &FeatureGates) -> impl Iterator<Item = Value> {
    include_str!("default_roles.txt").split("\n\n").flat_map(|paragraph| read_role(paragraph, gates))
}

/// A role, and its binding if it has one.
fn read_role(paragraph: &str, gates: &FeatureGates) -> Vec<Value> {
    let mut role = Value::Null;
    let mut binding = Value::Null;
    for line in paragraph.lines().map(str::trim).filter(|line| !line.starts_with('#')) {
        let (line, gate) = line.split_once(" if ").map_or((line, None), |(line, gate)| (line, Some(gate)));
        match line.split_whitespace().collect::<Vec<_>>()[..] {
            ["role", _] if gate.is_some_and(|gate| !gates.is_named_on(gate)) => break,
            _ if gate.is_some_and(|gate| !gates.is_named_on(gate)) => {}
            ["role", path] => role = empty_role(path),
            ["part-of", whole] => role.set_entry("metadata.labels", &format!("{GROUP}/aggregate-to-{whole}"), "true"),
            ["aggregated"] => {
                let label = format!("{GROUP}/aggregate-to-{}", role.at("metadata.name").text());
                role.set("aggregationRule.clusterRoleSelectors", json!([{ "matchLabels": { label: "true" } }]));
            }
            ["bound-to", ref subjects @ ..] => binding = binding_of(&role, subjects),
            ["binding-name", name] => binding.set("metadata.name", name),
            [verbs, urls] => role.push("rules", json!({ "verbs": list(verbs), "nonResourceURLs": list(urls) })),
            [verbs, groups, resources, ref names @ ..] => {
                let mut rule = json!({ "verbs": list(verbs), "apiGroups": list(groups), "resources": list(resources) });
                for name in names.iter() {
                    rule.push("resourceNames", *name);
                }
                role.push("rules", rule);
            }
            _ => unreachable!("default_roles.txt has a malformed line: {line}"),
        }
    }
    [role, binding].into_iter().filter(|object| !object.is_null()).collect()
}

fn list(text: &str) -> Value {
    text.split(',').map(|entry| if entry == "core" { "" } else { entry }).collect()
}

fn empty_role(path: &str) -> Value {
    let labels = json!({ "kubernetes.io/bootstrapping": "rbac-defaults" });
    let metadata = json!({ "name": path, "labels": labels, "annotations": { AUTOUPDATE: "true" } });
    let mut role = json!({ "apiVersion": format!("{GROUP}/v1"), "kind": "ClusterRole", "metadata": metadata });
    if let Some((namespace, name)) = path.split_once('/') {
        role.set("kind", "Role");
        role.set("metadata.namespace", namespace);
        role.set("metadata.name", name);
    }
    role
}

fn binding_of(role: &Value, subjects: &[&str]) -> Value {
    json!({
        "apiVersion": role["apiVersion"], "kind": format!("{}Binding", role["kind"].text()), "metadata": role["metadata"],
        "roleRef": { "apiGroup": GROUP, "kind": role["kind"], "name": role["metadata"]["name"] },
        "subjects": subjects.iter().map(parse_subject).collect::<Value>(),
    })
}

/// Reads `Kind=name`. A name alone is a service account in `kube-system`.
fn parse_subject(text: &&str) -> Value {
    match text.split_once('=') {
        Some((kind, name)) => json!({ "apiGroup": GROUP, "kind": kind, "name": name }),
        None => json!({ "kind": "ServiceAccount", "namespace": "kube-system", "name": text }),
    }
}
