//! What the CSI driver offers besides a plain file system, and what a driver that hangs holds up.

use serde_json::{Value, json};
use trireme_tests::cluster::Cluster;

use super::{
    claim, pod, pod_with_claim,
    process::{CSI_DRIVER, Storage},
};
use crate::workloads::namespace::{Namespace, eventually, require};

const NODE: &str = "node-4";

pub async fn every_form_of_volume_works(cluster: &Cluster, storage: &Storage) {
    let namespace = Namespace::with(cluster, "volumes", &[claim("files", "Filesystem"), claim("raw", "Block")].concat()).await;
    let csi_node = format!("/apis/storage.k8s.io/v1/csinodes/{NODE}");
    namespace.wait_for(&csi_node, "/spec/drivers/0/allocatable/count", Storage::MAX_VOLUMES).await;
    one_pod_has_files_a_raw_disk_and_an_inline_volume(&namespace).await;
    a_raw_disk_grows(&namespace).await;
    a_call_that_hangs_holds_up_only_its_pod(&namespace, storage).await;
    a_missing_driver_is_named(&namespace).await;
    namespace.kubectl("delete pods,pvc --all").await;
    let is_deleted = async || require(namespace.read("/api/v1/persistentvolumes").await?, |all| !all.contains("\"volumes\""));
    eventually("the volumes are deleted with their claims", is_deleted).await;
}

async fn one_pod_has_files_a_raw_disk_and_an_inline_volume(namespace: &Namespace<'_>) {
    let container = json!({
        "volumeMounts": [{ "name": "files", "mountPath": "/data", "subPath": "own" }, { "name": "inline", "mountPath": "/inline" }],
        "volumeDevices": [{ "name": "raw", "devicePath": "/dev/disk" }],
    });
    let spec = json!({ "securityContext": { "runAsUser": 1000, "fsGroup": 2000 }, "volumes": [
        { "name": "files", "persistentVolumeClaim": { "claimName": "files" } },
        { "name": "raw", "persistentVolumeClaim": { "claimName": "raw" } },
        { "name": "inline", "csi": { "driver": CSI_DRIVER, "volumeAttributes": { "size": "1m" } } }] });
    namespace.apply(&pod("all", NODE, container, spec)).await;
    namespace.wait_for("pods/all", "/status/phase", "Running").await;
    let script = "head -c 2000000 /dev/zero > /data/file; stat -c %g /data/file; echo raw > /dev/disk; head -c 4 /dev/disk";
    assert_eq!(namespace.exec("all", script).await.as_deref(), Ok("2000\nraw\n"));
    let context: Value = serde_json::from_str(&namespace.exec("all", "cat /inline/context.json").await.unwrap()).unwrap();
    assert_eq!((&context["size"], &context["csi.storage.k8s.io/pod.name"]), (&json!("1m"), &json!("all")));

    eventually("the node reports what the driver has measured", async || {
        let pods = namespace.field(&format!("/api/v1/nodes/{NODE}/proxy/stats/summary"), "/pods").await?;
        let mut volumes = pods.as_array().into_iter().flatten().flat_map(|pod| pod["volume"].as_array()).flatten();
        let files = volumes.find(|volume| volume["pvcRef"]["name"] == "files").cloned().unwrap_or_default();
        require(files, |files| files["usedBytes"].as_u64() > Some(2_000_000) && files["capacityBytes"].as_u64() < Some(16 << 20))
    })
    .await;
}

/// The pod runs meanwhile. A file system would need `CAP_SYS_RESOURCE` for that.
async fn a_raw_disk_grows(namespace: &Namespace<'_>) {
    namespace.kubectl(r#"patch pvc/raw --patch {"spec":{"resources":{"requests":{"storage":"32Mi"}}}}"#).await;
    namespace.wait_for("persistentvolumeclaims/raw", "/status/capacity/storage", "32Mi").await;
    assert_eq!(namespace.exec("all", "wc -c < /dev/disk").await, Ok(format!("{}\n", 32 << 20)));
    assert_eq!(namespace.field("persistentvolumeclaims/raw", "/status/conditions").await, Ok(Value::Null));
}

async fn a_call_that_hangs_holds_up_only_its_pod(namespace: &Namespace<'_>, storage: &Storage) {
    let delete = async { drop(namespace.kubectl("delete pod all --wait=false").await) };
    let hold = storage.nodes[NODE].hold("NodeUnpublishVolume", "before", delete).await;
    namespace.apply(&pod("bystander", NODE, json!({}), json!({}))).await;
    namespace.wait_for("pods/bystander", "/status/phase", "Running").await;
    namespace.kubectl("delete pod bystander").await;
    assert!(namespace.read("pods/all").await.is_ok(), "the pod is gone while its volumes are mounted");
    drop(hold);
    namespace.apply(&pod_with_claim("next", NODE, "files")).await;
    namespace.wait_for("pods/next", "/status/phase", "Running").await;
    assert_eq!(namespace.exec("next", "wc -c < /data/own/file").await.as_deref(), Ok("2000000\n"));
}

async fn a_missing_driver_is_named(namespace: &Namespace<'_>) {
    let spec = json!({ "volumes": [{ "name": "data", "csi": { "driver": "absent.example.test" } }] });
    namespace.apply(&pod("waiting", NODE, json!({ "volumeMounts": [{ "name": "data", "mountPath": "/data" }] }), spec)).await;
    let event = namespace.text("events?fieldSelector=involvedObject.name=waiting,reason=FailedMount", "/items/0/message").await;
    assert!(event.contains("driver name absent.example.test not found"), "{event}");
}
