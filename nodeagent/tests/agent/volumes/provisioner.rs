//! Tests the directories of the built-in provisioner. The tests play its controller.

use std::fs;

use http::Method;
use serde_json::{Value, json};
use trireme_controlloop::testing::FakeApi;
use trireme_placement::local_volumes::{CREATED, DIRECTORY, EMPTIED, NODE_LABEL};

use crate::volumes::node::{Node, claim, pod_path, script};

const VOLUMES: &str = "persistentvolumes";

fn provision(node: &Node, name: &str, policy: &str) {
    node.bind(
        name,
        json!({ "local": { "path": node.path("agent/volumes").join(name) }, "persistentVolumeReclaimPolicy": policy }),
    );
    node.api.edit(VOLUMES, name, |volume| volume["metadata"]["labels"] = json!({ NODE_LABEL: "n1" }));
}

fn release(volume: &mut Value) {
    volume["status"]["phase"] = json!("Released");
}

fn is_emptied(api: &FakeApi, name: &str) -> bool {
    api.get(VOLUMES, name).is_some_and(|volume| volume["metadata"]["annotations"][EMPTIED] == volume["spec"]["claimRef"]["uid"])
}

#[tokio::test]
async fn a_directory_is_created_once_and_a_lost_one_is_not_replaced() {
    let mut node = Node::new().await;
    provision(&node, "data", "Delete");
    let mut append = script(claim("data"), "echo row >> /data/table; cat /data/table");
    append["securityContext"] = json!({ "runAsUser": 1000 });
    assert_eq!(node.run("first", append.clone()).await, "row\n");
    assert_eq!(node.run("second", append.clone()).await, "row\nrow\n");
    assert_eq!(node.api.get("nodes", "n1").unwrap()["metadata"]["annotations"][DIRECTORY], json!(node.path("agent/volumes")));
    fs::rename(node.path("agent/volumes"), node.path("lost")).unwrap();
    assert!(node.run("third", append).await.contains("volumes/data is missing"));
    node.finish().await;
}

#[tokio::test]
async fn only_a_released_volume_that_no_pod_uses_is_emptied() {
    let mut node = Node::new().await;
    provision(&node, "busy", "Delete");
    node.keep_running("user", claim("busy")).await;
    node.stop().await;
    let dir = node.path("agent/volumes");
    let kept = ["bound", "busy", "foreign", "gone", "restored", "retained"];
    for name in kept.iter().chain(&["z-deleted", "z-recycled"]).filter(|name| **name != "busy") {
        provision(&node, name, "Delete");
        fs::create_dir_all(dir.join(name).join("table")).unwrap();
    }
    for name in ["busy", "foreign", "restored", "retained", "z-deleted", "z-recycled"] {
        node.api.edit(VOLUMES, name, release);
    }
    for (name, policy) in [("retained", "Retain"), ("z-recycled", "Recycle")] {
        node.api.edit(VOLUMES, name, |volume| volume["spec"]["persistentVolumeReclaimPolicy"] = json!(policy));
    }
    node.api.edit(VOLUMES, "foreign", |volume| volume["metadata"]["labels"][NODE_LABEL] = json!("n2"));
    node.api.delete_now("/api/v1/persistentvolumes/gone");
    fs::write(dir.join(".claims/restored"), "a claim that is younger than the backup").unwrap();
    node.api.fail(Method::PATCH, "z-deleted", 500, 1);
    node.start();
    // The volumes are handled in the order of their names.
    node.api.until("emptied", |api| is_emptied(api, "z-deleted") && is_emptied(api, "z-recycled")).await;
    node.api.until("explained", |_| node.event("restored", "VolumeFailedDelete").is_some()).await;
    assert!(!dir.join("z-deleted").exists() && !dir.join("z-recycled").exists());
    for name in kept {
        assert!(dir.join(name).exists() && !is_emptied(&node.api, name), "{name}");
    }
    node.api.delete_gracefully(&pod_path("user"), 1);
    node.api.until("emptied after its pod", |api| is_emptied(api, "busy")).await;
    assert!(!dir.join("busy").exists() && node.api.get(VOLUMES, "busy").unwrap()["metadata"]["annotations"][CREATED].is_null());
    node.finish().await;
}

#[tokio::test]
async fn a_restored_claim_does_not_get_the_data_of_a_later_one() {
    let mut node = Node::new().await;
    provision(&node, "restored", "Delete");
    let dir = node.path("agent/volumes");
    fs::create_dir_all(dir.join("restored")).unwrap();
    fs::create_dir_all(dir.join(".claims")).unwrap();
    fs::write(dir.join(".claims/restored"), "a later claim").unwrap();
    let refusal = node.run("user", script(claim("restored"), "true")).await;
    assert!(refusal.contains("has the data of another claim"), "{refusal}");
    assert_eq!(fs::read_to_string(dir.join(".claims/restored")).unwrap(), "a later claim");
    node.finish().await;
}

#[tokio::test]
async fn a_volume_has_the_size_of_its_claim_and_grows_while_a_pod_uses_it() {
    let mut node = Node::new().await;
    let resize = |size: &str| node.api.edit(VOLUMES, "data", |volume| volume["spec"]["capacity"] = json!({ "storage": size }));
    provision(&node, "data", "Delete");
    resize("20Mi");
    let fill = |file: &str| {
        let fill =
            format!("ls -A /data; head -c 100000000 /dev/zero > /data/{file}; echo $(( $(cat /data/* | wc -c) / 10000000 ))");
        let mut spec = script(claim("data"), &fill);
        spec["securityContext"] = json!({ "runAsUser": 1000 });
        spec
    };
    node.keep_running("user", claim("data")).await;
    assert_eq!(node.run("first", fill("first")).await, "2\n", "tens of megabytes");
    resize("42Mi");
    let size_record = node.path("agent/volumes/.claims/.size-data");
    node.api.until("grown", |_| fs::read_to_string(&size_record).is_ok_and(|size| size == (42 << 20).to_string())).await;
    assert_eq!(node.run("second", fill("second")).await, "first\n4\n");
    assert_eq!(node.event("data", "SizeNotEnforced"), None);

    node.api.delete_gracefully(&pod_path("user"), 1);
    node.api.edit(VOLUMES, "data", release);
    node.api.until("emptied", |api| is_emptied(api, "data")).await;
    assert_eq!(fs::read_dir(node.path("agent/volumes/.claims")).unwrap().count(), 0);
    node.finish().await;
}

#[tokio::test]
async fn a_directory_from_before_keeps_its_data_and_its_claim_says_that_it_has_no_limit() {
    let mut node = Node::new().await;
    provision(&node, "old", "Delete");
    node.api.edit(VOLUMES, "old", |volume| volume["spec"]["capacity"] = json!({ "storage": "1Gi" }));
    fs::create_dir_all(node.path("agent/volumes/old")).unwrap();
    fs::write(node.path("agent/volumes/old/table"), "rows").unwrap();
    assert_eq!(node.run("reader", script(claim("old"), "cat /data/table")).await, "rows");
    node.api.until("the warning", |_| node.event("old", "SizeNotEnforced").is_some()).await;
    node.finish().await;
}
