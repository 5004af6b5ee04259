//! Tests what a node does for pods whose drivers it cannot or must not call.

use std::fs;

use serde_json::json;

use crate::volumes::node::{Node, claim, pod_path, script};

#[tokio::test]
async fn a_pod_gets_its_final_phase_only_after_its_claims_are_unprepared() {
    let mut node = Node::new().await;
    node.stop().await;
    // An earlier process has prepared one claim for both pods. Only its last pod needs the driver.
    let shared = json!({ "namespace": "default", "name": "shared", "uid": "claim", "driver": "absent", "devices": [] });
    for (name, command) in [("first", "true"), ("last", "sleep 600")] {
        let pod = node.add("Pod", name, json!({ "spec": script(json!({ "emptyDir": {} }), command) }));
        let dir = node.path("agent/pods").join(pod["metadata"]["uid"].as_str().unwrap());
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("devices.json"), json!({ "allocations": [], "claims": [shared] }).to_string()).unwrap();
    }
    node.start();
    node.api.until_at(&pod_path("first"), "ended", |pod| pod["status"]["phase"] == "Succeeded").await;
    node.api.until_at(&pod_path("last"), "running", |pod| pod["status"]["phase"] == "Running").await;
    node.api.delete_gracefully(&pod_path("last"), 1);
    node.api.until("the driver is missed", |_| node.event("last", "FailedUnprepareDynamicResources").is_some()).await;
    let path = pod_path("last");
    let last =
        node.api.until_at(&path, "stopped", |pod| pod["status"]["containerStatuses"][0]["state"]["terminated"].is_object()).await;
    assert_eq!(last["status"]["phase"], "Running");
}

#[tokio::test]
async fn a_pod_with_too_many_remote_volumes_gets_none() {
    let mut node = Node::new().await;
    let source = json!({ "driver": "absent" });
    let mut spec = script(json!({ "csi": source }), "true");
    spec["volumes"].as_array_mut().unwrap().extend((0..256).map(|number| json!({ "name": format!("v{number}"), "csi": source })));
    let event = node.run("many", spec).await;
    assert!(event.contains("at most 256 remote volumes"), "{event}");
    node.finish().await;
}

#[tokio::test]
async fn an_inline_volume_never_takes_the_place_of_a_persistent_one() {
    let mut node = Node::new().await;
    node.bind("twin", json!({ "csi": { "driver": "absent", "volumeHandle": "disk" } }));
    let mut spec = script(json!({ "emptyDir": {} }), "true");
    let mut claimed = claim("twin");
    claimed["name"] = json!("v");
    spec["volumes"] = json!([{ "name": "twin", "csi": { "driver": "absent" } }, claimed]);
    spec["containers"][0]["volumeMounts"].as_array_mut().unwrap().push(json!({ "name": "twin", "mountPath": "/scratch" }));
    let event = node.run("twins", spec).await;
    assert!(event.contains("two different volumes of the pod need the directory"), "{event}");
    node.finish().await;
}
