//! The health monitor and the eviction controller together, against the fake API server.

use std::time::Duration;

use futures::future::BoxFuture;
use http::Method;
use serde_json::{Value, json};
use trireme_controlloop::testing::{FakeApi, Stall};

use super::taints::{NOT_READY, UNREACHABLE};
use crate::{
    context::ControllerContext,
    testing::{RunningController, node},
};

fn both(context: ControllerContext) -> BoxFuture<'static, ()> {
    let monitor = super::start(context.clone());
    let eviction = super::taint_eviction::start(context);
    Box::pin(async move {
        tokio::join!(monitor, eviction);
    })
}

fn start(api: &FakeApi) -> RunningController {
    RunningController::start_with(api, super::NAME, both, |config| config.node_grace = Duration::from_secs(8))
}

fn add_node(api: &FakeApi, name: &str, zone: &str) {
    api.add(node(
        name,
        json!({"metadata": {"labels": {"topology.kubernetes.io/zone": zone}},
        "status": {"conditions": [{"type": "Ready", "status": "True"}]}}),
    ));
    api.add(json!({"apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
        "metadata": {"name": name, "namespace": "kube-node-lease"}, "spec": {"renewTime": renewal(0)}}));
}

fn add_pod(api: &FakeApi, name: &str, node: &str, toleration_seconds: Option<i64>) {
    let toleration =
        |key| json!({"key": key, "operator": "Exists", "effect": "NoExecute", "tolerationSeconds": toleration_seconds});
    api.add(json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name, "namespace": "n"},
        "spec": {"nodeName": node, "containers": [], "tolerations": [toleration(NOT_READY), toleration(UNREACHABLE)]},
        "status": {"phase": "Running", "conditions": [{"type": "Ready", "status": "True"}]}}));
}

fn renewal(second: u64) -> String {
    format!("2026-01-01T{:02}:{:02}:{:02}.000000Z", second / 3600, second / 60 % 60, second % 60)
}

