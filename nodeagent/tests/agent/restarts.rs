//! Tests restart rules, and what keeps a pod from starting at all.

use serde_json::{Value, json};
use trireme_containers::runtime::{ContainerState, Runtime};

use crate::support::small_node::{SmallNode, condition, path};

async fn exit(node: &SmallNode, name: &str, code: i32) {
    let has_started = |status: &Value| {
        let mut all =
            ["initContainerStatuses", "containerStatuses"].into_iter().flat_map(|list| status[list].as_array()).flatten();
        all.any(|one| one["name"] == name && one["state"]["running"].is_object())
    };
    node.until("job", has_started).await;
    let containers = node.runtime.list_containers().await.unwrap();
    let running = containers.iter().find(|container| container.name == name && container.state == ContainerState::Running);
    node.runtime.hollow.exit_container(&running.unwrap().id, code);
}

#[tokio::test(start_paused = true)]
async fn a_rule_restarts_all_containers_in_order_and_in_the_same_sandbox() {
    let node = SmallNode::start().await;
    let rule = json!({ "action": "RestartAllContainers", "exitCodes": { "operator": "In", "values": [88] } });
    let watcher = json!({ "name": "watcher", "image": "i:1", "restartPolicy": "Always", "restartPolicyRules": [rule] });
    let hooked = json!({ "lifecycle": { "preStop": { "exec": { "command": ["bye"] } } } });
    let init = json!([{ "name": "init", "image": "i:1" }, watcher]);
    let before = node.add("job", json!({ "restartPolicy": "Never", "initContainers": init, "containers": [hooked] })).await;
    let earlier = node.api.history(&path("job")).len();
    exit(&node, "watcher", 88).await;
    let is_back = |job: &Value| job["restartCount"] == 1 && job["ready"] == true;
    let after = node.until("job", |status| is_back(&status["containerStatuses"][0])).await;
    let calls = node.calls(&["create", "stop", "stop-sandbox", "exec"]);
    assert_eq!(calls[3..], ["stop job", "create init 1", "create watcher 1", "create job 1"]);
    assert_eq!(after["containerStatuses"][0]["lastState"]["terminated"]["reason"], "RestartingAllContainers");
    assert_eq!([&after["podIP"], &condition(&after, "AllContainersRestarting")["status"]], [&before["podIP"], &json!("False")]);
    let history = &node.api.history(&path("job"))[earlier..];
    assert!(history.iter().any(|pod| condition(pod, "AllContainersRestarting")["status"] == "True"), "{history:?}");
    assert!(history.iter().all(|pod| condition(pod, "Initialized")["status"] == "True"), "{history:?}");
    exit(&node, "job", 0).await;
    node.until("job", |status| status["phase"] == "Succeeded").await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_with_resource_claims_does_not_start_without_its_devices() {
    let node = SmallNode::start().await;
    let spec =
        json!({ "nodeName": "n1", "containers": [{ "name": "c", "image": "i:1" }], "resourceClaims": [{ "name": "gpu" }] });
    node.api.put_at(&path("job"), json!({ "metadata": { "name": "job", "namespace": "default" }, "spec": spec }));
    let names_field = |event: &Value| event["message"].as_str().unwrap().contains("spec.resourceClaims is not created yet");
    node.api.until("the refusal", |api| api.list("events").iter().any(names_field)).await;
    assert!(node.runtime.list_sandboxes().await.unwrap().is_empty());
}
