use std::fmt::Write;

use serde_json::{Value, json};

use super::*;
use crate::pod::{
    fixture::{at, observed, pod},
    tracked::{ProbeFailure, ProbeResults},
};

/// Formats a decision as text.
fn words(decision: &Decision) -> String {
    let Decision::Continue { steps, wake_at } = decision else {
        let Decision::Terminate { failure } = decision else { unreachable!() };
        return failure.as_ref().map_or_else(|| "terminate".to_owned(), |failure| format!("terminate {}", failure.reason));
    };
    let mut text: Vec<String> = steps
        .iter()
        .map(|step| match step {
            PodAction::StopSandbox { id } => format!("stop-sandbox {id}"),
            PodAction::RunSandbox { attempt } => format!("sandbox {attempt}"),
            PodAction::StartContainer { name, attempt, .. } => format!("start {name} {attempt}"),
            PodAction::BackOff { name, delay } => format!("back-off {name} {}s", delay.as_secs()),
            PodAction::KillContainer { id, .. } => format!("kill {id}"),
            PodAction::RemoveContainer { id } => format!("remove {id}"),
            PodAction::RestartAll => "restart-all".to_owned(),
            PodAction::RemoveSandbox { id } => format!("remove-sandbox {id}"),
        })
        .collect();
    text.extend(wake_at.map(|at| format!("wake {}", at.as_second())));
    text.join(", ")
}

fn decided(spec: Value, state: &str, tracked: &TrackedPod, now: i64) -> String {
    let pod = pod(spec);
    let observed = observed(state);
    words(&decide(PodView { pod: &pod, observed: &observed, tracked, now: at(now) }))
}

