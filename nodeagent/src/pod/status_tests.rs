use serde_json::{Value, json};

use super::*;
use crate::pod::{
    allocation::Allocation,
    fixture::{at, observed, pod},
    tracked::{PodFailure, ProbeResults, TrackedPod, WaitReason, Waiting},
};

fn generated(spec: Value, state: &str, tracked: &TrackedPod, previous: Option<Value>) -> Value {
    let mut pod = pod(spec);
    pod.status = previous.map(|status| serde_json::from_value(status).unwrap());
    let observed = observed(state);
    let node =
        NodeFacts { node_ips: vec!["192.0.2.1".parse().unwrap()], runtime_name: "trireme".to_owned(), ..NodeFacts::default() };
    let view = PodView { pod: &pod, observed: &observed, tracked, now: at(1000) };
    serde_json::to_value(generate(view, &node, pod.status.as_ref())).unwrap()
}

/// Formats each condition as `Type=Status(Reason)`.
fn conditions(status: &Value) -> String {
    let word = |condition: &Value| {
        let reason = condition["reason"].as_str().map(|reason| format!("({reason})")).unwrap_or_default();
        format!("{}={}{reason}", condition["type"].as_str().unwrap(), condition["status"].as_str().unwrap())
    };
    status["conditions"].as_array().unwrap().iter().map(word).collect::<Vec<_>>().join(" ")
}

fn one_container() -> Value {
    json!({ "containers": [{ "name": "a" }] })
}

#[test]
fn a_new_pod_is_pending() {
    let status = generated(one_container(), "", &TrackedPod::default(), None);
    assert_eq!(status["phase"], "Pending");
    assert_eq!(status["containerStatuses"][0]["state"], json!({ "waiting": { "reason": "ContainerCreating" } }));
    assert_eq!(
        conditions(&status),
        "PodReadyToStartContainers=False Initialized=True Ready=False(ContainersNotReady) \
         ContainersReady=False(ContainersNotReady) PodScheduled=True"
    );
    assert_eq!(status["conditions"][2]["message"], "containers with unready status: [a]");
}

#[test]
fn a_running_pod_is_ready() {
    let status = generated(one_container(), "sandbox 0 ready\n a 0 0 running", &TrackedPod::default(), None);
    assert_eq!(
        (&status["phase"], &status["podIP"], &status["hostIP"]),
        (&json!("Running"), &json!("10.0.0.7"), &json!("192.0.2.1"))
    );
    let container = &status["containerStatuses"][0];
    assert_eq!(container["containerID"], "trireme://a-0");
    assert_eq!((&container["ready"], &container["started"]), (&json!(true), &json!(true)));
    assert_eq!(
        conditions(&status),
        "PodReadyToStartContainers=True Initialized=True Ready=True ContainersReady=True PodScheduled=True"
    );
}

#[test]
fn a_crashing_container_shows_its_reason_and_last_exit() {
    let mut tracked = TrackedPod::default();
    tracked.container("a").waiting = Some(Waiting { reason: WaitReason::CrashLoopBackOff, message: "back-off 10s".to_owned() });
    tracked.termination_messages.insert("a-1".to_owned(), "it broke".to_owned());
    let status = generated(one_container(), "sandbox 0 ready\n a 0 0 exited 1\n a 1 0 exited 2", &tracked, None);
    assert_eq!(status["phase"], "Running");
    let container = &status["containerStatuses"][0];
    assert_eq!(container["state"], json!({ "waiting": { "reason": "CrashLoopBackOff", "message": "back-off 10s" } }));
    let ended = &container["lastState"]["terminated"];
    assert_eq!((&ended["exitCode"], &ended["reason"], &ended["message"]), (&json!(2), &json!("Error"), &json!("it broke")));
    assert_eq!(container["restartCount"], 1);
}

#[test]
fn a_restarted_container_shows_its_last_exit() {
    let status = generated(one_container(), "sandbox 0 ready\n a 0 0 exited 3\n a 1 0 running", &TrackedPod::default(), None);
    let container = &status["containerStatuses"][0];
    assert!(container["state"]["running"].is_object());
    assert_eq!(container["lastState"]["terminated"]["exitCode"], 3);
}

