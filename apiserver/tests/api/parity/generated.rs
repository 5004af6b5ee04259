//! The same steps for every kind, without code for any of them.

use serde_json::{Value, json};
use trireme_schema::json::Json;

use crate::support::examples;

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
    steps
}

#[tokio::test]
async fn alpha_minimal_objects() {
    super::check("alpha_minimal_objects", &examples::minimal().iter().flat_map(steps_of).collect::<Vec<_>>()).await;
}

#[tokio::test]
async fn alpha_filled_objects() {
    let steps = examples::filled().into_iter().map(|object| json!({ "create": object, "query": "dryRun=All" }));
    super::check("alpha_filled_objects", &steps.collect::<Vec<_>>()).await;
}
