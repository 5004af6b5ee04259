//! Tables for the decisions of the autoscaler.

use std::{collections::HashMap, sync::Arc};

use jiff::Timestamp;
use k8s_openapi::api::autoscaling::v2::{HorizontalPodAutoscaler, MetricSpec};
use serde_json::{Value, from_value, json};

use super::{
    error::MetricError,
    history::History,
    metric::{Measured, Metric, PodSample},
    plan::Plan,
    proposal::{Proposal, Workload, tolerated},
};
use crate::testing::with;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(1_000_000 + second).unwrap()
}

fn scaler(spec: Value) -> HorizontalPodAutoscaler {
    from_value(json!({"spec": with(json!({"minReplicas": 2, "maxReplicas": 30}), spec)})).unwrap()
}

/// A pod that requests 100m of CPU, 20m of them for its sidecar.
fn pod(name: &str, state: &str) -> Value {
    let status = |started: i64, ready: &str, changed: i64| {
        let condition = json!({"type": "Ready", "status": ready, "lastTransitionTime": at(changed)});
        json!({"status": {"phase": "Running", "startTime": at(started), "conditions": [condition]}})
    };
    let container = |name: &str, cpu: &str| json!({"name": name, "resources": {"requests": {"cpu": cpu}}});
    let sidecar = with(container("proxy", "20m"), json!({"restartPolicy": "Always"}));
    let spec = json!({"containers": [container("app", "80m")], "initContainers": [{"name": "init"}, sidecar]});
    let change = match state {
        "" => Value::Null,
        "pending" => json!({"status": {"phase": "Pending"}}),
        "failed" => json!({"status": {"phase": "Failed"}}),
        "deleted" => json!({"metadata": {"deletionTimestamp": at(0)}}),
        "just-ready" => status(-60, "True", -5),
        "never-ready" => status(-900, "False", -900),
        "overloaded" => status(-900, "False", -5),
        "no-request" => json!({"spec": {"containers": [{"name": "app"}]}}),
        "pod-level" => json!({"spec": {"resources": {"requests": {"cpu": "200m"}}}}),
        _ => panic!("unknown state {state}"),
    };
    with(with(json!({"metadata": {"name": name}, "spec": spec}), status(-100, "True", -90)), change)
}

/// Each word is a pod: its metric in thousandths or `?`, and its state after a colon.
fn workload(replicas: i32, words: &str) -> (Workload, Measured) {
    let mut pods = Vec::new();
    let mut samples = HashMap::new();
    for (name, word) in words.split_whitespace().enumerate() {
        let (amount, state) = word.split_once(':').unwrap_or((word, ""));
        pods.push(Arc::new(from_value(pod(&name.to_string(), state)).unwrap()));
        samples.extend(amount.parse().map(|amount| (name.to_string(), PodSample { amount, since: Some(at(-10)) })));
    }
    let tolerated = tolerated(&scaler(json!({"behavior": {"scaleDown": {"tolerance": "0.3"}}})).spec);
    (Workload { replicas, existing: replicas, pods, tolerated }, Measured::PerPod(samples))
}

fn propose(workload: &Workload, spec: &Value, measured: &Measured) -> Result<i32, MetricError> {
    let spec: MetricSpec = from_value(spec.clone()).unwrap();
    workload.propose(&Metric::of(&spec).unwrap(), measured, at(0)).map(|proposal| proposal.replicas)
}

#[test]
fn metrics_of_pods_give_a_replica_count() {
    let cpu = &json!({"resource": {"name": "cpu", "target": {"averageUtilization": 50}}});
    let of = |name| json!({"containerResource": {"name": "cpu", "container": name, "target": {"averageUtilization": 50}}});
    let custom = &json!({"pods": {"target": {"averageValue": "50m"}}});
    for (metric, replicas, pods, expected) in [
        (cpu, 2, "100 140", Ok(5)),
        (cpu, 2, "55 55", Ok(2)),
        (cpu, 2, "56 56", Ok(3)),
        (cpu, 4, "36 36 36 36", Ok(4)),
        (cpu, 4, "34 34 34 34", Ok(3)),
        (cpu, 3, "90 ? ?", Ok(3)),
        (cpu, 3, "300 ? ?:pending", Ok(6)),
        (cpu, 9, "300 ?", Ok(9)),
        (cpu, 4, "0 0 0 ?", Ok(2)),
        (cpu, 2, "20 ?", Ok(2)),
        (cpu, 2, "20 ?:pending", Ok(1)),
        (cpu, 1, "100 900:failed 900:deleted", Ok(2)),
        (cpu, 3, "60 900:just-ready 900:never-ready", Ok(3)),
        (cpu, 2, "60 140:overloaded", Ok(4)),
        (cpu, 1, "400:pod-level", Ok(4)),
        (cpu, 1, "9223372036854775807 9223372036854775807", Ok(i32::MAX)),
        (cpu, 1, "50:no-request", Err("missing request for cpu in container app of Pod 0")),
        (cpu, 1, "50:just-ready", Err("did not receive metrics for targeted pods (pods might be unready)")),
        (&of("proxy"), 1, "50:pod-level", Ok(5)),
        (&of("init"), 1, "50", Err("container init not found in Pod 0")),
        (custom, 2, "100:just-ready 100:no-request", Ok(4)),
        (custom, 4, "0 0 0 ?", Ok(1)),
    ] {
        let (workload, measured) = workload(replicas, pods);
        let proposed = propose(&workload, metric, &measured).map_err(|error| error.to_string());
        assert_eq!(proposed, expected.map_err(str::to_owned), "{metric} {pods}");
    }
}

