//! The same steps for every kind, without code for any of them.

use std::sync::LazyLock;

use serde_json::{Value, json};
use trireme_schema::{json::Json, parse::parse_yaml};

use crate::support::examples;

static DIFFERENCES: LazyLock<Value> =
    LazyLock::new(|| parse_yaml(include_bytes!("cases/generated_differences.yaml")).unwrap().value);

/// Adds the known differences to a step.
fn explained(mut step: Value, object: &Value, section: &str) -> Value {
    for known in DIFFERENCES[section].items().iter().filter(|known| known["kinds"].items().contains(&object["kind"])) {
        if !known.has("steps") || known["steps"].texts().any(|verb| step.has(verb)) {
            ["differs", "wording", "ignore", "because"].iter().for_each(|key| step.copy_from(known, key));
        }
    }
    step.set("about", format!("{} {}", object["apiVersion"].text(), object["kind"].text()));
    step.set("without-dumps", true);
    step
}

fn steps_of(object: &Value) -> Vec<Value> {
    let object: Value =
        serde_json::from_str(&object.to_string().replace(r#""namespace":"default""#, r#""namespace":"parity""#)).unwrap();
    let (name, labels) = (object.at("metadata.name").text(), json!({ "metadata": { "labels": { "applied": "yes" } } }));
    let emptied = object.entries().filter(|(name, _)| !["apiVersion", "kind", "metadata"].contains(&name.as_str()));
    let emptied: Value = emptied.map(|(name, _)| (name, Value::Null)).collect();
    let mut steps = vec![
        json!({ "create": object }),
        json!({ "try": emptied }),
        json!({ "try": { "metadata": { "name": "Not_A:Name" } } }),
        json!({ "table": {} }),
        json!({ "patch": emptied, "query": "dryRun=All" }),
        json!({ "apply": labels }),
        json!({ "put": { "metadata": { "resourceVersion": null, "finalizers": null, "managedFields": [{}] } } }),
        json!({ "list": {}, "query": format!("fieldSelector=metadata.name%3D{name}") }),
    ];
    steps.extend(
        examples::has_status(&object).then(|| json!({ "strategic": { "metadata": { "labels": null } }, "part": "status" })),
    );
    steps.push(json!({ "delete": {} }));
    steps.into_iter().map(|step| explained(step, &object, "minimal")).collect()
}

#[tokio::test]
async fn alpha_minimal_objects() {
    let steps: Vec<_> = examples::minimal().iter().filter(|object| !is_new_in_1_37(object)).flat_map(steps_of).collect();
    super::check("alpha_minimal_objects", &steps).await;
}

/// The responses were recorded from kube-apiserver 1.36, which serves these kinds only in beta versions.
fn is_new_in_1_37(object: &Value) -> bool {
    let kinds = ["ClusterTrustBundle", "PodCertificateRequest", "StorageVersionMigration"];
    kinds.contains(&object["kind"].text()) && object["apiVersion"].text().ends_with("/v1")
}

#[tokio::test]
async fn alpha_filled_objects() {
    let steps = examples::filled()
        .into_iter()
        .map(|object| explained(json!({ "create": object, "query": "dryRun=All" }), &object, "filled"));
    super::check("alpha_filled_objects", &steps.collect::<Vec<_>>()).await;
}
