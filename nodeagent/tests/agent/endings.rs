//! Tests how pods end: with their machine, with sidecars, and when the runtime has lost them.

use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::Runtime;

use crate::support::small_node::{CRITICAL, NODE, SmallNode, condition, empty_runtime, path};

fn slow_to_stop(seconds: u32) -> Value {
    json!({ "containers": [{ "lifecycle": { "preStop": { "sleep": { "seconds": seconds } } } }] })
}

async fn exit(node: &SmallNode, name: &str) {
    let containers = node.runtime.list_containers().await.unwrap();
    node.runtime.hollow.exit_container(&containers.iter().find(|container| container.name == name).unwrap().id, 0);
}

#[tokio::test(start_paused = true)]
async fn when_the_machine_shuts_down_critical_pods_stop_last() {
    let mut node = SmallNode::start().await;
    node.add("critical", json!({ "priority": CRITICAL })).await;
    node.add("web", slow_to_stop(3)).await;
    node.config.power_off.cancel();
    assert_eq!(node.add("late", json!({})).await["reason"], "NodeShutdown");
    node.until_exit().await;
    assert_eq!(node.calls(&["stop"]), ["stop web", "stop critical"]);
    assert_eq!(condition(&node.api.get_at(NODE).unwrap(), "Ready")["message"], "node is shutting down");
    for name in ["web", "critical"] {
        let status = node.until(name, |status| status["phase"] == "Failed").await;
        assert_eq!([&status["reason"], &condition(&status, "DisruptionTarget")["status"]], ["Terminated", "True"]);
    }
}

#[tokio::test(start_paused = true)]
async fn no_pod_delays_the_shutdown_beyond_its_share_of_the_time() {
    let mut node = SmallNode::start().await;
    node.add("web", slow_to_stop(25)).await;
    let started = Instant::now();
    node.config.power_off.cancel();
    node.until_exit().await;
    assert_eq!((started.elapsed().as_secs(), node.calls(&["stop"]).is_empty()), (6, false));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_agent_finishes_the_ending_of_a_pod() {
    let mut node = SmallNode::start().await;
    node.add("web", slow_to_stop(3)).await;
    node.config.power_off.cancel();
    node.until("web", |status| status["reason"] == "Terminated").await;
    node.stop().await;
    node.config.power_off = CancellationToken::new();
    node.resume();
    node.until("web", |status| status["phase"] == "Failed").await;
}

#[tokio::test(start_paused = true)]
async fn sidecars_start_in_order_and_stop_in_reverse_when_the_work_is_done() {
    let node = SmallNode::start().await;
    let sidecars = ["a", "b"].map(|name| json!({ "name": name, "image": "i:1", "restartPolicy": "Always" }));
    node.add("job", json!({ "restartPolicy": "Never", "initContainers": sidecars })).await;
    exit(&node, "job").await;
    node.until("job", |status| status["phase"] == "Succeeded").await;
    assert_eq!(node.calls(&["create", "stop"]), ["create a 0", "create b 0", "create job 0", "stop b", "stop a"]);
}

#[tokio::test(start_paused = true)]
async fn lost_containers_run_again_only_if_their_policy_allows_it() {
    for (policy, phase, started) in [("Never", "Failed", &[][..]), ("OnFailure", "Running", &["create busy 1"])] {
        let mut node = SmallNode::start().await;
        node.add("done", json!({ "restartPolicy": policy, "containers": [{}, { "name": "busy", "image": "i:1" }] })).await;
        exit(&node, "done").await;
        // The statuses are sorted by name.
        let is_done = |status: &Value| status["containerStatuses"][1]["state"]["terminated"]["exitCode"] == 0;
        node.until("done", is_done).await;
        node.stop().await;
        node.runtime = empty_runtime();
        node.resume();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(node.until("done", is_done).await["phase"], phase);
        assert_eq!(node.calls(&["create"]), started);
    }
}

#[tokio::test(start_paused = true)]
async fn a_deleted_pod_gets_a_final_phase_also_if_it_never_ran() {
    let node = SmallNode::start().await;
    node.runtime.set_registry(false);
    tokio::time::timeout(Duration::from_secs(1), node.add("web", json!({}))).await.unwrap_err();
    node.api.delete_gracefully(&path("web"), 5);
    node.api.until_gone(&path("web")).await;
    assert_eq!(node.api.history(&path("web")).last().unwrap()["status"]["phase"], "Failed");
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_does_not_disturb_a_pod_that_is_about_to_end() {
    let mut node = SmallNode::start().await;
    node.add("web", slow_to_stop(9)).await;
    let started = Instant::now();
    node.api.delete_gracefully(&path("web"), 10);
    tokio::time::sleep(Duration::from_secs(7)).await;
    node.config.power_off.cancel();
    node.until_exit().await;
    assert_eq!(started.elapsed().as_secs(), 9);
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_somebody_else_marks_as_failed_stops_and_stays_failed() {
    let node = SmallNode::start().await;
    node.add("web", slow_to_stop(3)).await;
    let mut pod = node.api.get_at(&path("web")).unwrap();
    pod["status"]["phase"] = json!("Failed");
    node.api.put_at(&path("web"), pod);
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(node.calls(&["stop"]), ["stop web"]);
    let history = node.api.history(&path("web"));
    let mut since_failure = history.iter().map(|pod| &pod["status"]["phase"]).skip_while(|phase| *phase != "Failed");
    assert!(since_failure.all(|phase| phase == "Failed"), "{history:?}");
}

#[tokio::test(start_paused = true)]
async fn a_pod_stays_ready_if_its_new_image_starts_at_once() {
    let node = SmallNode::start().await;
    node.add("web", json!({})).await;
    node.until("web", |status| condition(status, "Ready")["status"] == "True").await;
    let earlier = node.api.history(&path("web")).len();
    node.api.edit("pods", "web", |pod| pod["spec"]["containers"][0]["image"] = json!("i:2"));
    node.until("web", |status| status["containerStatuses"][0]["restartCount"] == 1).await;
    let history = node.api.history(&path("web"));
    assert!(history[earlier..].iter().all(|pod| condition(&pod["status"], "Ready")["status"] == "True"), "{history:?}");
}

#[tokio::test(start_paused = true)]
async fn the_hook_of_a_sidecar_runs_when_the_pod_begins_to_stop() {
    let node = SmallNode::start().await;
    let mut spec = slow_to_stop(3);
    let hook = json!({ "preStop": { "exec": { "command": ["drain"] } } });
    spec["initContainers"] = json!([{ "name": "proxy", "image": "i:1", "restartPolicy": "Always", "lifecycle": hook }]);
    node.add("web", spec).await;
    node.api.delete_gracefully(&path("web"), 10);
    node.api.until_gone(&path("web")).await;
    assert_eq!(node.calls(&["exec", "stop"]), ["exec drain", "stop web", "stop proxy"]);
}