#[test]
fn an_init_container_that_runs_again_shows_that_only_if_the_api_allows_it() {
    for (policy, state) in [("Always", "running"), ("OnFailure", "terminated")] {
        let spec = json!({ "restartPolicy": policy, "initContainers": [{ "name": "i" }], "containers": [{ "name": "a" }] });
        let before = generated(spec.clone(), "sandbox 0 ready\n i 0 0 exited 0", &TrackedPod::default(), None);
        let after = generated(spec, "sandbox 1 ready\n i 1 1 running", &TrackedPod::default(), Some(before));
        assert!(after["initContainerStatuses"][0]["state"][state].is_object(), "{policy}: {after}");
    }
}

#[test]
fn the_phase_follows_the_containers_exit_codes() {
    let never = json!({ "restartPolicy": "Never", "containers": [{ "name": "a" }, { "name": "b" }] });
    for (state, phase) in [
        ("sandbox 0 ready\n a 0 0 exited 0\n b 0 0 running", "Running"),
        ("sandbox 0 ready\n a 0 0 exited 0\n b 0 0 exited 0", "Succeeded"),
        ("sandbox 0 ready\n a 0 0 exited 0\n b 0 0 exited 1", "Failed"),
        ("sandbox 0 ready\n a 0 0 running", "Pending"),
    ] {
        assert_eq!(generated(never.clone(), state, &TrackedPod::default(), None)["phase"], phase, "{state}");
    }
    let done = generated(never, "sandbox 0 dead\n a 0 0 exited 0\n b 0 0 exited 0", &TrackedPod::default(), None);
    assert!(conditions(&done).contains("Initialized=True(PodCompleted) Ready=False(PodCompleted)"), "{}", conditions(&done));
}

#[test]
fn a_pod_past_its_deadline_has_failed() {
    let failure = Some(PodFailure { reason: "DeadlineExceeded".into(), message: "too long".to_owned() });
    let tracked = TrackedPod { failure, termination: Some(Termination::Stopped), ..TrackedPod::default() };
    let status = generated(one_container(), "sandbox 0 dead\n a 0 0 exited 137", &tracked, None);
    assert_eq!((&status["phase"], &status["reason"]), (&json!("Failed"), &json!("DeadlineExceeded")));
    assert!(status["containerStatuses"][0]["state"]["terminated"].is_object());
}

#[test]
fn a_pod_is_pending_while_init_containers_run() {
    let spec = json!({ "initContainers": [{ "name": "i" }], "containers": [{ "name": "a" }] });
    let status = generated(spec.clone(), "sandbox 0 ready\n i 0 0 running", &TrackedPod::default(), None);
    assert_eq!(status["phase"], "Pending");
    assert_eq!(status["containerStatuses"][0]["state"]["waiting"]["reason"], "PodInitializing");
    assert!(conditions(&status).contains("Initialized=False(ContainersNotInitialized)"), "{}", conditions(&status));
    let status = generated(spec, "sandbox 0 ready\n i 0 0 exited 0\n a 0 0 running", &TrackedPod::default(), None);
    assert_eq!(status["phase"], "Running");
    assert_eq!(status["initContainerStatuses"][0]["ready"], true);
    assert_eq!(status["initContainerStatuses"][0]["state"]["terminated"]["reason"], "Completed");
}

#[test]
fn containers_after_a_failed_init_container_stay_waiting() {
    let spec = json!({ "restartPolicy": "Never", "containers": [{ "name": "a" }],
        "initContainers": [{ "name": "i" }, { "name": "j" }, { "name": "k" }] });
    let ended = TrackedPod { termination: Some(Termination::Stopped), ..TrackedPod::default() };
    let status = generated(spec, "sandbox 0 dead\n i 0 0 exited 0\n j 0 0 exited 1", &ended, None);
    assert_eq!(status["phase"], "Failed");
    let waiting = json!({ "waiting": { "reason": "PodInitializing" } });
    assert_eq!((&status["containerStatuses"][0]["state"], &status["initContainerStatuses"][2]["state"]), (&waiting, &waiting));
    assert_eq!(status["conditions"][1]["message"], "containers with incomplete status: [j k]");
}

