//! Tests `trireme-jepsen simulate` as a user runs it.

use std::{
    fs,
    path::Path,
    process::{Command, Output},
};

use serde_json::Value;
use trireme_jepsen::{
    checkers,
    history::{self, Record, object_watches::Session},
    watch::coverage::Coverage,
};

fn simulate(directory: &Path, arguments: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_trireme-jepsen"));
    command.current_dir(directory).arg("simulate").args(arguments.split_whitespace()).output().unwrap()
}

fn printed(output: &Output) -> String {
    format!("{}{}", String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr))
}

fn outcome(arguments: &str, exit_code: i32) -> Value {
    let directory = tempfile::tempdir().unwrap();
    let output = simulate(directory.path(), &format!("{arguments} --json"));
    assert_eq!(output.status.code(), Some(exit_code), "{}", printed(&output));
    serde_json::from_slice(&output.stdout).unwrap()
}

/// The records of a run that breaks no promise.
fn records(arguments: &str) -> Vec<Record> {
    let directory = tempfile::tempdir().unwrap();
    let output = simulate(directory.path(), &format!("{arguments} --output run"));
    assert!(output.status.success(), "{}", printed(&output));
    history::read(&directory.path().join("run/history.jsonl")).unwrap().flat_map(Result::unwrap).collect()
}

#[test]
fn the_same_seed_gives_the_same_run() {
    for arguments in [
        "--seed 1 --workloads registers,locks,leases,watches --faults kill,one-way-loss,clock-drift,slow-disk",
        "--seed 2 --workloads sets,objects,object-watches,pods,zones --faults power-off,partition,pause",
    ] {
        let [first, second] = [(); 2].map(|()| outcome(&format!("{arguments} --masters 3 --time 8s"), 0));
        assert!(first["trace"].is_string() && first["steps"][0].is_object(), "{first}");
        assert_eq!(first["trace"], second["trace"], "{arguments}");
    }
}

#[test]
fn another_seed_gives_another_run() {
    let [first, second] =
        [1, 2].map(|seed| outcome(&format!("--seed {seed} --masters 3 --workloads sets --no-faults --time 10s"), 0));
    assert_ne!(first["trace"], second["trace"]);
}

#[test]
fn these_seeds_break_no_promise() {
    let directory = tempfile::tempdir().unwrap();
    let output = simulate(directory.path(), "--seed 5 --seeds 8 --jobs 1");
    assert!(output.status.success() && printed(&output).contains("0 of 8 seeds failed"), "{}", printed(&output));
    assert_eq!(fs::read_dir(directory.path()).unwrap().count(), 0, "seeds that pass leave no files");
}

#[test]
fn two_masters_and_a_tie_breaker_survive_the_loss_of_each_one() {
    let records = records("--seed 1 --tie-breaker --faults power-off,zone-power-off,cut-off --workloads sets,zones --time 60s");
    let faults = records.iter().filter_map(Record::as_fault).filter(|fault| fault.failure.is_none());
    let victims: Vec<&String> = faults.flat_map(|fault| &fault.victims).collect();
    for member in ["master-1", "master-2", "tie-breaker"] {
        assert!(victims.iter().any(|victim| *victim == member), "{member} is not among {victims:?}");
    }
}

#[test]
fn a_member_is_replaced_although_all_masters_are_killed_meanwhile() {
    let records = records("--seed 1 --masters 3 --faults kill,replace-member,add-member --workloads sets --time 20s");
    let faults: Vec<_> = records.iter().filter_map(Record::as_fault).collect();
    let kill = faults.iter().find(|one| one.fault.to_string() == "kill" && one.victims.len() == 3).unwrap();
    let replacement = faults.iter().find(|one| one.fault.to_string() == "replace-member").unwrap();
    assert!((replacement.began_us..replacement.ended_us).contains(&kill.began_us), "{faults:?}");
    assert_eq!(replacement.failure, None);
}

#[test]
fn leases_expire_once_the_leadership_has_stopped_moving() {
    outcome("--seed 157 --masters 3 --faults move-leader --workloads leases,sets --no-shrink", 0);
}

#[test]
fn watches_have_all_nine_properties_while_masters_die_and_history_is_compacted() {
    let records = records("--seed 1 --masters 3 --faults kill,compact --workloads watches --time 20s");
    let coverage = Coverage::measure(&checkers::watches::history(&records));
    assert_eq!(coverage.missing(), [""; 0], "too little happened: {coverage:?}");
}

