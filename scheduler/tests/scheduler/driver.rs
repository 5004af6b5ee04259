//! Tests the whole scheduler against a fake API server: lists, watches, bindings, conditions and events.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use http::Method;
use jiff::Timestamp;
use prometheus_client::{encoding::text::encode, registry::Registry};
use serde_json::Value;
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use trireme_controlloop::{Informers, testing::FakeApi};
use trireme_primitives::clock::SystemClock;
use trireme_scheduler::{Scheduler, SchedulerConfig, SchedulerMetrics};

use crate::common::{NodeCase, PodCase};

/// Runs the scheduler during `scenario`, and checks that it shuts down afterwards.
async fn with_scheduler(api: &FakeApi, scenario: impl Future<Output = ()>) {
    with_measured_scheduler(api, SchedulerMetrics::default(), scenario).await;
}

async fn with_measured_scheduler(api: &FakeApi, metrics: SchedulerMetrics, scenario: impl Future<Output = ()>) {
    let client = api.client();
    let shutdown = CancellationToken::new();
    let informers = Informers::new(client.clone(), TaskTracker::new(), shutdown.clone(), 1);
    let running =
        Scheduler::new(&informers, SchedulerConfig::default()).run(client, Arc::new(SystemClock), metrics, shutdown.clone());
    let scenario = async {
        scenario.await;
        shutdown.cancel();
    };
    tokio::time::timeout(Duration::from_secs(90), async { tokio::join!(running, scenario) })
        .await
        .expect("the scenario and the shutdown end in time");
}

fn node(text: &str) -> Value {
    serde_json::to_value(trireme_text::yaml::from_str::<NodeCase>(text).unwrap().object()).unwrap()
}

fn pods(text: &str) -> Vec<Value> {
    let pods = trireme_text::yaml::from_str::<PodCase>(text).unwrap().objects();
    pods.iter().map(|pod| serde_json::to_value(pod).unwrap()).collect()
}

fn bound_pods(api: &FakeApi) -> usize {
    api.list("pods").iter().filter(|pod| !pod["spec"]["nodeName"].is_null()).count()
}

fn has_event(api: &FakeApi, pod: &str, reason: &str, message: &str) -> bool {
    let is_it =
        |event: &Value| event["involvedObject"]["name"] == pod && event["reason"] == reason && event["message"] == message;
    api.list("events").iter().any(is_it)
}

#[tokio::test]
async fn many_pods_are_spread_evenly_even_if_a_binding_fails() {
    let api = FakeApi::default();
    api.fail(Method::POST, "/binding", 500, 1);
    for zone in ["a", "b", "c"] {
        api.put(node(&format!("{{name: n-{zone}, zone: {zone}}}")));
    }
    pods("{name: web, copies: 6, owner: web}").into_iter().for_each(|pod| api.put(pod));
    with_scheduler(
        &api,
        api.until("every pod is bound, with an event", |api| bound_pods(api) == 6 && api.list("events").len() >= 6),
    )
    .await;
    let mut per_node: BTreeMap<String, usize> = BTreeMap::new();
    for pod in api.list("pods") {
        *per_node.entry(pod["spec"]["nodeName"].as_str().unwrap().to_owned()).or_default() += 1;
    }
    assert_eq!(per_node.values().copied().collect::<Vec<_>>(), [2, 2, 2]);
    let node = api.get("pods", "web-0").unwrap()["spec"]["nodeName"].as_str().unwrap().to_owned();
    assert!(has_event(&api, "web-0", "Scheduled", &format!("Successfully assigned default/web-0 to {node}")));
    // Lists are sorted by name, and events are named after their time. So the event of a binding must be older than the binding,
    // to come before the node's own events.
    let condition = &api.get("pods", "web-0").unwrap()["status"]["conditions"][0];
    let bound_at: Timestamp = condition["lastTransitionTime"].as_str().unwrap().parse().unwrap();
    let bound_at = bound_at.as_nanosecond();
    let events = api.list("events");
    let scheduled = events.iter().filter(|event| event["reason"] == "Scheduled");
    let mut names = scheduled.filter_map(|event| event["metadata"]["name"].as_str());
    let name = names.find(|name| name.starts_with("web-0.")).unwrap();
    let stamp = i128::from_str_radix(name.trim_start_matches("web-0."), 16).unwrap();
    assert!(stamp <= bound_at, "{name} is named after the binding at {bound_at:x}");
}

#[tokio::test]
async fn a_pod_is_bound_after_a_panic_in_its_first_binding() {
    let api = FakeApi::default();
    api.panic_at(Method::POST, "/binding", 1);
    api.put(node("{name: only}"));
    pods("{name: web}").into_iter().for_each(|pod| api.put(pod));
    with_scheduler(&api, api.until("the pod is bound", |api| bound_pods(api) == 1)).await;
}

#[tokio::test]
async fn a_pod_keeps_its_resources_until_the_result_of_its_binding_is_known() {
    let api = FakeApi::default();
    api.fail(Method::POST, "/binding", 504, 3);
    api.put(node("{name: only}"));
    pods("{name: first, priority: 1, requests: {cpu: 3}}").into_iter().for_each(|pod| api.put(pod));
    pods("{name: second, requests: {cpu: 3}}").into_iter().for_each(|pod| api.put(pod));
    with_scheduler(&api, api.until("a pod is bound", |api| bound_pods(api) > 0)).await;
    assert_eq!(api.get("pods", "first").unwrap()["spec"]["nodeName"], "only");
}