#[test]
fn containers_stay_waiting_if_their_pod_is_stopped_during_an_init_container() {
    let spec = json!({ "initContainers": [{ "name": "i" }], "containers": [{ "name": "a" }] });
    let ended = TrackedPod { termination: Some(Termination::Stopped), ..TrackedPod::default() };
    let status = generated(spec, "sandbox 0 dead\n i 0 0 exited 0", &ended, None);
    assert_eq!(status["phase"], "Failed");
    assert_eq!(status["containerStatuses"][0]["state"], json!({ "waiting": { "reason": "PodInitializing" } }));
}

#[test]
fn a_restarted_init_container_is_incomplete() {
    let spec = json!({ "containers": [{ "name": "a" }],
        "initContainers": [{ "name": "s", "restartPolicy": "Always" }, { "name": "i" }] });
    let state = "sandbox 0 ready\n s 0 0 running\n i 0 0 exited 1\n i 1 0 running";
    let status = generated(spec, state, &TrackedPod::default(), None);
    assert_eq!(status["conditions"][1]["message"], "containers with incomplete status: [i]");
}

#[test]
fn a_container_that_was_lost_before_the_end_counts_as_failed() {
    let ended = TrackedPod { termination: Some(Termination::Stopped), ..TrackedPod::default() };
    let status = generated(one_container(), "", &ended, None);
    assert_eq!(status["containerStatuses"][0]["state"]["terminated"]["exitCode"], 137);
    let with_init = json!({ "initContainers": [{ "name": "i" }], "containers": [{ "name": "a" }, { "name": "b" }] });
    let status = generated(with_init, "sandbox 0 dead\n i 0 0 exited 0\n b 0 0 exited 0", &ended, None);
    assert_eq!(status["containerStatuses"][0]["state"]["terminated"]["exitCode"], 137);
}

#[test]
fn readiness_follows_the_probes() {
    let spec = json!({ "containers": [{ "name": "a", "readinessProbe": {}, "startupProbe": {} }] });
    let state = "sandbox 0 ready\n a 0 0 running";
    for (started, ready, expected) in [
        (None, None, (false, false)),
        (Some(true), None, (true, false)),
        (Some(true), Some(false), (true, false)),
        (Some(true), Some(true), (true, true)),
        (None, Some(true), (false, false)),
    ] {
        let mut tracked = TrackedPod::default();
        tracked.probe_results.insert("a-0".to_owned(), ProbeResults { started, ready, failure: None });
        let container = &generated(spec.clone(), state, &tracked, None)["containerStatuses"][0];
        assert_eq!((&container["started"], &container["ready"]), (&json!(expected.0), &json!(expected.1)));
    }
}

#[test]
fn a_pod_is_not_ready_while_a_readiness_gate_is_unmet() {
    let spec = json!({ "containers": [{ "name": "a" }], "readinessGates": [{ "conditionType": "example.com/gate" }] });
    let state = "sandbox 0 ready\n a 0 0 running";
    let ready = |gate: Option<&str>| {
        let conditions: Vec<Value> = gate.iter().map(|status| json!({ "type": "example.com/gate", "status": status })).collect();
        let status = generated(spec.clone(), state, &TrackedPod::default(), Some(json!({ "conditions": conditions })));
        (status["conditions"][2]["status"] == "True", status["conditions"][2]["message"].as_str().unwrap_or_default().to_owned())
    };
    assert_eq!(ready(Some("True")), (true, String::new()));
    let closed = "the status of pod readiness gate \"example.com/gate\" is not \"True\", but False".to_owned();
    assert_eq!(ready(Some("False")), (false, closed));
    let absent = "corresponding condition of pod readiness gate \"example.com/gate\" does not exist.".to_owned();
    assert_eq!(ready(None), (false, absent));
}

#[test]
fn unchanged_conditions_keep_their_transition_time() {
    let state = "sandbox 0 ready\n a 0 0 running";
    let old = json!({ "conditions": [{ "type": "Ready", "status": "True", "lastTransitionTime": "2020-01-01T00:00:00Z" },
        { "type": "ContainersReady", "status": "False", "lastTransitionTime": "2020-01-01T00:00:00Z" }] });
    let status = generated(one_container(), state, &TrackedPod::default(), Some(old));
    assert_eq!(status["conditions"][2]["lastTransitionTime"], "2020-01-01T00:00:00Z");
    assert_eq!(status["conditions"][3]["lastTransitionTime"], "1970-01-01T00:16:40Z");
}