/// Checks pairs of state and expected decision, for one spec and a worker without state of its own.
fn check(spec: Value, cases: &[(&str, &str)]) {
    let mut wrong = String::new();
    for (state, expected) in cases {
        let found = decided(spec.clone(), state, &TrackedPod::default(), 100);
        if found != *expected {
            writeln!(wrong, "{state:?}: {found}, not {expected}").unwrap();
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn containers_are_started_restarted_and_moved_to_new_sandboxes() {
    check(
        json!({ "containers": [{ "name": "a" }, { "name": "b" }] }),
        &[
            ("", "sandbox 0"),
            ("sandbox 0 ready", "start a 0, start b 0"),
            ("sandbox 0 ready\n a 0 0 running", "start b 0"),
            ("sandbox 0 ready\n a 0 0 running\n b 0 0 running", ""),
            ("sandbox 0 ready\n a 0 0 running\n b 0 0 exited 0", "start b 1"),
            ("sandbox 0 ready\n a 0 0 running\n b 0 0 created", "remove b-0, start b 1"),
            // The sandbox died: it is stopped, and the pod starts again in a new one.
            ("sandbox 0 dead\n a 0 0 running\n b 0 0 exited 0", "stop-sandbox s0, sandbox 1"),
            ("sandbox 0 dead\n sandbox 1 ready\n a 0 0 exited 137\n b 0 0 exited 137", "start a 1, start b 1"),
            // After a reboot everything in the sandbox is dead. Its address and host ports must still be freed.
            ("sandbox 0 dead\n a 0 0 exited 255\n b 0 0 exited 255", "stop-sandbox s0, sandbox 1"),
            ("sandbox 0 dead", "stop-sandbox s0, sandbox 1"),
            // A dead sandbox is removed when its last container is removed.
            ("sandbox 0 dead\n sandbox 1 ready\n a 1 1 running\n b 1 1 running", "remove-sandbox s0"),
            ("sandbox 0 dead\n sandbox 1 ready\n a 0 0 exited 1\n a 1 1 running\n b 1 1 running", ""),
            // An agent that was killed during a start may have left two running instances.
            ("sandbox 0 ready\n a 0 0 running\n a 1 0 running\n b 0 0 running", "kill a-0"),
        ],
    );
}

#[test]
fn restarts_follow_the_restart_policy() {
    let containers = json!([{ "name": "a" }, { "name": "b" }]);
    check(
        json!({ "restartPolicy": "OnFailure", "containers": containers }),
        &[
            ("sandbox 0 ready\n a 0 0 exited 0\n b 0 0 running", ""),
            ("sandbox 0 ready\n a 0 0 exited 1\n b 0 0 running", "start a 1"),
            ("sandbox 0 ready\n a 0 0 exited 0\n b 0 0 exited 0", "terminate"),
            ("sandbox 0 dead\n sandbox 1 ready\n a 0 0 exited 0\n b 0 0 exited 137", "start b 1"),
        ],
    );
    check(
        json!({ "restartPolicy": "Never", "containers": containers }),
        &[
            ("sandbox 0 ready\n a 0 0 exited 1\n b 0 0 running", ""),
            ("sandbox 0 ready\n a 0 0 exited 1\n b 0 0 exited 0", "terminate"),
            ("sandbox 0 dead\n a 0 0 running", "stop-sandbox s0"),
            ("sandbox 0 dead\n a 0 0 exited 1", ""),
        ],
    );
}

#[test]
fn init_containers_run_in_order() {
    let spec = json!({ "initContainers": [{ "name": "i" }, { "name": "j" }], "containers": [{ "name": "a" }] });
    check(
        spec.clone(),
        &[
            ("sandbox 0 ready", "start i 0"),
            ("sandbox 0 ready\n i 0 0 running", ""),
            ("sandbox 0 ready\n i 0 0 exited 1", "start i 1"),
            ("sandbox 0 ready\n i 0 0 exited 0", "start j 0"),
            ("sandbox 0 ready\n i 0 0 exited 0\n j 0 0 exited 0", "start a 0"),
            ("sandbox 0 ready\n i 0 0 exited 0\n j 0 0 exited 0\n a 0 0 exited 1", "start a 1"),
            // They run again in a new sandbox.
            ("sandbox 0 dead\n sandbox 1 ready\n i 0 0 exited 0\n j 0 0 exited 0\n a 0 0 exited 137", "start i 1"),
        ],
    );
    let mut never = spec;
    never["restartPolicy"] = json!("Never");
    check(never, &[("sandbox 0 ready\n i 0 0 exited 1", "terminate"), ("sandbox 0 ready\n i 0 0 exited 0", "start j 0")]);
}

#[test]
fn sidecars_run_next_to_the_other_containers() {
    let spec = json!({
        "restartPolicy": "Never",
        "initContainers": [{ "name": "s", "restartPolicy": "Always" }, { "name": "i" }],
        "containers": [{ "name": "a" }],
    });
    check(
        spec,
        &[
            ("sandbox 0 ready", "start s 0"),
            ("sandbox 0 ready\n s 0 0 running", "start i 0"),
            ("sandbox 0 ready\n s 0 0 running\n i 0 0 exited 0", "start a 0"),
            ("sandbox 0 ready\n s 0 0 exited 0\n i 0 0 exited 0\n a 0 0 running", "start s 1"),
            ("sandbox 0 ready\n s 0 0 running\n i 0 0 exited 0\n a 0 0 exited 0", "terminate"),
        ],
    );
}

#[test]
fn the_next_container_waits_for_a_sidecars_startup_probe() {
    let spec = json!({
        "initContainers": [{ "name": "s", "restartPolicy": "Always", "startupProbe": { "exec": {} } }],
        "containers": [{ "name": "a" }],
    });
    let state = "sandbox 0 ready\n s 0 0 running";
    assert_eq!(decided(spec.clone(), state, &TrackedPod::default(), 1), "");
    let mut tracked = TrackedPod::default();
    tracked.probe_results.insert("s-0".to_owned(), ProbeResults { started: Some(true), ..ProbeResults::default() });
    assert_eq!(decided(spec, state, &tracked, 1), "start a 0");
}

#[test]
fn restarts_back_off() {
    let spec = json!({ "containers": [{ "name": "a" }] });
    let state = "sandbox 0 ready\n a 0 0 exited 1\n a 1 0 exited 1";
    let mut tracked = TrackedPod::default();
    tracked.container("a").restarts.advance(at(5), at(6));
    // The second instance ended at 15; the delay is 10 s.
    assert_eq!(decided(spec.clone(), state, &tracked, 16), "back-off a 10s, wake 25");
    assert_eq!(decided(spec, state, &tracked, 25), "start a 2");
}

#[test]
fn unhealthy_and_changed_containers_are_killed() {
    let spec = json!({ "containers": [{ "name": "a" }] });
    let state = "sandbox 0 ready\n a 0 0 running";
    let mut tracked = TrackedPod::default();
    let failure =
        ProbeFailure { message: "Container a failed liveness probe, will be restarted".to_owned(), grace_seconds: Some(3) };
    tracked.probe_results.insert("a-0".to_owned(), ProbeResults { failure: Some(failure), ..ProbeResults::default() });
    assert_eq!(decided(spec.clone(), state, &tracked, 1), "kill a-0");
    let mut tracked = TrackedPod::default();
    tracked.container("a").images.insert("a-0".to_owned(), "older".to_owned());
    assert_eq!(decided(spec.clone(), state, &tracked, 1), "kill a-0", "the image in the spec was changed");
    let pod = pod(spec);
    let mut observed = observed(state);
    observed.containers[0].image = "older".to_owned();
    let decision = decide(PodView { pod: &pod, observed: &observed, tracked: &TrackedPod::default(), now: at(1) });
    assert_eq!(words(&decision), "kill a-0", "the image was changed while no agent was running");
}

#[test]
fn a_pod_past_its_deadline_is_terminated() {
    let spec = json!({ "activeDeadlineSeconds": 50, "containers": [{ "name": "a" }] });
    let tracked = TrackedPod { start_time: Some(at(100)), ..TrackedPod::default() };
    let state = "sandbox 0 ready\n a 0 0 running";
    assert_eq!(decided(spec.clone(), state, &tracked, 149), "wake 150");
    assert_eq!(decided(spec, state, &tracked, 150), "terminate DeadlineExceeded");
}

#[test]
fn only_the_newest_two_instances_are_kept() {
    let spec = json!({ "containers": [{ "name": "a" }] });
    let state = "sandbox 0 ready\n a 0 0 exited 1\n a 1 0 exited 1\n a 2 0 exited 1\n a 3 0 running";
    assert_eq!(decided(spec, state, &TrackedPod::default(), 1), "remove a-1, remove a-0");
}

#[test]
fn the_restart_count_continues_when_the_runtime_has_lost_the_containers() {
    let mut pod = pod(json!({ "containers": [{ "name": "a" }] }));
    let status = json!({ "containerStatuses": [{ "name": "a", "image": "", "imageID": "", "ready": true, "restartCount": 4,
        "containerID": "trireme://x", "state": { "running": {} } }] });
    pod.status = Some(serde_json::from_value(status).unwrap());
    let observed = observed("sandbox 0 ready");
    let tracked = TrackedPod::default();
    assert_eq!(words(&decide(PodView { pod: &pod, observed: &observed, tracked: &tracked, now: at(1) })), "start a 5");
}

#[test]
fn a_finished_pod_stays_finished() {
    for (phase, expected) in [("Succeeded", TerminalPhase::Succeeded), ("Failed", TerminalPhase::Failed)] {
        let mut pod = pod(json!({ "containers": [{ "name": "a" }] }));
        pod.status = Some(serde_json::from_value(json!({ "phase": phase })).unwrap());
        let observed = observed("");
        let tracked = TrackedPod::default();
        let view = PodView { pod: &pod, observed: &observed, tracked: &tracked, now: at(1) };
        assert_eq!(terminal_phase(view), Some(expected));
        assert_eq!(words(&decide(view)), "terminate");
    }
}

#[test]
fn ephemeral_containers_start_at_any_time_but_only_once() {
    let debugged = |spec: Value| {
        let mut spec = spec;
        spec["containers"] = json!([{ "name": "a" }]);
        spec["ephemeralContainers"] = json!([{ "name": "d" }]);
        spec
    };
    check(
        debugged(json!({})),
        &[
            ("sandbox 0 ready\n a 0 0 running", "start d 0"),
            ("sandbox 0 ready\n a 0 0 running\n d 0 0 running", ""),
            ("sandbox 0 ready\n a 0 0 running\n d 0 0 created", "remove d-0, start d 1"),
            ("sandbox 0 ready\n a 0 0 running\n d 0 0 exited 1", ""),
            ("sandbox 0 dead\n sandbox 1 ready\n a 1 1 running\n d 0 0 exited 137", ""),
        ],
    );
    check(
        debugged(json!({ "initContainers": [{ "name": "i" }] })),
        &[("sandbox 0 ready\n i 0 0 running", "start d 0"), ("sandbox 0 ready\n i 0 0 running\n d 0 0 exited 0", "")],
    );
    check(debugged(json!({ "restartPolicy": "Never" })), &[("sandbox 0 ready\n a 0 0 exited 0\n d 0 0 running", "terminate")]);
}

fn with_rule(name: &str, policy: &str, action: &str, operator: &str, codes: &[i32]) -> Value {
    let rule = json!({ "action": action, "exitCodes": { "operator": operator, "values": codes } });
    json!({ "name": name, "restartPolicy": policy, "restartPolicyRules": [rule] })
}

#[test]
fn a_rule_restarts_a_container_whatever_the_policies_say() {
    let init = with_rule("i", "Never", "Restart", "NotIn", &[1]);
    check(
        json!({ "restartPolicy": "Never", "initContainers": [init], "containers": [with_rule("a", "Never", "Restart", "In", &[0, 42])] }),
        &[
            ("sandbox 0 ready\n i 0 0 exited 2", "start i 1"),
            ("sandbox 0 ready\n i 0 0 exited 1", "terminate"),
            ("sandbox 0 ready\n i 0 0 exited 0", "start a 0"),
            ("sandbox 0 ready\n i 0 0 exited 0\n a 0 0 exited 42", "start a 1"),
            ("sandbox 0 ready\n i 0 0 exited 0\n a 0 0 exited 0", "start a 1"),
            ("sandbox 0 ready\n i 0 0 exited 0\n a 0 0 exited 1", "terminate"),
            ("sandbox 0 dead\n i 0 0 exited 0\n a 0 0 exited 42", "stop-sandbox s0, sandbox 1"),
        ],
    );
}

#[test]
fn a_rule_restarts_all_containers() {
    let watcher = with_rule("s", "Always", "RestartAllContainers", "In", &[88]);
    check(
        json!({ "restartPolicy": "Never", "initContainers": [watcher], "containers": [{ "name": "a" }] }),
        &[
            ("sandbox 0 ready\n s 0 0 exited 88\n a 0 0 running", "restart-all"),
            // The restart has stopped `a`, and was interrupted.
            ("sandbox 0 ready\n s 0 0 exited 88\n a 0 0 exited 137", "restart-all"),
            ("sandbox 0 ready\n s 0 0 exited 1\n a 0 0 running", "start s 1"),
            ("sandbox 0 ready\n s 0 0 running\n a 0 0 exited 88", "terminate"),
        ],
    );
}

#[test]
fn a_new_image_restarts_a_container_that_never_restarts_otherwise() {
    let spec = json!({ "restartPolicy": "Never", "containers": [{ "name": "a", "image": "new" }] });
    let mut tracked = TrackedPod::default();
    tracked.allocation.restarting.insert("a-0".to_owned());
    assert_eq!(decided(spec, "sandbox 0 ready\n a 0 0 exited 143", &tracked, 100), "start a 1");
}
