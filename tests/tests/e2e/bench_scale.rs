//! `trireme bench scale`, with a tiny cluster.

use std::{
    path::Path,
    process::{Command, Output},
};

use serde_json::Value;
use trireme_tests::cluster::{binary, free_ports, lock_network};

fn bench(folder: &Path, flags: &str) -> Output {
    Command::new(binary()).args(["bench", "scale"]).args(flags.split(' ')).current_dir(folder).output().unwrap()
}

#[test]
fn bench_scale_leaves_a_folder_with_data_alone() {
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir_all(folder.path().join("cluster/master-1")).unwrap();
    let refused = bench(folder.path(), "--nodes=3 --pods=2 --cluster-dir=cluster");
    assert!(
        !refused.status.success() && String::from_utf8_lossy(&refused.stderr).contains("is not an empty directory"),
        "{refused:?}"
    );
    assert!(folder.path().join("cluster/master-1").exists() && !folder.path().join("trireme-scale.json").exists());
}

mod long {
    use super::*;

    #[test]
    fn bench_scale_runs_every_phase_and_reports_it() {
        let (_lock, folder) = (lock_network(), tempfile::tempdir().unwrap());
        let sizes = "--nodes=12 --pods=60 --churn-rate=5 --churn-seconds=5 --node-grace-seconds=12 --node-events";
        let run = bench(folder.path(), &format!("{sizes} --cluster-dir=cluster --report=run --port-base={}", free_ports()));
        let report: Value = serde_json::from_slice(&std::fs::read(folder.path().join("run.json")).unwrap()).unwrap();
        assert!(report["error"].is_null(), "{run:?}");
        // A busy machine may miss the SLO. The exit code must say the same as the report.
        let page = std::fs::read_to_string(folder.path().join("run.html")).unwrap();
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
        assert!(!folder.path().join("cluster").exists());

        let compared = String::from_utf8(bench(folder.path(), "--compare run.json run.json").stdout).unwrap();
        assert!(compared.lines().any(|line| line.contains("fill: seconds") && line.trim_end().ends_with(" 1")), "{compared}");
    }
}
