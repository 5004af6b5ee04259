//! What the operators of a cluster do: they collect logs, enlarge volumes and drain nodes.

use tokio::io::{AsyncBufReadExt, BufReader};
use trireme_tests::{cluster::Cluster, image::BUSYBOX};

use crate::workloads::namespace::{Namespace, STEP_TIMEOUT, eventually, name_of, require};

pub async fn a_daemon_set_collects_the_logs_of_each_node(cluster: &Cluster) {
    let namespace = Namespace::with(cluster, "logging", include_str!("manifests/collector.yaml")).await;
    let nodes = ["node-1", "node-2", "node-3", "node-4"];
    for node in nodes {
        let placement = format!(r#"--overrides={{"spec":{{"nodeName":"{node}"}}}}"#);
        namespace.kubectl(&format!("run talker-{node} --image={BUSYBOX} --restart=Never {placement} -- echo hello {node}")).await;
    }
    namespace.wait_for_rollout("daemonset/collector").await;

    let mut logs = Vec::new();
    for pod in namespace.pods("app=collector").await {
        let log = async || require(namespace.log_of(&pod).await?, |log| !log.is_empty());
        logs.push(eventually("a collector has found a line", log).await);
    }
    logs.sort();
    assert_eq!(logs, nodes.map(|node| format!("{node}: talker-{node} stdout F hello {node}\n")));
}

pub async fn a_claim_grows_and_keeps_its_data(cluster: &Cluster) {
    const CLAIM: &str = "persistentvolumeclaims/notes";
    let namespace = Namespace::with(cluster, "storage", include_str!("manifests/claim.yaml")).await;
    namespace.wait_for_rollout("deployment/notes").await;
    assert_eq!(namespace.text(CLAIM, "/status/capacity/storage").await, "8Mi");
    namespace.exec("deployment/notes", "echo kept > /notes/old").await.expect("the volume is writable");

    namespace.kubectl(r#"patch pvc/notes --patch {"spec":{"resources":{"requests":{"storage":"32Mi"}}}}"#).await;
    namespace.wait_for(CLAIM, "/status/capacity/storage", "32Mi").await;
    let volume = namespace.text(CLAIM, "/spec/volumeName").await;
    assert_eq!(namespace.text(&format!("/api/v1/persistentvolumes/{volume}"), "/spec/capacity/storage").await, "32Mi");
    namespace.exec("deployment/notes", "head -c 16000000 /dev/zero > /notes/new").await.expect("the volume has grown");

    namespace.kubectl("rollout restart deployment/notes").await;
    namespace.wait_for_rollout("deployment/notes").await;
    assert_eq!(namespace.exec("deployment/notes", "cat /notes/old; wc -c < /notes/new").await.as_deref(), Ok("kept\n16000000\n"));

    namespace.kubectl("delete deployment/notes pvc/notes --wait=false").await;
    let is_deleted = async || require(namespace.read("/api/v1/persistentvolumes").await?, |all| !all.contains(&volume));
    eventually("the volume is deleted with its claim", is_deleted).await;
}

pub async fn a_disruption_budget_holds_up_a_drain(cluster: &Cluster) {
    let namespace = Namespace::with(cluster, "drain", include_str!("manifests/budget.yaml")).await;
    namespace.wait_for("policy/v1 poddisruptionbudgets/guarded", "/status/currentHealthy", 1).await;
    let pod = namespace.pods("app=guarded").await.remove(0);
    let path = format!("pods/{}", name_of(&pod));
    let node = namespace.text(&path, "/spec/nodeName").await;

    let arguments = format!("drain {node} --pod-selector=app=guarded --timeout={}s", STEP_TIMEOUT.as_secs());
    let mut drain = namespace.command(&arguments).spawn().expect("kubectl runs");
    let mut errors = BufReader::new(drain.stderr.take().expect("the errors go to a pipe")).lines();
    while !errors.next_line().await.ok().flatten().expect("the eviction is refused").contains("disruption budget") {}
    assert!(namespace.field(&path, "/metadata/deletionTimestamp").await.expect("the pod exists").is_null());

    namespace.kubectl("scale deployment/guarded --replicas=2").await;
    assert!(drain.wait().await.expect("kubectl ends").success());
    assert!(namespace.pods("app=guarded").await.iter().all(|pod| pod["spec"]["nodeName"] != node));
    namespace.kubectl(&format!("uncordon {node}")).await;
}