#[test]
fn a_watch_that_resumes_at_another_master_gets_every_change_once_and_in_order() {
    let records = records("--seed 1 --masters 3 --faults kill --workloads object-watches,sets --time 20s");
    let has_resumed = |pair: &[Session]| pair[0].member != pair[1].member && pair.iter().all(|one| !one.events.is_empty());
    let watchers = records.iter().filter_map(|record| if let Record::ObjectWatcher(one) = record { Some(one) } else { None });
    assert!(watchers.flat_map(|watcher| watcher.sessions.windows(2)).any(has_resumed));
    assert!(records.iter().filter_map(Record::as_fault).any(|fault| fault.failure.is_none()));
}

#[test]
fn a_master_that_is_paused_cut_off_or_lagging_serves_no_stale_object() {
    let arguments =
        "--seed 2 --masters 3 --faults pause,partition,lagging-watch-cache --workloads objects --time 20s --no-shrink";
    outcome(arguments, 0);
    let planted = outcome(&format!("{arguments} --plant read/unconfirmed"), 1);
    assert!(planted["findings"].to_string().contains("after a client had seen revision"), "{planted}");
}

#[test]
fn a_failure_is_shrunk_and_its_command_repeats_it() {
    let directory = tempfile::tempdir().unwrap();
    let arguments =
        "--seed 2 --plant lease/wall-clock --faults clock-jump,compact --workloads leases,sets --masters 3 --time 15s --json";
    let output = simulate(directory.path(), arguments);
    assert_eq!(output.status.code(), Some(1), "{}", printed(&output));
    let failed: Value = serde_json::from_slice(&output.stdout).unwrap();
    let shrunk = &failed["shrunk"];
    assert!(failed["steps"].as_array().unwrap().len() > 3, "{failed}");
    assert_eq!(shrunk["steps"].as_array().unwrap().iter().map(|step| &step["fault"]).collect::<Vec<_>>(), ["clock-jump"]);

    let command = shrunk["command"].as_str().unwrap();
    let page = fs::read_to_string(shrunk["report"].as_str().unwrap()).unwrap();
    assert!(page.contains(command) && page.contains("before its lease could end"));
    let again = outcome(&format!("{} --no-shrink", command.strip_prefix("trireme-jepsen simulate ").unwrap()), 1);
    assert_eq!((&again["trace"], &again["findings"]), (&shrunk["trace"], &shrunk["findings"]));
}

#[test]
fn what_needs_real_files_is_refused() {
    for arguments in ["--faults flip-log", "--workloads volumes"] {
        let output = simulate(&std::env::temp_dir(), arguments);
        assert!(output.status.code() == Some(2) && printed(&output).contains("use `trireme-jepsen run`"), "{}", printed(&output));
    }
}

mod long {
    use super::*;

    /// Each bug, with the faults and the workloads that reveal it.
    const PLANTED: [(&str, &str, &str); 15] = [
        ("log/unsynced", "kill,power-off", "registers,sets"),
        ("apply/two-batches", "kill,power-off", "registers,sets"),
        ("fence/ignored", "pause,move-leader", "pods,sets"),
        ("read/unconfirmed", "partition,cut-off,pause", "registers"),
        ("read/own-state", "delay,partition", "registers"),
        ("forward/twice", "compact", "sets"),
        ("forward/lost-as-refused", "kill,packet-loss,partition", "sets"),
        ("unknown/retry-after", "kill,partition,pause", "objects,sets"),
        ("lease/wall-clock", "clock-jump", "leases,sets"),
        ("lock/unchecked", "pause,partition,cut-off", "locks,sets"),
        ("watch/first-event", "kill", "watches,sets"),
        ("watch/late-start", "kill", "object-watches,sets"),
        ("update/unchecked", "compact", "objects,sets"),
        ("delete/finalizers", "compact", "objects,sets"),
        ("binding/twice", "pause,move-leader", "pods,sets"),
    ];

    #[test]
    fn each_planted_bug_fails_a_seed_that_passes_without_it() {
        let untried = trireme_storage::planted_bug::NAMES.iter().filter(|name| PLANTED.iter().all(|(bug, ..)| bug != *name));
        assert_eq!(untried.collect::<Vec<_>>(), [&"fencing/unconfirmed"], "only that one needs a real provider");
        let directory = tempfile::tempdir().unwrap();
        for (bug, faults, workloads) in PLANTED {
            let arguments = |seed| format!("--seed {seed} --masters 3 --faults {faults} --workloads {workloads} --no-shrink");
            let fails =
                |seed: &u64| simulate(directory.path(), &format!("{} --plant {bug}", arguments(*seed))).status.code() == Some(1);
            let seed = (1..=20).find(fails).unwrap_or_else(|| panic!("no seed reveals {bug}"));
            outcome(&arguments(seed), 0);
        }
    }
}

mod scenario {
    use super::*;

