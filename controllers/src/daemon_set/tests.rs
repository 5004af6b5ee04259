//! The DaemonSet controller against the fake API server.

use std::{collections::BTreeSet, time::Duration};

use serde_json::{Value, json};
use trireme_controlloop::testing::{FakeApi, PausedClock};

use super::{NAME, start};
use crate::{
    pod_control::testing::{IMAGE, change_spec, column, fail_first_pod, has_event, image, run_seconds, workload},
    testing::{
        RunningController,
        convergence::{Scenario, run_pods},
        node,
    },
};

const SETS: &str = "daemonsets";

fn add_objects(api: &FakeApi, nodes: &[&str], spec: Value) {
    for name in nodes {
        api.add(node(name, json!({})));
    }
    api.add(workload("DaemonSet", spec));
}

async fn running(nodes: &[&str], spec: Value) -> (FakeApi, RunningController) {
    let api = FakeApi::with_clock(PausedClock::start());
    add_objects(&api, nodes, spec);
    let controller = RunningController::start(&api, NAME, start);
    run_seconds(&api, 3).await;
    (api, controller)
}

fn taint(api: &FakeApi, node: &str, effect: &str) {
    api.edit("nodes", node, |node| node["spec"]["taints"] = json!([{"key": "repair", "effect": effect}]));
}

#[tokio::test(start_paused = true)]
async fn the_status_follows_nodes_and_time() {
    let (api, controller) = running(&["a", "b"], json!({"minReadySeconds": 10})).await;
    assert_eq!(column(&api, SETS, "/status/numberUnavailable"), json!([2]));
    assert_eq!(api.list("pods")[0]["spec"]["tolerations"].as_array().unwrap().len(), 6);
    taint(&api, "b", "NoSchedule");
    run_seconds(&api, 10).await;
    let status = json!({"observedGeneration": 1, "desiredNumberScheduled": 1, "currentNumberScheduled": 1, "numberReady": 1,
        "updatedNumberScheduled": 1, "numberAvailable": 1, "numberMisscheduled": 1});
    assert_eq!(column(&api, SETS, "/status")[0], status);
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn pods_that_keep_failing_are_replaced_ever_more_slowly() {
    let (api, controller) = running(&["a"], json!({})).await;
    api.add_when_created("pods", json!({"status": {"phase": "Failed"}}));
    fail_first_pod(&api);
    run_seconds(&api, 60).await;
    let deletions = api.requests().iter().filter(|request| request.starts_with("DELETE")).count();
    assert_eq!(deletions, 6, "after 0, 1, 3, 7, 15 and 31 seconds");
    assert!(has_event(&api, "Found failed daemon pod default/web-"));
    controller.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_selector_that_cannot_match_the_pods_creates_none() {
    let labels = json!({"controller-revision-hash": "copied-from-a-pod"});
    let (api, controller) =
        running(&["a"], json!({"selector": {"matchLabels": labels}, "template": {"metadata": {"labels": labels}}})).await;
    assert_eq!((api.list("pods").len(), api.list("controllerrevisions").len()), (0, 1));
    assert!(has_event(&api, "the selector does not match"));
    controller.stop().await;
}

#[test]
fn any_order_of_events_and_crashes_leads_to_the_same_end() {
    for max_surge in [0, 1] {
        let rolling = json!({"maxSurge": max_surge, "maxUnavailable": 1 - max_surge});
        let spec = json!({"updateStrategy": {"rollingUpdate": rolling}, "minReadySeconds": 1, "revisionHistoryLimit": 0});
        Scenario {
            controllers: &[start],
            setup: &|api| add_objects(api, &["a", "b"], spec.clone()),
            events: &[
                &|api| change_spec(api, SETS, image("v2")),
                &|api| drop(api.add(node("c", json!({})))),
                &|api| taint(api, "b", "NoExecute"),
                &fail_first_pod,
            ],
            world: &run_pods,
            invariant: &|api| {
                let mut seen = BTreeSet::new();
                for pod in api.list("pods").iter().filter(|pod| pod["status"]["phase"] != "Failed") {
                    let version = pod.pointer(IMAGE).filter(|_| max_surge > 0).map(Value::to_string);
                    assert!(seen.insert((pod["spec"]["affinity"].to_string(), version)), "a node has a pod too many");
                }
            },
            end: &|api| {
                let nodes: BTreeSet<String> = serde_json::from_value(column(api, "pods", "/spec/nodeName")).unwrap();
                json!({"nodes": nodes, "pods": column(api, "pods", IMAGE), "revisions": api.list("controllerrevisions").len(),
                    "available": column(api, SETS, "/status/numberAvailable")[0]})
            },
            duration: Duration::from_secs(120),
        }
        .ends_with(&json!({"nodes": ["a", "c"], "pods": ["v2", "v2"], "revisions": 1, "available": 2}));
    }
}