#[tokio::test]
async fn a_pod_keeps_its_resources_if_a_temporary_error_follows_a_binding_with_an_unknown_outcome() {
    for code in [503, 429] {
        let api = FakeApi::default();
        api.fail(Method::POST, "/first/binding", 504, 1);
        // If the scheduler freed the node after these errors, `second` would take it during the back-offs of `first`.
        api.fail(Method::POST, "/first/binding", code, 5);
        api.put(node("{name: only}"));
        api.put(pods("{name: first, priority: 1, requests: {cpu: 3}}").remove(0));
        api.put(pods("{name: second, requests: {cpu: 3}}").remove(0));
        with_scheduler(&api, api.until("a pod is bound", |api| bound_pods(api) > 0)).await;
        assert_eq!(api.get("pods", "second").unwrap()["spec"]["nodeName"], Value::Null, "after a {code}");
        assert_eq!(api.get("pods", "first").unwrap()["spec"]["nodeName"], "only", "after a {code}");
    }
}

#[tokio::test]
async fn an_unschedulable_pod_gets_a_reason_and_is_bound_once_a_node_fits() {
    let api = FakeApi::default();
    for mut pod in pods("{name: big, requests: {cpu: 8}}") {
        pod["metadata"]["generation"] = 3.into();
        api.put(pod);
    }
    api.put(node("{name: small}"));
    let message = "0/1 nodes are available: 1 Insufficient cpu. \
                   preemption: 0/1 nodes are available: 1 Preemption is not helpful for scheduling.";
    with_scheduler(&api, async {
        api.until("the pod is reported as unschedulable", |api| {
            let condition = api.get("pods", "big").unwrap()["status"]["conditions"][0].clone();
            condition["reason"] == "Unschedulable"
                && condition["message"] == message
                && condition["observedGeneration"] == 3
                && has_event(api, "big", "FailedScheduling", message)
        })
        .await;
        api.put(node("{name: large, allocatable: {cpu: 16}}"));
        api.until("the pod is on the new node", |api| api.get("pods", "big").unwrap()["spec"]["nodeName"] == "large").await;
    })
    .await;
}

#[tokio::test]
async fn a_pod_preempts_one_of_lower_priority() {
    let api = FakeApi::default();
    api.put(node("{name: only}"));
    pods("{name: low, node: only, requests: {cpu: 3}}").into_iter().for_each(|pod| api.put(pod));
    pods("{name: high, priority: 100, requests: {cpu: 3}}").into_iter().for_each(|pod| api.put(pod));
    with_scheduler(
        &api,
        api.until("the pod is on the node", |api| api.get("pods", "high").unwrap()["spec"]["nodeName"] == "only"),
    )
    .await;
    assert!(api.get("pods", "low").is_none());
    assert!(has_event(&api, "low", "Preempted", "Preempted by pod default/high on node only"));
    assert_eq!(api.get("pods", "high").unwrap()["status"]["nominatedNodeName"], "only");
}

#[tokio::test]
async fn the_metrics_count_attempts_and_pending_pods() {
    let api = FakeApi::default();
    api.fail(Method::POST, "/binding", 403, 1);
    api.put(node("{name: only}"));
    let [fitting, mut unschedulable, mut gated] =
        ["fits", "stuck", "gated"].map(|name| pods(&format!("{{name: {name}}}")).remove(0));
    unschedulable["spec"]["nodeSelector"] = serde_json::json!({ "disk": "missing" });
    gated["spec"]["schedulingGates"] = serde_json::json!([{ "name": "example.com/wait" }]);
    for pod in [fitting, unschedulable, gated] {
        api.put(pod);
    }
    let metrics = SchedulerMetrics::default();
    let mut registry = Registry::default();
    metrics.register(&mut registry);
    let scrape = || {
        let mut text = String::new();
        encode(&mut text, &registry).unwrap();
        text
    };
    let expected = [
        r#"scheduler_schedule_attempts_total{profile="default-scheduler",result="error"} 1"#,
        r#"scheduler_schedule_attempts_total{profile="default-scheduler",result="scheduled"} 1"#,
        r#"scheduler_scheduling_attempt_duration_seconds_count{profile="default-scheduler",result="scheduled"} 1"#,
        r#"scheduler_pod_scheduling_sli_duration_seconds_count{attempts="2"} 1"#,
        r#"scheduler_pending_pods{queue="active"} 0"#,
        r#"scheduler_pending_pods{queue="unschedulable"} 1"#,
        r#"scheduler_pending_pods{queue="gated"} 1"#,
    ];
    let scenario = async {
        while !expected.iter().all(|series| scrape().lines().any(|line| line == *series)) {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    with_measured_scheduler(&api, metrics, scenario).await;
    assert!(scrape().contains(r#"result="unschedulable"}"#));
    assert!(scrape().contains(r#"scheduler_pending_pods{queue="gated"} 0"#), "a scheduler that has stopped has no pending pods");
}
