//! Tests where volumes are mounted, also those that Trireme 0.3 has set up. `tests/tests/kubelet` compares whole trees with a
//! kubelet.

use std::{fs, path::PathBuf};

use serde_json::{Value, json};
use trireme_containers::mounts::is_mount_point;
use trireme_nodeagent::volume::names_in;

use crate::volumes::{
    flex,
    node::{Node, claim, pod_path, script},
};

async fn delete(node: &Node, pod: &str) {
    node.api.delete_gracefully(&pod_path(pod), 1);
    node.api.until_gone(&pod_path(pod)).await;
}

/// Adds a pod with the claim `data` while no agent runs, and gives its volume a record as Trireme 0.3 wrote it.
fn add_old_pod(node: &Node, plugin: &str, spec: &Value, remote: &Value) -> PathBuf {
    let pod = node.add("Pod", "old", json!({ "spec": script(claim("data"), "sleep 600") }));
    let dir = node.path("agent/pods").join(pod["metadata"]["uid"].as_str().unwrap());
    let path = dir.join(format!("volumes/kubernetes.io~{plugin}/v"));
    let record = json!({
        "name": "v", "plugin": plugin, "is_ready": true, "remote": remote,
        "location": { "path": path, "read_only": false, "medium": "Persistent" },
        "claim": { "claim_name": "data", "volume_name": "data", "spec": spec, "group": null },
    });
    fs::create_dir_all(dir.join("volume-records")).unwrap();
    fs::write(dir.join("volume-records/v"), record.to_string()).unwrap();
    path
}

async fn until_running(node: &Node, pod: &str) {
    node.api.until_at(&pod_path(pod), "running", |pod| pod["status"]["phase"] == "Running").await;
}

#[tokio::test]
async fn a_claim_has_the_name_of_its_volume_except_in_an_old_pod() {
    let mut node = Node::new().await;
    node.stop().await;
    fs::create_dir(node.path("disk")).unwrap();
    let spec = json!({ "local": { "path": node.path("disk") } });
    node.bind("data", spec.clone());
    let old_path = add_old_pod(&node, "local-volume", &spec, &Value::Null);
    node.start();
    until_running(&node, "old").await;
    let uid = node.keep_running("new", claim("data")).await;

    assert_eq!(names_in(old_path.parent().unwrap()).unwrap(), ["v"]);
    assert!(is_mount_point(&old_path).unwrap());
    assert!(is_mount_point(&node.path(&format!("agent/pods/{uid}/volumes/kubernetes.io~local-volume/data"))).unwrap());
    tokio::join!(delete(&node, "old"), delete(&node, "new"));
    assert_eq!(names_in(&node.path("agent/pods")).unwrap(), [""; 0]);
    node.finish().await;
}

#[tokio::test]
async fn a_remote_volume_of_an_old_pod_stays_at_its_path() {
    let mut node = Node::new().await;
    let cases =
        r#"init|attach|detach) ;; mountdevice) mount -t tmpfs disk "$2"; echo "$2" > "$2/path";; unmountdevice) umount "$2";;"#;
    flex::install(&mut node, "disks", cases).await;
    node.stop().await;
    let spec = json!({ "flexVolume": { "driver": "example/disks" } });
    node.bind("data", spec.clone());
    let remote = json!({ "spec": spec, "is_ephemeral": false, "is_attached": false, "progress": "Published" });
    let old_path = add_old_pod(&node, "flexvolume", &spec, &remote);
    let old_staging = node
        .path("agent/plugins/kubernetes.io/flexvolume")
        .join("dd2d5ee5dd46e36b1e7a82a39e6418e00e6d6c5ccc1cdf211cd01f372883cf44");
    fs::create_dir_all(&old_staging).unwrap();
    node.start();
    until_running(&node, "old").await;
    assert!(is_mount_point(&old_path).unwrap());

    let staging_path = async |pod| PathBuf::from(node.run(pod, script(claim("data"), "cat /data/path")).await.trim());
    assert_eq!(staging_path("beside").await, old_staging);
    delete(&node, "old").await;
    assert_eq!(staging_path("later").await, old_staging.with_file_name("example/disks/mounts/data"));
    assert_eq!(names_in(&node.path("agent/pods")).unwrap(), [""; 0]);
    node.finish().await;
}

#[tokio::test]
async fn a_claim_under_two_names_is_writable_through_only_the_writable_one() {
    let mut node = Node::new().await;
    fs::create_dir(node.path("disk")).unwrap();
    node.bind("data", json!({ "local": { "path": node.path("disk") } }));
    let read_only = json!({ "persistentVolumeClaim": { "claimName": "data", "readOnly": true } });
    let mut spec = script(read_only, "echo rows > /other/table; cat /data/table; rm -f /data/table || echo refused");
    let mut writable = claim("data");
    writable["name"] = json!("other");
    spec["volumes"].as_array_mut().unwrap().push(writable);
    spec["containers"][0]["volumeMounts"].as_array_mut().unwrap().push(json!({ "name": "other", "mountPath": "/other" }));
    assert_eq!(node.run("both", spec).await, "rows\nrefused\n");
    node.finish().await;
}
