//! The Job controller against the fake API server. Every status that it writes must pass the real validation.

use std::{cell::Cell, sync::LazyLock, time::Duration};

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use serde_json::{Value, json};
use tokio::time::sleep;
use trireme_controlloop::testing::{FakeApi, PausedClock, Stall};
use trireme_kinds::{
    builtin::default_registry,
    features::FeatureGates,
    registry::{Context, Part, Registry},
    validation::Findings,
};
use trireme_schema::json::Json;

use super::{NAME, pods::TRACKING_FINALIZER, start};
use crate::testing::{
    RunningController,
    convergence::{Action, Scenario, run_pods},
    with,
};

const SECOND: Duration = Duration::from_secs(1);

fn add_job(api: &FakeApi, spec: Value) {
    api.add_when_created("pods", json!({"spec": {"nodeName": "node"}}));
    let template = json!({"metadata": {"labels": {"job": "j"}}, "spec": {"containers": [{"name": "c"}]}});
    let spec = with(json!({"selector": {"matchLabels": {"job": "j"}}, "template": template}), spec);
    api.put(json!({"kind": "Job", "metadata": {"name": "j", "namespace": "n"}, "spec": spec}));
}

fn active_pods(api: &FakeApi) -> Vec<Value> {
    let has_ended = |pod: &Value| matches!(pod.at("status.phase").text(), "Succeeded" | "Failed");
    let is_active =
        |pod: &Value| pod.at("metadata.labels.job") == "j" && !pod.has("metadata.deletionTimestamp") && !has_ended(pod);
    api.list("pods").into_iter().filter(is_active).collect()
}

fn index(pod: &Value) -> &str {
    pod["metadata"]["annotations"]["batch.kubernetes.io/job-completion-index"].as_str().unwrap_or("_")
}

fn patch_pod(api: &FakeApi, pod: &Value, patch: Value) {
    api.edit("pods", pod.at("metadata.name").text(), |pod| *pod = with(pod.take(), patch));
}

fn exit(api: &FakeApi, pod: &Value, code: i64, now: Timestamp) {
    let container = json!({"name": "c", "state": {"terminated": {"exitCode": code, "finishedAt": Time(now)}}});
    let phase = if code == 0 { "Succeeded" } else { "Failed" };
    patch_pod(api, pod, json!({"status": {"phase": phase, "containerStatuses": [container]}}));
}

fn summary(api: &FakeApi) -> String {
    let status = &api.get("jobs", "j").unwrap()["status"];
    let pods = active_pods(api);
    assert_eq!(status["active"].int(), pods.len() as i64, "{status}");
    let mut indexes: Vec<_> = pods.iter().map(index).collect();
    indexes.sort_unstable();
    let mut words = vec![format!("[{}]", indexes.join(" "))];
    let fields = ["terminating", "succeeded", "failed", "completedIndexes", "failedIndexes", "uncountedTerminatedPods"];
    words.extend(fields.iter().filter(|name| !status[name].is_zero()).map(|name| format!("{name}={}", status[name])));
    let conditions: Vec<_> = status["conditions"].items().iter().filter(|condition| condition["status"] == "True").collect();
    words.extend(conditions.iter().map(|condition| condition["type"].to_string()));
    words.extend(conditions.last().map(|condition| format!("({})", condition["reason"])));
    words.join(" ").replace('"', "")
}

fn validate_statuses(api: &FakeApi) {
    static REGISTRY: LazyLock<Registry> = LazyLock::new(default_registry);
    let gates = &FeatureGates::default();
    let context = Context { part: Part::Status, api_version: "batch/v1", now: Timestamp::MIN, gates, user: "", groups: &[] };
    for write in api.history("/apis/batch/v1/namespaces/n/jobs/j").windows(2) {
        let findings = Findings::default();
        REGISTRY.get("batch", "v1", "jobs").unwrap().behaviour.validate(&findings.root(&write[1]), Some(&write[0]), &context);
        findings.into_result().unwrap();
    }
}

fn tracked_pods(api: &FakeApi) -> usize {
    api.list("pods").iter().filter(|pod| !pod.at("metadata.finalizers").is_zero()).count()
}

