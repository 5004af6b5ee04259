//! The autoscaler against the fake API server.

use std::time::Duration;

use futures::future::BoxFuture;
use http::Request;
use kube::{Client, client::Body};
use serde_json::{Value, json};
use trireme_controlloop::testing::{FakeApi, PausedClock};

use super::controller::{NAME, start};
use crate::{
    context::ControllerContext,
    testing::{RunningController, convergence::Scenario, with},
};

const SCALERS: &str = "horizontalpodautoscalers";

/// The fake API server has no metrics APIs. So these requests get the ConfigMap `metrics`.
const METRICS_PATHS: [&str; 6] = [
    "metrics.k8s.io/v1beta1/namespaces/default/pods?labelSelector=app%3Dweb",
    "custom.metrics.k8s.io/v1beta2/namespaces/default/pods/*/jobs?metricLabelSelector=&labelSelector=app%3Dweb",
    "custom.metrics.k8s.io/v1beta2/namespaces/default/services/queue/jobs?metricLabelSelector=",
    "custom.metrics.k8s.io/v1beta2/namespaces/default/deployments.apps/queue/jobs?metricLabelSelector=",
    "custom.metrics.k8s.io/v1beta2/namespaces/default/metrics/jobs?metricLabelSelector=",
    "external.metrics.k8s.io/v1beta1/namespaces/default/a%3Fb?labelSelector=queue%3Dmail",
];

fn start_with_metrics(context: ControllerContext) -> BoxFuture<'static, ()> {
    let client = context.client.clone();
    let service = tower::service_fn(move |mut request: Request<Body>| {
        let client = client.clone();
        let uri = request.uri().to_string();
        if uri.contains("metrics.k8s.io") {
            let name = if METRICS_PATHS.contains(&uri.trim_start_matches("/apis/")) { "metrics" } else { "missing" };
            *request.uri_mut() = format!("/api/v1/namespaces/default/configmaps/{name}").parse().unwrap();
        }
        async move { client.send(request).await }
    });
    start(ControllerContext { client: Client::new(service, "default"), ..context })
}

fn object(api_version: &str, kind: &str, name: &str, fields: Value) -> Value {
    let metadata = json!({"name": name, "namespace": "default", "labels": {"app": name}});
    with(json!({"apiVersion": api_version, "kind": kind, "metadata": metadata}), fields)
}

fn object_metric(api_version: &str, kind: &str) -> Value {
    let described = json!({"apiVersion": api_version, "kind": kind, "name": "queue"});
    json!({"object": {"describedObject": described, "metric": {"name": "jobs"}, "target": {"averageValue": "10"}}})
}

fn add_scaler(api: &FakeApi, name: &str, change: Value) {
    let rules = json!({"stabilizationWindowSeconds": 0, "policies": [{"type": "Pods", "value": 4, "periodSeconds": 15}]});
    let spec = json!({
        "scaleTargetRef": {"apiVersion": "apps/v1", "kind": "Deployment", "name": "web"}, "minReplicas": 0, "maxReplicas": 9,
        "metrics": [object_metric("v1", "Service")], "behavior": {"scaleUp": rules, "scaleDown": rules},
    });
    api.add(object("autoscaling/v2", "HorizontalPodAutoscaler", name, json!({"spec": with(spec, change)})));
}

/// A Deployment with one pod. Every metric has the value 30, of which the container `a` has 20.
fn add_workload(api: &FakeApi) {
    api.add(object(
        "apps/v1",
        "Deployment",
        "web",
        json!({"spec": {"replicas": 1, "selector": {"matchLabels": {"app": "web"}}}}),
    ));
    api.add(object("apps/v1", "Deployment", "no-selector", json!({"spec": {"replicas": 1}})));
    api.add(object("v1", "Pod", "web", json!({"status": {"phase": "Running"}})));
    let item = json!({
        "describedObject": {"name": "web"}, "value": "30", "metadata": {"name": "web"}, "timestamp": "2026-01-01T00:00:00Z",
        "window": "10s", "containers": [{"name": "a", "usage": {"memory": "20"}}, {"name": "b", "usage": {"memory": "10"}}],
    });
    api.add(object("v1", "ConfigMap", "metrics", json!({"items": [item]})));
}

fn set_metric(api: &FakeApi, value: &str) {
    api.edit("configmaps", "metrics", |metrics| metrics["items"][0]["value"] = value.into());
}

fn replicas(api: &FakeApi) -> Value {
    api.get("deployments", "web").unwrap()["spec"]["replicas"].take()
}

