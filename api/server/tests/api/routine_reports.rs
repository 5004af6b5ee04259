//! Watches of Nodes that leave out their routine reports.

use serde_json::{Value, json};
use trireme_apiserver::SKIP_ROUTINE_REPORTS;

use crate::support::{TestServer, WatchStream};

const NODES: &str = "/api/v1/nodes";

fn version(object: &Value) -> String {
    object["metadata"]["resourceVersion"].as_str().unwrap().to_owned()
}

fn ready(status: &str, heartbeat_second: u8) -> Value {
    let heartbeat = format!("2026-01-01T00:00:{heartbeat_second:02}Z");
    json!({ "status": { "conditions": [{ "type": "Ready", "status": status, "lastHeartbeatTime": heartbeat }] } })
}

async fn versions_until_deletion(mut watch: WatchStream) -> Vec<String> {
    let mut versions = Vec::new();
    loop {
        let event = watch.next().await.unwrap();
        if event["type"] == "DELETED" {
            return versions;
        }
        versions.push(version(&event["object"]));
    }
}

#[tokio::test]
async fn only_a_watch_that_asks_for_it_misses_routine_reports_and_it_misses_nothing_else() {
    let server = TestServer::start().await;
    let first = server.post(NODES, &json!({ "metadata": { "name": "first" } })).await.json();
    let plain_path = format!("{NODES}?watch=true&resourceVersion={}", version(&first));
    let sparing_path = format!("{plain_path}&{SKIP_ROUTINE_REPORTS}=true");
    let (plain, sparing) = (server.watch(&plain_path).await, server.watch(&sparing_path).await);

    let created = version(&server.post(NODES, &json!({ "metadata": { "name": "a" } })).await.json());
    let (mut all, mut relevant) = (vec![created.clone()], vec![created]);
    for (subresource, patch, is_routine) in [
        ("/status", ready("True", 1), false),
        ("/status", ready("True", 2), true),
        ("/status", json!({ "status": { "images": [{ "names": ["app:1"], "sizeBytes": 1 }] } }), true),
        ("/status", json!({ "status": { "volumesInUse": ["v"], "volumesAttached": [{ "name": "v", "devicePath": "" }] } }), true),
        ("/status", ready("False", 3), false),
        ("/status", json!({ "status": { "addresses": [{ "type": "InternalIP", "address": "192.0.2.1" }] } }), false),
        ("", json!({ "metadata": { "annotations": { "key": "value" } } }), false),
        ("", json!({ "spec": { "podCIDR": "10.244.0.0/24" } }), false),
        ("/status", ready("False", 4), true),
    ] {
        let reply = server.patch(&format!("{NODES}/a{subresource}"), "merge", &patch).await;
        assert_eq!(reply.code, 200, "{}", reply.message());
        all.push(version(&reply.json()));
        relevant.extend(all.last().cloned().filter(|_| !is_routine));
    }
    server.delete(&format!("{NODES}/a")).await;

    assert_eq!(versions_until_deletion(plain).await, all);
    assert_eq!(versions_until_deletion(sparing).await, relevant);
    assert_eq!(versions_until_deletion(server.watch(&sparing_path).await).await, relevant, "a watch that resumes");
}

#[tokio::test]
async fn other_kinds_have_no_routine_reports() {
    let refused = TestServer::start().await.get(&format!("/api/v1/pods?watch=true&{SKIP_ROUTINE_REPORTS}=true")).await;
    assert_eq!((refused.code, refused.message()), (400, format!("{SKIP_ROUTINE_REPORTS} is only supported for nodes")));
}