    const ZONES: &str =
        "zones:\n  - {name: a, masters: 1, nodes: 2}\n  - {name: b, masters: 1, nodes: 2}\n  - {name: c, masters: 1, nodes: 2}\n";
    const DEMO: &str = include_str!("../../../docs/getting-started/demo.yaml");

    fn run(scenario: &str, manifest: &str) -> Output {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join("scenario.yaml"), format!("manifests: [app.yaml]\n{ZONES}{scenario}")).unwrap();
        fs::write(directory.path().join("app.yaml"), manifest).unwrap();
        simulate(directory.path(), "--scenario scenario.yaml --json")
    }

    fn timeline(scenario: &str, manifest: &str) -> Value {
        let output = run(scenario, manifest);
        assert!(output.status.success(), "{}", printed(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    }

    /// The seconds in which requests to `target` failed.
    fn failing(timeline: &Value, target: &str) -> Vec<u64> {
        let seconds = timeline["seconds"].as_array().unwrap().iter();
        let failing = seconds.filter(|second| second["failedRequests"][target].as_u64().unwrap() > 0);
        failing.map(|second| second["second"].as_u64().unwrap()).collect()
    }

    fn ready(timeline: &Value, second: usize, workload: &str) -> Option<u64> {
        timeline["seconds"][second]["replicas"][workload]["ready"].as_u64()
    }

    #[test]
    fn pods_leave_either_of_two_zones_and_stay_when_the_tie_breaker_is_lost() {
        const MANIFEST: &str = "
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  replicas: 4
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}}
    spec: {containers: [{name: web, image: web}]}";
        for (nodes, lost) in [(1, "a"), (1, "b"), (2, "a"), (2, "b"), (1, "c")] {
            let directory = tempfile::tempdir().unwrap();
            let zones = ["a", "b"].map(|name| format!("{{name: {name}, masters: 1, nodes: {nodes}}}")).join(", ");
            let scenario = format!(
                "{{duration: 20s, manifests: [app.yaml], zones: [{zones}, {{name: c, tieBreaker: true}}],
                  faults: [{{fault: power-off, zone: {lost}, at: 3s}}]}}"
            );
            fs::write(directory.path().join("scenario.yaml"), scenario).unwrap();
            fs::write(directory.path().join("app.yaml"), MANIFEST).unwrap();
            let output = simulate(directory.path(), "--scenario scenario.yaml --json");
            assert!(output.status.success(), "{}", printed(&output));
            let timeline: Value = serde_json::from_slice(&output.stdout).unwrap();
            let running = [0, 4, 19].map(|second| timeline["seconds"][second]["runningPods"].as_object().unwrap().len());
            assert_eq!(running, [4, if lost == "c" { 4 } else { 2 }, 4], "{nodes} nodes in each zone, and {lost} is lost");
        }
    }

    #[test]
    fn the_guide_shows_what_its_example_prints() {
        let root = Path::new(&std::env::var_os("CARGO_MANIFEST_DIR").unwrap()).join("..");
        let guide = fs::read_to_string(root.join("docs/operations/what-if.md")).unwrap();
        let example = fs::read_to_string(root.join("examples/scenarios/zone-outage.yaml")).unwrap();
        assert!(guide.contains(example.split_once('\n').unwrap().1));
        let output = simulate(&root, "--scenario examples/scenarios/zone-outage.yaml");
        let printed = printed(&output);
        assert!(output.status.success(), "{printed}");
        for line in printed.lines().take(2) {
            assert!(guide.contains(line), "{printed}");
        }
    }

    #[test]
    fn traffic_and_pods_leave_a_lost_zone_within_seconds_unless_failover_is_disabled() {
        let outage = "duration: 60s\nfaults: [{at: 5s, fault: power-off, zone: b}]\n";
        let with_failover = timeline(outage, DEMO);
        for target in ["service/demo", "loadbalancer/demo"] {
            let seconds = failing(&with_failover, target);
            assert!(seconds.first() == Some(&5) && seconds.last() <= Some(&8), "{target}: {seconds:?}");
        }
        assert_eq!(ready(&with_failover, 59, "deployment/demo"), Some(6));

        let without = timeline(&format!("{outage}disable: [zone-failover]"), DEMO);
        assert!(failing(&without, "service/demo").len() >= 30, "{without}");
        assert_eq!(ready(&without, 59, "deployment/demo"), Some(4));
    }

    #[test]
    fn pods_serve_while_the_masters_have_no_quorum() {
        let faults =
            "[{at: 2s, for: 10s, fault: kill, machines: [master-1]}, {at: 4s, for: 4s, fault: pause, machines: [master-2]}]";
        let timeline = timeline(&format!("duration: 15s\nfaults: {faults}"), DEMO);
        assert_eq!([1, 6, 14].map(|second| ready(&timeline, second, "deployment/demo")), [Some(6), None, Some(6)]);
        assert_eq!(failing(&timeline, "service/demo"), [0; 0]);
    }

    #[test]
    fn a_stateful_set_gets_its_volumes_and_pods_that_cannot_run_are_explained() {
        let manifest = "
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: db, namespace: shop}
spec:
  replicas: 2
  selector: {matchLabels: {app: db}}
  template:
    metadata: {labels: {app: db}}
    spec: {containers: [{name: db, image: postgres, volumeMounts: [{name: data, mountPath: /data}]}]}
  volumeClaimTemplates: [{metadata: {name: data}, spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: huge}
spec:
  selector: {matchLabels: {app: huge}}
  template:
    metadata: {labels: {app: huge}}
    spec: {containers: [{name: huge, image: huge, resources: {requests: {cpu: 64}}}]}
";
        let timeline = timeline("duration: 1s", manifest);
        assert_eq!(ready(&timeline, 0, "shop/statefulset/db"), Some(2));
        let warnings = timeline["warnings"].to_string();
        assert!(warnings.contains("deployment/huge has only 0/1") && warnings.contains("Insufficient cpu"), "{warnings}");
    }

    #[test]
    fn a_pod_that_must_not_run_as_root_starts() {
        let manifest = "
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: agent}
spec:
  selector: {matchLabels: {app: agent}}
  template:
    metadata: {labels: {app: agent}}
    spec: {securityContext: {runAsNonRoot: true}, containers: [{name: agent, image: agent}]}
