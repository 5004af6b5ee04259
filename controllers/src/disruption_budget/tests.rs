//! The disruption controller against the fake API server.

use std::time::Duration;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};
use tokio::time::sleep;
use trireme_controlloop::testing::{FakeApi, PausedClock};
use trireme_schema::json::Json;

use super::{NAME, start};
use crate::testing::{RunningController, convergence::Scenario, with};

const BUDGETS: &str = "poddisruptionbudgets";

fn object(kind: &str, name: &str, more: Value) -> Value {
    with(json!({"kind": kind, "metadata": {"name": name, "namespace": "n", "generation": 1}}), more)
}

/// Each owner is named after its kind.
fn owned_by(kind: &str) -> Value {
    let version = if kind == "Widget" { "example.com/v1beta1" } else { "apps/v1" };
    let name = kind.to_lowercase();
    let owner = json!({"apiVersion": version, "kind": kind, "name": name, "uid": format!("uid-of-{name}"), "controller": true});
    json!({"metadata": {"ownerReferences": (!kind.is_empty()).then_some([owner])}})
}

/// The budget `b` over the pods `p0` to `p4`. All but `p0` are ready.
fn set_up(api: &FakeApi, spec: Value, owner: &str) {
    api.put(json!({"kind": "CustomResourceDefinition", "metadata": {"name": "widgets.example.com"}}));
    for (kind, replicas, parent) in
        [("Deployment", 5, ""), ("ReplicaSet", 9, "Deployment"), ("StatefulSet", 7, ""), ("Widget", 6, "")]
    {
        api.put(with(object(kind, &kind.to_lowercase(), json!({"spec": {"replicas": replicas}})), owned_by(parent)));
    }
    for number in 0..5 {
        let status = json!({"conditions": [{"type": "Ready", "status": if number > 0 { "True" } else { "False" }}]});
        let pod = object("Pod", &format!("p{number}"), json!({"metadata": {"labels": {"app": "web"}}, "status": status}));
        api.put(with(pod, owned_by(owner)));
    }
    let spec = with(json!({"selector": {"matchLabels": {"app": "web"}}}), spec);
    api.put(object("PodDisruptionBudget", "b", json!({"spec": spec})));
}

fn summary(api: &FakeApi) -> String {
    let status = &api.get(BUDGETS, "b").unwrap()["status"];
    let [healthy, expected, desired, allowed] =
        ["currentHealthy", "expectedPods", "desiredHealthy", "disruptionsAllowed"].map(|field| status[field].int());
    format!("{healthy} of {expected}, needs {desired}, allows {allowed}: {}", status["conditions"][0]["reason"].text())
}

#[tokio::test(start_paused = true)]
async fn the_numbers_of_each_kind_of_budget() {
    let others = json!({"minAvailable": 0, "selector": {"matchLabels": {"app": "other"}}});
    let cases = [
        (json!({"minAvailable": 3}), "DaemonSet", "4 of 5, needs 3, allows 1: SufficientPods", ""),
        (json!({"minAvailable": "50%"}), "StatefulSet", "4 of 7, needs 4, allows 0: InsufficientPods", ""),
        (json!({"maxUnavailable": "30%"}), "ReplicaSet", "4 of 5, needs 3, allows 1: SufficientPods", ""),
        (json!({"maxUnavailable": 4}), "Widget", "4 of 6, needs 2, allows 2: SufficientPods", ""),
        (json!({"maxUnavailable": 1}), "", "4 of 0, needs 0, allows 0: InsufficientPods", "UnmanagedPods"),
        (json!({"maxUnavailable": 1}), "DaemonSet", "0 of 0, needs 0, allows 0: SyncFailed", "CalculateExpectedPodCountFailed"),
        (others, "", "0 of 0, needs 0, allows 0: InsufficientPods", "NoPods"),
    ];
    for (spec, owner, expected, event) in cases {
        let api = FakeApi::with_clock(PausedClock::start());
        set_up(&api, spec, owner);
        let running = RunningController::start(&api, NAME, start);
        sleep(Duration::from_secs(5)).await;
        assert_eq!(summary(&api), expected);
        assert_eq!(api.list("events").first().map_or("", |event| event["reason"].text()), event, "{expected}");
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn disruptions_that_never_happen_time_out_and_a_null_time_does_no_harm() {
    let api = FakeApi::with_clock(PausedClock::start());
    let now = "2026-01-01T00:00:00Z";
    set_up(&api, json!({"minAvailable": 3}), "");
    api.edit(BUDGETS, "b", |budget| budget["status"] = json!({"disruptedPods": {"p1": now, "p2": null}}));
    let target = json!({"type": "DisruptionTarget", "status": "True", "lastTransitionTime": now});
    api.edit("pods", "p1", |pod| pod.push("status.conditions", target));
    let running = RunningController::start(&api, NAME, start);
    for (allows, is_target) in [("allows 0", "True"), ("allows 1", "False")] {
        sleep(Duration::from_secs(100)).await;
        assert!(summary(&api).contains(allows), "{}", summary(&api));
        assert_eq!(api.get("pods", "p1").unwrap()["status"]["conditions"][1]["status"], is_target);
    }
    running.stop().await;
}

#[test]
fn a_drain_never_gets_more_than_the_budget() {
    let evict = |api: &FakeApi, now| {
        let allowed = api.get(BUDGETS, "b").unwrap().at("status.disruptionsAllowed").int();
        let Some(pod) = api.list("pods").pop().filter(|_| allowed > 0) else { return };
        api.delete("pods", pod.at("metadata.name").text(), "Background");
        api.edit(BUDGETS, "b", |budget| {
            budget.set("status.disruptionsAllowed", allowed - 1);
            budget.set_entry("status.disruptedPods", pod.at("metadata.name").text(), json!(Time(now)));
        });
    };
    Scenario {
        controllers: &[start],
        setup: &|api| set_up(api, json!({"maxUnavailable": 2}), "ReplicaSet"),
        events: &[&|api| api.edit("deployments", "deployment", |deployment| deployment.set("spec.replicas", 4)), &|api| {
            api.edit("pods", "p0", |pod| pod["status"]["conditions"][0].set("status", "True"))
        }],
        world: &evict,
        invariant: &|api| {
            assert!(api.list("pods").len() as i64 - api.get(BUDGETS, "b").unwrap().at("status.disruptionsAllowed").int() >= 2);
        },
        end: &|api| json!([summary(api), api.get(BUDGETS, "b").unwrap().at("status.disruptedPods")]),
        duration: Duration::from_secs(60),
    }
    .ends_with(&json!(["2 of 4, needs 2, allows 0: InsufficientPods", null]));
}