#[test]
fn a_lost_container_has_status_unknown() {
    let old = json!({ "containerStatuses": [{ "name": "a", "image": "", "imageID": "", "ready": true, "restartCount": 2,
        "containerID": "trireme://x", "state": { "running": {} } }] });
    let status = generated(one_container(), "sandbox 0 ready", &TrackedPod::default(), Some(old));
    let container = &status["containerStatuses"][0];
    assert_eq!(container["lastState"]["terminated"]["reason"], "ContainerStatusUnknown");
    assert_eq!((&container["restartCount"], &container["state"]["waiting"]["reason"]), (&json!(3), &json!("ContainerCreating")));
}

#[test]
fn a_pod_is_not_finished_while_a_container_runs() {
    let sidecar = json!({ "restartPolicy": "Never", "initContainers": [{ "name": "s", "restartPolicy": "Always" }],
        "containers": [{ "name": "a" }] });
    let running = Some(json!({ "phase": "Running" }));
    let state = "sandbox 0 ready\n s 0 0 running\n a 0 0 exited 0";
    assert_eq!(generated(sidecar.clone(), state, &TrackedPod::default(), running.clone())["phase"], "Running");
    let state = "sandbox 0 ready\n s 0 0 exited 143\n a 0 0 exited 0";
    assert_eq!(generated(sidecar, state, &TrackedPod::default(), running.clone())["phase"], "Succeeded");

    let failure = PodFailure { reason: "DeadlineExceeded".into(), message: "too long".to_owned() };
    let tracked = TrackedPod { failure: Some(failure), termination: Some(Termination::Stopping), ..TrackedPod::default() };
    assert_eq!(generated(one_container(), "sandbox 0 ready\n a 0 0 running", &tracked, running.clone())["phase"], "Running");
    assert_eq!(generated(one_container(), "sandbox 0 ready\n a 0 0 exited 143", &tracked, running)["phase"], "Failed");
    // A final phase in the API is not changed.
    let failed = Some(json!({ "phase": "Failed" }));
    assert_eq!(generated(one_container(), "sandbox 0 ready\n a 0 0 running", &TrackedPod::default(), failed)["phase"], "Failed");
}

#[test]
fn ephemeral_containers_do_not_change_the_pods_readiness() {
    let spec = json!({ "containers": [{ "name": "a" }], "ephemeralContainers": [{ "name": "d" }] });
    for (state, expected) in [("running", "running"), ("exited 1", "terminated")] {
        let state = format!("sandbox 0 ready\n a 0 0 running\n d 0 0 {state}");
        let status = generated(spec.clone(), &state, &TrackedPod::default(), None);
        assert_eq!(status["phase"], "Running");
        assert!(conditions(&status).contains(" Ready=True "), "{status}");
        let containers = status["ephemeralContainerStatuses"].as_array().unwrap();
        assert_eq!((containers.len(), &containers[0]["name"]), (1, &json!("d")));
        assert!(containers[0]["state"][expected].is_object(), "{status}");
    }
}

#[test]
fn a_running_container_reports_the_resources_that_it_was_started_with() {
    let spec = |cpu: &str| json!({ "containers": [{ "name": "a", "resources": { "requests": { "cpu": cpu } } }] });
    let state = "sandbox 0 ready\n a 0 0 running";
    let before = generated(spec("8"), state, &TrackedPod::default(), None);
    let mut resized = pod(spec("10m"));
    resized.status = serde_json::from_value(before.clone()).unwrap();
    let allocated = Allocation::restore(&resized, None).apply(&resized.into());
    let after = generated(json!(allocated.spec), state, &TrackedPod::default(), Some(before));
    assert_eq!(after["containerStatuses"][0]["allocatedResources"]["cpu"], "8");
    assert_eq!(after["allocatedResources"], json!({ "cpu": "8" }));
}
