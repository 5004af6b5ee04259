//! `trireme bench scale` and `trireme bench cost`, with a tiny cluster.

use std::{
    path::Path,
    process::{Command, Output},
};

use serde_json::Value;
use trireme_tests::cluster::{binary, free_ports, lock_network};

fn bench(dir: &Path, flags: &str) -> Output {
    Command::new(binary()).args(["bench", "scale"]).args(flags.split(' ')).current_dir(dir).output().unwrap()
}

#[test]
fn bench_scale_leaves_a_directory_with_data_alone() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(dir.path().join("cluster/master-1")).unwrap();
    let refused = bench(dir.path(), "--nodes=3 --pods=2 --cluster-dir=cluster");
    assert!(
        !refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("is not an empty directory"),
        "{refused:?}"
    );
    assert!(dir.path().join("cluster/master-1").exists() && !dir.path().join("trireme-scale.json").exists());
}

mod long {
    use super::*;

    #[test]
    fn bench_cost_counts_what_each_load_is_known_to_need() {
        let _lock = lock_network();
        let flags = format!("bench cost --seconds=10 --rate=20 --nodes=30 --pods=30 -o=json --port-base={}", free_ports());
        let run = Command::new(binary()).args(flags.split(' ')).output().unwrap();
        assert!(run.status.success(), "{run:?}");
        let lines: Vec<Value> = serde_json::from_slice(&run.stdout).unwrap();
        let figure = |load: &str, name: &str| lines.iter().find(|line| line["load"] == load).unwrap()[name].as_f64().unwrap();
        assert_eq!(["idle", "create", "get", "update"].map(|load| figure(load, "writes").round()), [0.0, 1.0, 0.0, 1.0]);
        // A pod is deleted in two steps, created, bound and started, and has five Events.
        assert!(figure("heartbeat", "writes") > 0.5 && figure("replace-pod", "writes") >= 10.0, "{lines:?}");
        // A write reaches two followers, which both respond.
        assert!(figure("create", "messages") > 4.0, "{lines:?}");
        for name in ["server_cpu_microseconds", "system_calls", "context_switches", "messages", "allocations"] {
            assert!(figure("replace-pod", name) > figure("get", name), "{name}: {lines:?}");
        }
    }

    #[test]
    fn bench_scale_runs_every_phase_and_reports_it() {
        let (_lock, dir) = (lock_network(), tempfile::tempdir().unwrap());
        let sizes = "--nodes=12 --pods=60 --churn-rate=5 --churn-seconds=5 --node-grace-seconds=12 --node-events";
        let run = bench(dir.path(), &format!("{sizes} --cluster-dir=cluster --report=run --port-base={}", free_ports()));
        let report: Value = serde_json::from_slice(&std::fs::read(dir.path().join("run.json")).unwrap()).unwrap();
        assert!(report["error"].is_null(), "{run:?}");
        // A busy machine may miss the SLO. The exit code must say the same as the report.
        let page = std::fs::read_to_string(dir.path().join("run.html")).unwrap();
        assert_eq!(page.contains("The SLO held"), run.status.success(), "{run:?}");
        let [_, fill, _, update, killed, zone, replaced] = &report["phases"].as_array().unwrap()[..] else { panic!("{report}") };
        assert_eq!(fill["latencies"]["created → running"]["count"], 60);
        assert_eq!(update["latencies"]["created → running"]["count"], 30);
        assert!(zone["lost_nodes"].as_u64() >= Some(4), "{zone}");
        assert!(replaced["latencies"]["created → running"]["count"].as_u64() >= Some(10), "{replaced}");
        // The masters make their first lists in their first seconds, which are over after the churn.
        assert!(
            update["full_lists"] == 0 && killed["full_lists"].as_u64() > Some(0),
            "only a new leader lists: {update} {killed}"
        );
        assert!(!dir.path().join("cluster").exists());

        let compared = String::from_utf8(bench(dir.path(), "--compare run.json run.json").stdout).unwrap();
        assert!(compared.lines().any(|line| line.contains("fill: seconds") && line.trim_end().ends_with(" 1")), "{compared}");
    }
}
