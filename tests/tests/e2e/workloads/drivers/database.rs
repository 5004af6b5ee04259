//! PostgreSQL with one replica moves from a dead node to another, and keeps every row that it has acknowledged.

use std::collections::BTreeSet;

use serde_json::{Value, json};
use tokio::time::Instant;
use trireme_tests::cluster::Cluster;

use super::{pod_with_claim, process::Storage};
use crate::workloads::{
    namespace::{Namespace, eventually, require},
    postgres::numbers,
};

const POD: &str = "pods/postgres-0";
const FENCING: &str = "
apiVersion: trireme.io/v1alpha1
kind: Provider
metadata: {name: local}
spec: {executable: local, fencing: {afterSeconds: 5}}
";

async fn deploy(cluster: &Cluster) -> Namespace<'_> {
    // That node never fails.
    let writer = include_str!("../manifests/writer.yaml").replace("node-4", "node-3");
    let manifests = [&writer, include_str!("../manifests/single-postgres.yaml")];
    Namespace::with(cluster, "single", &manifests.join("---\n")).await
}

pub async fn follows_its_volume_from_a_dead_node<'a>(cluster: &'a Cluster, storage: &Storage) -> Namespace<'a> {
    let namespace = deploy(cluster).await;
    let before = more_rows(&namespace).await;
    assert_eq!(namespace.text(POD, "/spec/nodeName").await, "node-1");
    let volume = namespace.text("persistentvolumeclaims/data-postgres-0", "/spec/volumeName").await;

    // Without the taint, the volume stays with its node, however dead that is.
    cluster.cut_power("node-1");
    cluster.trireme(&["cut", "node-1"]);
    // The scheduler would not put it there.
    let mut rival: Value = serde_json::from_str(&pod_with_claim("rival", "node-4", "data-postgres-0")).unwrap();
    rival["spec"]["nodeName"] = json!("node-4");
    namespace.apply(&rival.to_string()).await;
    let events = "events?fieldSelector=involvedObject.name=rival,reason=FailedAttachVolume";
    assert!(namespace.text(events, "/items/0/message").await.starts_with("Multi-Attach error"));
    assert!(!storage.nodes["node-4"].log().contains(&volume));
    namespace.kubectl("delete pod rival").await;

    namespace.kubectl("taint node node-1 node.kubernetes.io/out-of-service=nodeshutdown:NoExecute").await;
    let tainted = Instant::now();
    namespace.wait_for(POD, "/spec/nodeName", "node-4").await;
    namespace.wait_for(POD, "/status/phase", "Running").await;
    println!("taint → the pod runs on another node: {:.1?}", tainted.elapsed());
    assert_no_row_is_lost(&namespace, &before).await;

    // The node cleans up when it is back.
    cluster.trireme(&["heal", "node-1"]);
    cluster.trireme(&["start", "node-1"]);
    namespace.wait_for("/api/v1/nodes/node-1", "/status/volumesInUse", Value::Null).await;
    more_rows(&namespace).await;
    namespace
}

/// The node is only cut off, so its database runs on until the provider powers it off.
pub async fn moves_back_when_its_node_is_fenced(namespace: &Namespace<'_>) {
    namespace.kubectl("taint node node-1 node.kubernetes.io/out-of-service-").await;
    namespace.apply(FENCING).await;
    namespace.wait_for("/apis/trireme.io/v1alpha1/providers/local", "/status/conditions/1/reason", "On").await;
    namespace.wait_for("/api/v1/nodes/node-4", "/spec/providerID", "local://node-4").await;
    let before = more_rows(namespace).await;

    namespace.cluster.trireme(&["cut", "node-4"]);
    let lost = Instant::now();
    namespace.wait_for(POD, "/spec/nodeName", "node-1").await;
    assert!(namespace.cluster.layout().powered_off("node-4").exists());
    namespace.wait_for(POD, "/status/phase", "Running").await;
    println!("a node is cut off → its pod runs on another node: {:.1?}", lost.elapsed());
    assert_no_row_is_lost(namespace, &before).await;

    namespace.cluster.trireme(&["heal", "node-4"]);
    namespace.apply(&FENCING.replace("afterSeconds: 5", "powerOn: true")).await;
    namespace.wait_for("/api/v1/nodes/node-4", "/spec/taints", Value::Null).await;
}

/// The node is only cut off, and keeps running.
pub async fn moves_when_its_node_fences_itself(cluster: &Cluster, storage: &Storage) {
    let namespace = deploy(cluster).await;
    let before = more_rows(&namespace).await;
    assert_eq!(namespace.text(POD, "/spec/nodeName").await, "node-1");
    let mounts = || std::fs::read_to_string("/proc/thread-self/mounts").expect("the mounts can be read");
    let is_mounted_on =
        |node: &str| mounts().lines().any(|line| line.contains(&format!("/{node}/")) && line.contains("kubernetes.io~csi"));
    assert!(is_mounted_on("node-1"), "{}", mounts());

    cluster.trireme(&["cut", "node-1"]);
    let lost = Instant::now();
    namespace.wait_for(POD, "/spec/nodeName", "node-4").await;
    assert!(!is_mounted_on("node-1"), "{}", storage.nodes["node-1"].log());
    namespace.wait_for(POD, "/status/phase", "Running").await;
    println!("a node is cut off → its pod runs on another node: {:.1?}", lost.elapsed());
    assert_no_row_is_lost(&namespace, &before).await;

    cluster.trireme(&["heal", "node-1"]);
    namespace.wait_for("/api/v1/nodes/node-1", "/spec/taints", Value::Null).await;
}

async fn assert_no_row_is_lost(namespace: &Namespace<'_>, before: &BTreeSet<u64>) {
    let acknowledged = more_rows(namespace).await;
    let stored = numbers(&namespace.exec("postgres-0", "psql -h /tmp -U postgres -Atc 'SELECT id FROM entries'").await.unwrap());
    assert!(acknowledged.is_superset(before));
    assert_eq!(acknowledged.difference(&stored).next(), None, "a lost row");
}

/// Waits until the database acknowledges new rows, and returns all that it has acknowledged.
async fn more_rows(namespace: &Namespace<'_>) -> BTreeSet<u64> {
    let acknowledged = async || namespace.read("pods/writer/log").await.map(|log| numbers(&log));
    let before = eventually("the writer runs", &acknowledged).await.len();
    eventually("the database acknowledges new rows", async || {
        let rows = acknowledged().await?;
        require(rows.len(), |count| *count >= before + 50)?;
        Ok(rows)
    })
    .await
}
