//! A zone loses its power, in a cluster that behaves as Kubernetes does. Its pods are replaced in the other two zones, and
//! no pod runs twice when the zone returns.

use std::{fs, time::Duration};

use k8s_openapi::api::core::v1::Node;
use kube::{Api, ResourceExt};
use trireme_tests::{
    cluster::{Cluster, Pods},
    image,
    pods::{self, web},
    wait::until,
};

const REPLICAS: usize = 6;
const TIMEOUT: Duration = Duration::from_secs(120);

/// The number of container shims whose command line contains the node's data directory.
fn count_shims(cluster: &Cluster, node: &str) -> usize {
    let dir = cluster.layout().process(node);
    let dir = dir.to_string_lossy();
    let processes = fs::read_dir("/proc").expect("there is a /proc").flatten();
    let lines = processes.filter_map(|process| fs::read_to_string(process.path().join("cmdline")).ok());
    lines.filter(|line| line.split('\0').nth(1) == Some("shim") && line.contains(&*dir)).count()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_of_a_dead_zone_are_replaced_and_run_only_once_when_it_returns() {
    let cluster = Cluster::start_with(Pods::Real, 3, &["--node-grace-seconds", "6", "--disable", "zone-failover"]);
    image::load(&cluster);
    let kubectl = cluster.kubectl();
    kubectl.ok_with_input(&["apply", "-f", "-"], &web(REPLICAS, "one").to_string());
    let client = cluster.client("trireme").await;
    let before = pods::wait_until_ready(&client, REPLICAS, &[], TIMEOUT).await;
    let zones = pods::count_by_zone(&client, &before).await;
    assert_eq!(zones.get("zone-a"), Some(&2), "{zones:?}");
    assert_eq!(count_shims(&cluster, "node-1"), 2);

    cluster.trireme(&["kill", "zone-a"]);
    assert_eq!(count_shims(&cluster, "node-1"), 0, "a power failure ends the containers");
    let survivor = cluster.client("master-2").await;
    let ready_elsewhere = || async {
        let pods = pods::list(&survivor).await.map_err(|error| error.to_string())?;
        let ready = pods.iter().filter(|pod| pods::is_ready(pod) && pods::node_of(pod) != "node-1").count();
        if ready == REPLICAS { Ok(()) } else { Err(format!("{ready} pods are Ready in the other zones")) }
    };
    until("all replicas are Ready in the other zones", TIMEOUT, ready_elsewhere).await;
    let nodes: Api<Node> = Api::all(survivor.clone());
    let dead = nodes.get("node-1").await.expect("the Node object exists");
    let taints = dead.spec.and_then(|spec| spec.taints).unwrap_or_default();
    assert!(
        taints.iter().any(|taint| taint.key == "node.kubernetes.io/unreachable" && taint.effect == "NoExecute"),
        "{taints:?}"
    );

    cluster.trireme(&["start", "zone-a"]);
    until("the node has no taints", TIMEOUT, || async {
        let node = nodes.get("node-1").await.map_err(|error| error.to_string())?;
        let taints = node.spec.and_then(|spec| spec.taints).unwrap_or_default();
        if taints.is_empty() { Ok(()) } else { Err(format!("{taints:?}")) }
    })
    .await;
    let after = pods::wait_until_ready(&survivor, REPLICAS, &["node-2", "node-3"], TIMEOUT).await;
    let old: Vec<String> = before.iter().filter(|pod| pods::node_of(pod) == "node-1").map(ResourceExt::name_any).collect();
    assert!(after.iter().all(|pod| !old.contains(&pod.name_any())), "a pod of the dead zone is still there");
    assert_eq!(count_shims(&cluster, "node-1"), 0, "an old container runs on the returned node");
    assert_eq!(count_shims(&cluster, "node-2") + count_shims(&cluster, "node-3"), REPLICAS);
}
