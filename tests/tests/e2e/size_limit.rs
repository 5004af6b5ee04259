//! A client fills the store up to its size limit, and an administrator repairs the cluster.

use std::time::Duration;

use serde_json::json;
use trireme_tests::{
    cluster::{Cluster, Pods},
    etcdctl::Etcdctl,
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread")]
async fn a_full_store_refuses_new_objects_and_can_be_emptied_after_a_restart() {
    let cluster = Cluster::start(Pods::Hollow, 1);
    let kubectl = cluster.kubectl();
    let etcdctl = Etcdctl::new(&cluster);
    kubectl.line("create namespace runaway");
    for name in ["a", "b", "c", "d"] {
        let metadata = json!({ "name": name, "namespace": "runaway" });
        let map = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "k": "x".repeat(900_000) } });
        kubectl.ok_with_input(&["create", "--filename", "-"], &map.to_string());
    }
    kubectl.line("run web --image app --namespace runaway");
    kubectl.line("wait pod/web --namespace runaway --for condition=Ready --timeout 60s");

    cluster.trireme(&["down"]);
    let restarted = cluster.command(&["up", "--detach"]).env("TRIREME_STORE_SIZE_LIMIT", "2Mi").output().unwrap();
    assert!(restarted.status.success(), "{restarted:?}");
    until("all masters raise the alarm", TIMEOUT, || async {
        let alarms = etcdctl.ok(&["alarm", "list"]);
        if alarms.matches("NOSPACE").count() == 3 { Ok(()) } else { Err(alarms) }
    })
    .await;
    let refused = kubectl.refused(&["create", "configmap", "new"], "");
    assert!(refused.contains("reached its size limit") && refused.contains("--store-size-limit"), "{refused}");
    assert!(etcdctl.fails(&["put", "new", "key"]).contains("etcdserver: mvcc: database space exceeded"));
    assert!(kubectl.line("get --raw /metrics").contains("trireme_store_size_limit_bytes 2097152"));

    kubectl.line("delete pod web --namespace runaway --timeout 60s");
    kubectl.line("delete namespace runaway --timeout 60s");
    kubectl.line("create configmap new");
}