#[test]
fn the_metric_of_an_object_gives_a_replica_count() {
    for (target, replicas, pods, total, expected) in [
        ("Value", 3, "? ? ?:pending", 30, 6),
        ("Value", 2, "? ?", 11, 2),
        ("Value", 0, "", 10, 1),
        ("Value", 1, "?:pending", 1, 1),
        ("Value", 1, "?", -50, 0),
        ("AverageValue", 2, "? ?", 21, 2),
        ("AverageValue", 0, "", 21, 3),
        ("AverageValue", 0, "", 0, 0),
    ] {
        let metric = json!({"object": {"target": {"type": target, "value": "10m", "averageValue": "10m"}}});
        let proposed = propose(&workload(replicas, pods).0, &metric, &Measured::Total(total));
        assert_eq!(proposed.unwrap(), expected, "{target} {replicas} {total}");
    }
}

/// Each pass has its second, the proposals of the metrics (`?` fails), the replicas after it, and the reason of one condition.
fn assert_passes(spec: Value, mut replicas: i32, passes: &[(i64, &str, i32, &str)]) {
    let mut scaler = scaler(spec);
    let mut history = History::default();
    let metric: MetricSpec = from_value(json!({"external": {}})).unwrap();
    for &(second, proposals, expected, reason) in passes {
        let mut plan = Plan::new(&scaler, at(second));
        let proposal = |word: &str| {
            word.parse().map(|replicas| Proposal { replicas, current: Default::default() }).or(Err(MetricError::TimedOut))
        };
        if plan.begin(replicas) {
            plan.follow_metrics(
                proposals.split(' ').map(|word| (Metric::of(&metric).unwrap(), proposal(word))).collect(),
                &mut history,
            );
        }
        if let Some(rescale) = plan.rescale.take() {
            history.record_change(rescale.replicas - replicas, at(second));
            plan.rescaled(rescale.replicas);
            replicas = rescale.replicas;
        }
        let reasons: Vec<_> = plan.status.conditions.iter().flatten().filter_map(|found| found.reason.as_deref()).collect();
        assert!(replicas == expected && reasons.contains(&reason), "second {second} of {passes:?}: {replicas} {reasons:?}");
        scaler.status = Some(plan.status);
    }
}

#[test]
fn without_a_behavior_it_doubles_and_waits_five_minutes_to_shrink() {
    let passes = [
        (0, "1", 8, "ScaleDownStabilized"),
        (10, "3 99", 16, "ScaleUpLimit"),
        (20, "? 99", 30, "TooManyReplicas"),
        (319, "1", 30, "ScaleDownStabilized"),
        (320, "? 1", 30, "FailedGetExternalMetric"),
        (330, "1", 2, "TooFewReplicas"),
        (340, "2", 2, "ReadyForNewScale"),
    ];
    assert_passes(Value::Null, 8, &passes);
    assert_passes(Value::Null, 99, &[(0, "?", 30, "SucceededRescale")]);
    assert_passes(Value::Null, 1, &[(0, "?", 2, "SucceededRescale")]);
    assert_passes(json!({"minReplicas": 0}), 0, &[(0, "5", 0, "ScalingDisabled")]);
}

#[test]
fn a_behavior_limits_both_directions() {
    let spec = |select: &str, window: i32| {
        let policies =
            json!([{"type": "Pods", "value": 2, "periodSeconds": 60}, {"type": "Percent", "value": 50, "periodSeconds": 60}]);
        let rules = json!({"selectPolicy": select, "stabilizationWindowSeconds": window, "policies": policies});
        json!({"minReplicas": 0, "behavior": {"scaleUp": rules, "scaleDown": rules}})
    };
    let up = "ScaleUpLimit";
    let down = "ScaleDownLimit";
    let free = "DesiredWithinRange";
    assert_passes(spec("Max", 0), 9, &[(0, "12", 12, free), (10, "99", 14, up), (59, "99", 14, up), (70, "99", 21, up)]);
    assert_passes(spec("Max", 0), 9, &[(0, "0", 4, down), (10, "0", 4, down), (20, "99", 14, up)]);
    assert_passes(spec("Min", 0), 9, &[(0, "99", 11, up), (60, "0", 9, down)]);
    assert_passes(spec("Disabled", 0), 9, &[(0, "99", 9, up), (60, "0", 9, down)]);
    assert_passes(spec("Max", 30), 9, &[(0, "13", 9, "ScaleUpStabilized"), (20, "11", 9, free), (30, "13", 11, free)]);
    assert_passes(
        spec("Min", 0),
        1,
        &[(0, "0", 0, "ScaledToZero"), (99, "0", 0, "ScaledToZero"), (110, "? 5", 1, "NotScaledToZero")],
    );
}