";
        assert_eq!(ready(&timeline("duration: 1s", manifest), 0, "daemonset/agent"), Some(6));
    }

    #[test]
    fn a_replacement_is_ready_only_after_the_initial_delay_of_its_probe() {
        let manifest = "
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: slow}
spec:
  selector: {matchLabels: {app: slow}}
  template:
    metadata: {labels: {app: slow}}
    spec: {containers: [{name: slow, image: slow, readinessProbe: {httpGet: {port: 80}, initialDelaySeconds: 70}}]}
";
        let timeline = timeline("duration: 80s\nfaults: [{at: 1s, for: 1s, fault: power-off, machines: [node-1]}]", manifest);
        assert_eq!([0, 70, 79].map(|second| ready(&timeline, second, "daemonset/slow")), [Some(6), Some(5), Some(6)]);
    }

    #[test]
    fn nodes_have_the_taints_and_the_extended_resources_of_their_zone() {
        let deployment = |name: &str, spec: &str| {
            let template = format!("{{metadata: {{labels: {{app: {name}}}}}, spec: {{{spec}}}}}");
            let spec = format!("{{replicas: 3, selector: {{matchLabels: {{app: {name}}}}}, template: {template}}}");
            format!("{{apiVersion: apps/v1, kind: Deployment, metadata: {{name: {name}}}, spec: {spec}}}\n---\n")
        };
        let with_gpu = "containers: [{name: c, image: c, resources: {limits: {example.com/gpu: 1}}}]";
        let manifests = [
            deployment("tolerant", &format!("{with_gpu}, tolerations: [{{key: gpu, operator: Exists}}]")),
            deployment("intolerant", with_gpu),
            deployment("gated", "containers: [{name: c, image: c}], readinessGates: [{conditionType: example.com/registered}]"),
        ];
        let zone = "  - {name: c, nodes: 1, capacity: {example.com/gpu: 4}, taints: [{key: gpu, effect: NoSchedule}]}";
        let timeline = timeline(&format!("{zone}\nduration: 1s"), &manifests.concat());
        let names = ["deployment/tolerant", "deployment/intolerant", "deployment/gated"];
        assert_eq!(names.map(|name| ready(&timeline, 0, name)), [Some(3), Some(0), Some(0)]);
        let warnings = timeline["warnings"].to_string();
        assert!(warnings.contains("untolerated taint") && warnings.contains("ReadinessGatesNotReady"), "{warnings}");
    }

    #[test]
    fn a_mistake_is_refused_with_its_file_and_line() {
        let wrong_zone = run("duration: 1m\nfaults:\n  - {at: 1s, fault: kill, zone: d}", DEMO);
        let wrong_field = run("duration: 1m", &DEMO.replace("type: LoadBalancer", "typ: LoadBalancer"));
        for (output, expected) in [(wrong_zone, "scenario.yaml: line 8: faults[0].zone: "), (wrong_field, "app.yaml: line 25: ")]
        {
            let printed = printed(&output);
            assert!(output.status.code() == Some(2) && printed.contains(expected) && printed.lines().count() == 1, "{printed}");
        }
    }
}