/// Lets `seconds` pass while the nodes in `alive` renew their leases.
async fn pass_time(api: &FakeApi, alive: &[&str], from: u64, seconds: u64) -> u64 {
    for second in from + 1..=from + seconds {
        for name in alive {
            api.edit("leases", name, |lease| lease["spec"]["renewTime"] = json!(renewal(second)));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    from + seconds
}

fn ready(object: Option<Value>) -> String {
    let object = object.unwrap_or_default();
    let conditions = object["status"]["conditions"].as_array().cloned().unwrap_or_default();
    let ready = conditions.iter().find(|condition| condition["type"] == "Ready").cloned().unwrap_or_default();
    ready["status"].as_str().unwrap_or_default().to_owned()
}

fn taints(api: &FakeApi, name: &str) -> Vec<String> {
    let node = api.get("nodes", name).unwrap();
    let taints = node["spec"]["taints"].as_array().cloned().unwrap_or_default();
    let text = |taint: &Value| format!("{}:{}", taint["key"].as_str().unwrap(), taint["effect"].as_str().unwrap());
    taints.iter().map(text).collect()
}

fn has_event(api: &FakeApi, reason: &str, message: &str) -> bool {
    api.list("events").iter().any(|event| event["reason"] == reason && event["message"] == message)
}

#[tokio::test(start_paused = true)]
async fn a_failed_zone_is_evicted_and_recovers() {
    let api = FakeApi::default();
    for (name, zone) in [("a", "za"), ("b", "zb"), ("c", "zc")] {
        add_node(&api, name, zone);
    }
    add_pod(&api, "brief", "a", Some(5));
    add_pod(&api, "patient", "a", Some(300));
    add_pod(&api, "safe", "b", Some(5));
    let running = start(&api);
    let clock = pass_time(&api, &["a", "b", "c"], 0, 30).await;
    assert!(["a", "b", "c"].iter().all(|name| taints(&api, name).is_empty() && ready(api.get("nodes", name)) == "True"));

    api.fail(Method::PUT, "/nodes/a/status", 500, 1);
    let clock = pass_time(&api, &["b", "c"], clock, 7).await;
    assert_eq!(ready(api.get("nodes", "a")), "True", "within the grace");
    let clock = pass_time(&api, &["b", "c"], clock, 5).await;
    assert_eq!(ready(api.get("nodes", "a")), "Unknown");
    assert_eq!(taints(&api, "a"), [format!("{UNREACHABLE}:NoSchedule"), format!("{UNREACHABLE}:NoExecute")]);
    assert_eq!((ready(api.get("pods", "patient")), ready(api.get("pods", "safe"))), ("False".into(), "True".into()));
    let clock = pass_time(&api, &["b", "c"], clock, 8).await;
    assert!(api.get("pods", "brief").is_none() && api.get("pods", "patient").is_some());
    assert!(has_event(&api, "NodeNotReady", "Node a status is now: NodeNotReady"));
    assert!(has_event(&api, "TaintManagerEviction", "Marking for deletion Pod n/brief"));

    api.edit("nodes", "a", |node| node["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]));
    let clock = pass_time(&api, &["a", "b", "c"], clock, 2).await;
    assert!(taints(&api, "a").is_empty());
    pass_time(&api, &["a", "b", "c"], clock, 400).await;
    assert!(api.get("pods", "patient").is_some());
    assert!(has_event(&api, "TaintManagerEviction", "Cancelling deletion of Pod n/patient"));
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_whose_heartbeats_the_informer_has_not_seen_yet_stays_ready() {
    let api = FakeApi::default();
    for name in ["alive", "dead"] {
        add_node(&api, name, "za");
        add_pod(&api, &format!("on-{name}"), name, None);
    }
    let running = start(&api);
    let clock = pass_time(&api, &["alive"], 0, 2).await;
    api.stall("leases", Stall::Hold);
    pass_time(&api, &["alive"], clock, 40).await;
    assert_eq!(["alive", "dead"].map(|name| ready(api.get("nodes", name))), ["True", "Unknown"]);
    assert_eq!(["on-alive", "on-dead"].map(|name| ready(api.get("pods", name))), ["True", "False"]);
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn nothing_is_evicted_while_every_zone_is_unreachable() {
    let api = FakeApi::default();
    for (name, zone) in [("a", "za"), ("b", "zb")] {
        add_node(&api, name, zone);
        add_pod(&api, &format!("on-{name}"), name, Some(0));
    }
    let running = start(&api);
    let clock = pass_time(&api, &["a", "b"], 0, 5).await;
    let clock = pass_time(&api, &[], clock, 120).await;
    assert!(["a", "b"].iter().all(|name| ready(api.get("nodes", name)) == "Unknown"));
    assert_eq!(taints(&api, "a"), [format!("{UNREACHABLE}:NoSchedule")]);
    assert_eq!(["on-a", "on-b"].map(|name| ready(api.get("pods", name))), ["True", "True"]);
    // One zone comes back, so the other one has really failed.
    api.edit("nodes", "b", |node| node["status"]["conditions"] = json!([{"type": "Ready", "status": "True"}]));
    pass_time(&api, &["b"], clock, 30).await;
    assert!(taints(&api, "b").is_empty());
    assert!(api.get("pods", "on-a").is_none() && api.get("pods", "on-b").is_some());
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn slow_writes_for_the_pods_of_one_node_do_not_hide_the_loss_of_another() {
    let api = FakeApi::default();
    ["a", "b", "c"].into_iter().for_each(|name| add_node(&api, name, name));
    add_pod(&api, "slow", "a", None);
    api.hang_at(Method::PATCH, "/pods/slow/status", 1);
    let running = start(&api);
    let clock = pass_time(&api, &["b", "c"], 0, 12).await;
    pass_time(&api, &["c"], clock, 12).await;
    assert_eq!(["a", "b", "c"].map(|name| ready(api.get("nodes", name))), ["Unknown", "Unknown", "True"]);
    running.stop().await;
}

/// The other nodes of a cluster in which one node dies. The grace period is 8 s.
#[derive(Clone, Copy)]
struct Others {
    count: usize,
    lease_seconds: Option<u32>,
    /// Between their heartbeats, until the death and after it.
    pause_seconds: [u64; 2],
}

const LATE: Others = Others { count: 10, lease_seconds: Some(8), pause_seconds: [6, 6] };

/// After how many whole grace periods the dead node becomes Unknown.
async fn periods_until_unknown(others: Others) -> u64 {
    const DEATH: u64 = 24;
    let api = FakeApi::default();
    let names: Vec<String> = (0..others.count).map(|number| format!("other-{number}")).collect();
    add_node(&api, "dead", "za");
    for name in &names {
        add_node(&api, name, "za");
        api.edit("leases", name, |lease| lease["spec"]["leaseDurationSeconds"] = json!(others.lease_seconds));
    }
    let running = start(&api);
    let mut clock = 0;
    while ready(api.get("nodes", "dead")) == "True" && clock < 100 {
        let is_due = clock % others.pause_seconds[usize::from(clock > DEATH)] == 0;
        let alive = names.iter().map(String::as_str).filter(|_| is_due).chain((clock <= DEATH).then_some("dead"));
        clock = pass_time(&api, &alive.collect::<Vec<_>>(), clock, 1).await;
    }
    running.stop().await;
    (clock - DEATH) / 8
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_has_three_grace_periods_while_many_heartbeats_come_late() {
    assert_eq!(periods_until_unknown(LATE).await, 3);
    assert_eq!(periods_until_unknown(Others { pause_seconds: [2, 6], ..LATE }).await, 3, "they begin with the silence");
}

#[tokio::test(start_paused = true)]
async fn the_grace_period_is_kept_without_an_overload() {
    for (why, others) in [
        ("heartbeats come in time", Others { pause_seconds: [2, 2], ..LATE }),
        ("the overload has ended", Others { pause_seconds: [6, 2], ..LATE }),
        ("only a few are late", Others { count: 9, ..LATE }),
        ("that is their usual pause", Others { lease_seconds: Some(24), ..LATE }),
        ("their usual pause is not known", Others { lease_seconds: None, ..LATE }),
        ("they return from being unreachable", Others { pause_seconds: [24, 6], ..LATE }),
    ] {
        assert_eq!(periods_until_unknown(others).await, 1, "{why}");
    }
}
