//! `trireme bench api` against masters, with tiny loads.

use std::{
    io::{BufRead, BufReader},
    process::{Command, Stdio},
    time::Duration,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use serde_json::Value;
use trireme_tests::{
    cluster::{self, Cluster, Pods},
    wait,
};

fn bench(cluster: &Cluster, flags: &str) -> Command {
    let mut command = Command::new(cluster::binary());
    command.args(["bench", "api", "--rounds=1", "-o=json", "--kubeconfig"]).arg(cluster.kubeconfig()).args(flags.split(' '));
    command.args(cluster.masters().map(|name| format!("--pids={}", cluster.pid(&name))));
    // The kubeconfig names the balancer, but each master should get its share of the clients.
    command.args((1..=3).map(|master| format!("--server=https://127.0.0.1:{}", cluster.port_base() + master)));
    command
}

fn runs_every_load(cluster: &Cluster) {
    let done = bench(
        cluster,
        "--seconds=1 --objects=20 --clients=2 --watchers=3 --pods=600 --lists=1 --listers=2 --roles=20 --nodes=3 --bound-pods=30 \
         --admission",
    )
    .output()
    .unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let lines: Vec<Value> = serde_json::from_slice(&done.stdout).expect("JSON");
    let figure = |load: &str, name: &str| {
        let line = lines.iter().find(|line| line["load"] == load);
        line.and_then(|line| line[name].as_f64()).unwrap_or_else(|| panic!("{load} has no {name}: {lines:?}"))
    };
    for load in
        ["create-2", "get-2", "update-2", "patch-2", "delete-2", "watch-3", "list-unset", "heartbeat", "roles-get", "bind-spread"]
    {
        for name in ["operations_per_second", "p50_milliseconds", "p99_milliseconds", "server_cpu_microseconds"] {
            assert!(figure(load, name) > 0.0, "{name} of {load}");
        }
    }
    for load in ["admission-unmatched", "admission-webhook", "admission-policies", "tenant-flooded", "tenant-heartbeat"] {
        assert!(figure(load, "p99_milliseconds") > 0.0, "{load}");
    }
    assert_eq!(figure("heartbeat", "failed_lists"), 0.0);
    assert!(figure("roles-get", "access_check_p50_microseconds") < 1000.0 * figure("roles-get", "p50_milliseconds"));
    assert!(figure("roles-get", "access_check_cpu_p99_microseconds") > 0.0);
    assert!(figure("roles-revoke", "operations_per_second") > 0.0 && figure("roles-revoke", "p50_milliseconds") < 1000.0);
    for load in ["memory-idle", "memory-600"] {
        assert!(figure(load, "resident_mebibytes") > figure(load, "largest_resident_mebibytes"), "three masters count");
    }
    // The sizes show that each list was complete, and had the form that was asked for.
    let whole = || 0.98..1.2;
    for (form, expected) in
        [("0", whole()), ("paged", whole()), ("streamed", whole()), ("gzip", 0.0..0.5), ("protobuf", 0.2..0.9)]
    {
        let share = figure(&format!("list-{form}"), "answer_kibibytes") / figure("list-unset", "answer_kibibytes");
        assert!(expected.contains(&share), "{form}: {share}");
    }
}

fn runs_the_verbs_in_protobuf(cluster: &Cluster) {
    let flags = "--as-client-go --only=create,update,patch,delete,bind-basic --seconds=1 --objects=9 --clients=4 --nodes=3 --bound-pods=9";
    let done = bench(cluster, flags).output().unwrap();
    assert!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let lines: Vec<Value> = serde_json::from_slice(&done.stdout).expect("JSON");
    let measured = lines.iter().filter(|line| line["operations_per_second"].as_f64() > Some(0.0));
    assert_eq!(
        measured.map(|line| &line["load"]).collect::<Vec<_>>(),
        ["create-4", "update-4", "patch-4", "delete-4", "bind-basic"]
    );
}

fn reports_finished_loads_after_an_interrupt(cluster: &Cluster) {
    let mut command = bench(cluster, "--only=create,get --clients=1 --objects=5 --seconds=60");
    command.arg("--peer-kubeconfig").arg(cluster.kubeconfig());
    let mut child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(child.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(progress.any(|line| line.starts_with("create-1 1/1: peer")));
    kill(Pid::from_raw(child.id().try_into().unwrap()), Signal::SIGINT).unwrap();
    assert_eq!(progress.last().unwrap(), "trireme: interrupted");
    let lines: Value = serde_json::from_slice(&child.wait_with_output().unwrap().stdout).expect("JSON");
    assert!(lines[1]["ratios"]["operations_per_second"].as_f64() > Some(0.0), "{lines}");
}

mod long {
    use super::*;

    #[tokio::test]
    async fn bench_api_prints_figures_and_cleans_up() {
        let cluster = Cluster::start(Pods::Hollow, 1);
        runs_every_load(&cluster);
        runs_the_verbs_in_protobuf(&cluster);
        assert!(!cluster.kubectl().ok(&["get", "nodes"]).contains("trireme-bench-"));
        reports_finished_loads_after_an_interrupt(&cluster);
        wait::until("the namespaces are deleted", Duration::from_secs(60), || async {
            let namespaces = cluster.kubectl().ok(&["get", "namespaces"]);
            if namespaces.contains("trireme-bench-") { Err(namespaces) } else { Ok(()) }
        })
        .await;
    }
}
