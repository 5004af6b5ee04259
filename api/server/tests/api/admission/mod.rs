//! Webhooks and policies, where kube-apiserver cannot be the measure: faults, several masters, statuses and settings.

mod broken_webhooks;
mod other_libraries;
mod settings;
mod writes;

use serde_json::{Value, json};

use crate::support::TestServer;

const GROUP: &str = "/apis/admissionregistration.k8s.io/v1";
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn named(name: &str) -> Value {
    json!({ "metadata": { "name": name } })
}

fn rules(resources: &str) -> Value {
    json!([{ "operations": ["*"], "apiGroups": ["*"], "apiVersions": ["*"], "resources": [resources] }])
}

/// Returns the path of the configuration. `phase` is `mutating` or `validating`.
async fn register(server: &TestServer, phase: &str, resources: &str, mut entry: Value) -> String {
    entry["rules"] = rules(resources);
    let path = format!("{GROUP}/{phase}webhookconfigurations");
    let created = server.post(&path, &json!({ "metadata": { "name": "a" }, "webhooks": [entry] })).await;
    assert_eq!(created.code, 201, "{}", created.message());
    path + "/a"
}