fn has_condition(api: &FakeApi, reason: &str) -> bool {
    api.get(SCALERS, "web").unwrap()["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten()
        .any(|found| found["reason"] == reason)
}

#[tokio::test(start_paused = true)]
async fn each_source_scales_or_has_its_condition_and_event() {
    let source = |source: &str, fields| json!({"metrics": [{source: with(fields, json!({"target": {"averageValue": "10"}}))}]});
    let selected = json!({"metric": {"name": "a?b", "selector": {"matchLabels": {"queue": "mail"}}}});
    let scaled = ["ValidMetricFound", "SuccessfulRescale"];
    for (spec, expected, [condition, event]) in [
        (source("resource", json!({"name": "memory"})), 3, scaled),
        (source("containerResource", json!({"name": "memory", "container": "a"})), 2, scaled),
        (source("pods", json!({"metric": {"name": "jobs"}})), 3, scaled),
        (source("external", selected), 3, scaled),
        (json!({"metrics": [object_metric("apps/v1", "Deployment")]}), 3, scaled),
        (json!({"metrics": [object_metric("v1", "Namespace")]}), 3, scaled),
        (source("resource", json!({"name": "storage"})), 1, ["FailedGetResourceMetric"; 2]),
        (source("containerResource", json!({"name": "memory", "container": "c"})), 1, ["FailedGetContainerResourceMetric"; 2]),
        (source("pods", json!({"metric": {"name": "other"}})), 1, ["FailedGetPodsMetric"; 2]),
        (source("external", json!({"metric": {"name": "other"}})), 1, ["FailedGetExternalMetric"; 2]),
        (json!({"metrics": [object_metric("v1", "Other")]}), 1, ["FailedGetObjectMetric", "FailedComputeMetricsReplicas"]),
        (json!({"scaleTargetRef": {"kind": "Other"}}), 1, ["FailedGetScale"; 2]),
        (json!({"scaleTargetRef": {"name": "web?"}}), 1, ["FailedGetScale"; 2]),
        (json!({"scaleTargetRef": {"name": "no-selector"}}), 1, ["InvalidSelector", "SelectorRequired"]),
    ] {
        let api = FakeApi::with_clock(PausedClock::start());
        add_workload(&api);
        add_scaler(&api, "web", spec.clone());
        let controller = RunningController::start(&api, NAME, start_with_metrics);
        let has_event = |api: &FakeApi| api.list("events").iter().any(|found| found["reason"] == event);
        api.until(&spec.to_string(), |api| has_condition(api, condition) && has_event(api)).await;
        tokio::time::sleep(Duration::from_secs(60)).await;
        assert_eq!(replicas(&api), expected, "{spec}");
        assert!(api.requests().iter().filter(|write| write.contains(SCALERS)).count() <= 2, "the status comes to rest: {spec}");
        controller.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn two_autoscalers_of_the_same_pods_wait_until_one_is_deleted() {
    let api = FakeApi::with_clock(PausedClock::start());
    add_workload(&api);
    ["web", "other"].into_iter().for_each(|name| add_scaler(&api, name, Value::Null));
    let controller = RunningController::start(&api, NAME, start_with_metrics);
    api.until("the conflict", |api| has_condition(api, "AmbiguousSelector")).await;
    set_metric(&api, "50");
    tokio::time::sleep(Duration::from_secs(60)).await;
    assert_ne!(replicas(&api), 5);
    api.delete(SCALERS, "other", "Background");
    api.until("five replicas", |api| replicas(api) == 5).await;
    controller.stop().await;
}

#[test]
fn the_way_to_zero_and_back_survives_any_order_and_any_crash() {
    Scenario {
        controllers: &[start_with_metrics],
        setup: &|api| {
            add_workload(api);
            set_metric(api, "0");
            add_scaler(api, "web", Value::Null);
        },
        events: &[
            &|api| api.edit(SCALERS, "web", |scaler| scaler["spec"]["maxReplicas"] = 6.into()),
            &|api| api.edit("deployments", "web", |deployment| deployment["status"]["replicas"] = 1.into()),
            &|api| api.edit("deployments", "web", |deployment| deployment["spec"]["replicas"] = 2.into()),
        ],
        // Work arrives as soon as the workload is at zero.
        world: &|api, _| {
            if replicas(api) == 0 {
                set_metric(api, "80");
            }
        },
        invariant: &|api| assert!(replicas(api) != 0 || has_condition(api, "ScaledToZero")),
        end: &|api| json!([replicas(api), has_condition(api, "NotScaledToZero")]),
        duration: Duration::from_secs(120),
    }
    .ends_with(&json!([6, true]));
}