#[tokio::test(start_paused = true)]
async fn all_cases() {
    for case in trireme_text::yaml::from_str::<Vec<Value>>(include_str!("cases.yaml")).unwrap() {
        let clock = PausedClock::start();
        let api = &FakeApi::with_clock(clock.clone());
        add_job(api, case["spec"].clone());
        let running = RunningController::start(api, NAME, start);
        sleep(SECOND).await;
        for step in case["steps"].items() {
            let pod = |position: &Value| active_pods(api).remove(position.int().try_into().unwrap());
            for (action, argument) in step.entries() {
                match action.as_str() {
                    "exit" => exit(api, &pod(&argument[0]), argument[1].int(), clock.now()),
                    "pod" => patch_pod(api, &pod(&argument[0]), argument[1].clone()),
                    "evict" => api.delete("pods", pod(argument).at("metadata.name").text(), "Background"),
                    "spec" => api.edit("jobs", "j", |job| job["spec"] = with(job["spec"].take(), argument.clone())),
                    "wait" => sleep(Duration::from_secs(argument.as_u64().unwrap())).await,
                    "stop" => run_pods(api, clock.now()),
                    other => assert_eq!(other, "then"),
                }
            }
            sleep(SECOND).await;
            assert!(!step.has("then") || step["then"] == summary(api), "{}: {step}: {}", case["name"], summary(api));
        }
        validate_statuses(api);
        api.delete("jobs", "j", "Background");
        api.until("no finalizer is left", |api| tracked_pods(api) == 0).await;
        running.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_pod_keeps_its_finalizer_while_the_cache_lacks_its_job() {
    let api = &FakeApi::default();
    api.stall("jobs", Stall::Hold);
    let running = RunningController::start(api, NAME, start);
    sleep(SECOND).await;
    add_job(api, json!({"managedBy": "example.com/queue"}));
    let owner = json!({"apiVersion": "batch/v1", "kind": "Job", "name": "j", "uid": "uid-of-j", "controller": true});
    api.put(json!({"kind": "Pod",
        "metadata": {"name": "p", "namespace": "n", "ownerReferences": [owner], "finalizers": [TRACKING_FINALIZER]}}));
    sleep(SECOND).await;
    assert_eq!(tracked_pods(api), 1);
    running.stop().await;
}

#[tokio::test(start_paused = true)]
async fn no_pod_waits_for_its_replacement_in_a_terminating_namespace() {
    let clock = PausedClock::start();
    let api = &FakeApi::with_clock(clock.clone());
    api.put(json!({"kind": "Namespace", "metadata": {"name": "n"}, "spec": {"finalizers": ["kubernetes"]}}));
    add_job(api, json!({"completionMode": "Indexed", "completions": 1, "backoffLimitPerIndex": 1}));
    let running = RunningController::start(api, NAME, start);
    sleep(SECOND).await;
    exit(api, &active_pods(api)[0], 1, clock.now());
    sleep(SECOND).await;
    assert_eq!(tracked_pods(api), 1);
    api.delete("namespaces", "n", "Background");
    sleep(SECOND).await;
    assert_eq!(tracked_pods(api), 0);
    running.stop().await;
}

/// Runs a Job whose pods are deleted as soon as they have exited.
fn converges(spec: &Value, exit_code: impl Fn(&Value, usize) -> i64, expected: &str) {
    let exits = Cell::new(0);
    let toggle = |api: &FakeApi| api.edit("jobs", "j", |job| job.set("spec.suspend", !job.at("spec.suspend").flag()));
    let suspend_and_resume: [Action; 2] = [&toggle, &toggle];
    Scenario {
        controllers: &[start],
        setup: &|api| {
            exits.set(0);
            add_job(api, spec.clone());
        },
        // As in Kubernetes, a suspension deletes the pods that know how often their index has failed.
        events: if spec.has("backoffLimitPerIndex") { &[] } else { &suspend_and_resume },
        world: &|api, now| {
            // The Job has given up a pod without a finalizer.
            if let Some(pod) = active_pods(api).iter().find(|pod| !pod.at("metadata.finalizers").is_zero()) {
                exit(api, pod, exit_code(pod, exits.replace(exits.get() + 1)), now);
                api.delete("pods", pod.at("metadata.name").text(), "Background");
            }
            run_pods(api, now);
        },
        invariant: &|api| assert!(active_pods(api).len() <= 2),
        end: &|api| {
            validate_statuses(api);
            json!([summary(api).replace(" Suspended", ""), exits.get(), api.list("pods")])
        },
        duration: Duration::from_secs(150),
    }
    .ends_with(&json!([expected, 4, []]));
}

#[test]
fn each_pod_is_counted_once() {
    let expected = "[] succeeded=3 failed=1 SuccessCriteriaMet Complete (CompletionsReached)";
    converges(&json!({"completions": 3, "parallelism": 2}), |_, earlier_exits| (earlier_exits == 1).into(), expected);
}

#[test]
fn each_index_gets_its_attempts() {
    let spec = json!({"completionMode": "Indexed", "completions": 3, "parallelism": 2, "backoffLimitPerIndex": 1});
    let expected = "[] succeeded=2 failed=2 completedIndexes=0,2 failedIndexes=1 FailureTarget Failed (FailedIndexes)";
    converges(&spec, |pod, _| (index(pod) == "1").into(), expected);
}
