//! The agent dies in each call to the driver, before and after the call has its effect.

use std::{fs, path::Path};

use serde_json::Value;
use trireme_tests::cluster::Cluster;

use super::{
    claim, pod_with_claim,
    process::{CSI_DRIVER, Storage, kubelet_dir, restart_agent},
};
use crate::workloads::namespace::{Namespace, eventually, require};

const NODE: &str = "node-2";

pub async fn an_agent_that_is_killed_in_any_step_leaks_nothing(cluster: &Cluster, storage: &Storage) {
    let namespace = Namespace::with(cluster, "crashes", &claim("diary", "Filesystem")).await;
    let driver = &storage.nodes[NODE];
    let mut written = String::new();
    let steps = [["NodeStageVolume", "NodeUnpublishVolume"], ["NodePublishVolume", "NodeUnstageVolume"]];
    for (moment, [mounting, unmounting]) in ["before", "after"].into_iter().flat_map(|moment| steps.map(|calls| (moment, calls)))
    {
        let hold = driver.hold(mounting, moment, namespace.apply(&pod_with_claim("user", NODE, "diary"))).await;
        restart_agent(cluster, NODE, || drop(hold)).await;
        namespace.wait_for("pods/user", "/status/phase", "Running").await;
        written += &format!("{moment} {mounting}\n");
        let diary = namespace.exec("user", &format!("echo {moment} {mounting} >> /data/diary; cat /data/diary")).await;
        assert_eq!(diary.as_ref(), Ok(&written));

        let delete = async { drop(namespace.kubectl("delete pod user --wait=false").await) };
        let hold = driver.hold(unmounting, moment, delete).await;
        restart_agent(cluster, NODE, || drop(hold)).await;
        namespace.kubectl("delete pod user --ignore-not-found").await;
        check_nothing_is_left(&namespace).await;
    }

    // The next agent finds a mounted volume, and no pod that it belongs to.
    let hold = driver.hold("NodePublishVolume", "after", namespace.apply(&pod_with_claim("orphan", NODE, "diary"))).await;
    let delete = || drop(cluster.kubectl().ok(&["delete", "pod", "orphan", "--namespace", "crashes", "--force"]));
    restart_agent(cluster, NODE, || drop((delete(), hold))).await;
    check_nothing_is_left(&namespace).await;
    namespace.apply(&pod_with_claim("reader", NODE, "diary")).await;
    namespace.wait_for("pods/reader", "/status/phase", "Running").await;
    assert_eq!(namespace.exec("reader", "cat /data/diary").await, Ok(written));
    assert!(!driver.log().contains("FAILED_PRECONDITION"), "the driver has refused a call in a wrong order");
}

async fn check_nothing_is_left(namespace: &Namespace<'_>) {
    let node = format!("/api/v1/nodes/{NODE}");
    namespace.wait_for(&node, "/status/volumesInUse", Value::Null).await;
    let dir = kubelet_dir(namespace.cluster, NODE);
    let entries = |path: &Path| fs::read_dir(path).into_iter().flatten().count();
    eventually("the volume is detached, and has left no mount and no file", async || {
        let mounts = fs::read_to_string("/proc/thread-self/mountinfo").unwrap();
        require(mounts.lines().find(|line| line.contains(&*dir.to_string_lossy()) && line.contains("csi")), Option::is_none)?;
        let places = [
            dir.join("pods"),
            dir.join("plugins/kubernetes.io/csi").join(CSI_DRIVER),
            dir.join("plugins").join(CSI_DRIVER).join("volumes"),
            namespace.cluster.dir().join("disks/zone-b/attached").join(NODE),
        ];
        require(places.iter().find(|place| entries(place) > 0), Option::is_none).map(drop)
    })
    .await;
}
