//! Local nodes have their share of the machine, and an agent stops its pods only when the machine shuts down.

use std::{fs, os::unix::fs::PermissionsExt};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};
use tokio::process::{Child, Command};
use trireme_localcluster::{command_line::process_arguments, spec::ClusterSpec};
use trireme_tests::cluster::{Cluster, Pods, binary};

/// Starts the agent of node-1 on a machine whose systemd reports this state.
fn start_agent(cluster: &Cluster, state: &str) -> Child {
    let systemctl = cluster.dir().join("systemctl");
    fs::write(&systemctl, format!("#!/bin/sh\necho {state}\n")).unwrap();
    fs::set_permissions(&systemctl, fs::Permissions::from_mode(0o755)).unwrap();
    let arguments =
        process_arguments(cluster.layout(), &ClusterSpec::load_existing(cluster.layout()).unwrap(), "node-1").unwrap();
    let flags = ["--shutdown-grace-period=20s", "--kube-reserved=memory=100Mi"];
    Command::new(binary()).args(arguments).args(flags).env("PATH", cluster.dir()).kill_on_drop(true).spawn().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pods_end_with_their_machine_and_not_with_their_agent() {
    let cluster = Cluster::start_with(Pods::Hollow, 2, &["--node-capacity", "memory=1Gi"]);
    let kubectl = cluster.kubectl();
    cluster.trireme(&["stop", "node-1"]);
    for (pod, state, signal, expected) in [
        ("restart", "running", Signal::SIGTERM, "Running/"),
        ("reboot", "stopping", Signal::SIGTERM, "Failed/Terminated"),
        ("power", "running", Signal::SIGPWR, "Failed/Terminated"),
    ] {
        let mut agent = start_agent(&cluster, state);
        kubectl.ok(&["run", pod, "--image=web", r#"--overrides={"spec":{"nodeName":"node-1"}}"#]);
        kubectl.ok(&["wait", "--for=condition=Ready", "pod", pod]);
        kill(Pid::from_raw(agent.id().unwrap().cast_signed()), signal).unwrap();
        assert!(agent.wait().await.unwrap().success());
        assert_eq!(kubectl.ok(&["get", "pod", pod, "-o=jsonpath={.status.phase}/{.status.reason}"]), expected);
    }
    let cores = std::thread::available_parallelism().unwrap().get();
    let half = if cores.is_multiple_of(2) { (cores / 2).to_string() } else { format!("{}m", cores * 500) };
    let sizes = "-o=jsonpath={.status.capacity.cpu} {.status.capacity.memory} {.status.allocatable.memory}";
    assert_eq!(kubectl.ok(&["get", "node", "node-1", sizes]), format!("{half} 1Gi 824Mi"));
}
