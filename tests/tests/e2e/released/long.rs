//! Tests with the binaries of the releases, which `cargo xtask released` builds.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Value, json};
use trireme_tests::{
    cache,
    cluster::{Cluster, Pods, binary},
    config_maps::{Writers, assert_no_write_lost},
    image, pods,
};

use crate::released::interface;

const RELEASES: [&str; 3] = ["0.1.0", "0.2.0", "0.3.0"];
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];
const TIMEOUT: Duration = Duration::from_secs(120);

fn released(version: &str) -> PathBuf {
    let path = cache::dir().join("released").join(version).join("trireme");
    assert!(path.is_file(), "{} is missing; run `cargo xtask released`", path.display());
    path
}

/// Replaces the file as a package manager does: running processes keep the old one.
fn install(binary: &Path, place: &Path) {
    let partial = place.with_extension("new");
    fs::copy(binary, &partial).unwrap();
    fs::rename(partial, place).unwrap();
}

async fn start_with_pods(version: &str, place: &Path) -> Cluster {
    install(&released(version), place);
    let cluster = Cluster::start_binary(place.to_owned(), Pods::Real, NODES.len(), &[]);
    image::load(&cluster);
    cluster.kubectl().ok_with_input(&["create", "-f", "-"], &pods::web(3, "first").to_string());
    pods::wait_until_ready(&cluster.client("trireme").await, 3, &NODES, TIMEOUT).await;
    cluster
}

/// With `TRIREME_RECORD`, this writes the list instead.
#[test]
#[ignore = "needs the binaries of the releases"]
fn the_list_has_what_the_releases_offer() {
    let mut facts = BTreeSet::new();
    for version in RELEASES {
        let makefile = fs::read_to_string(released(version).with_file_name("Makefile")).unwrap();
        facts.extend(interface::of(&released(version), &makefile));
    }
    let path = "tests/e2e/released/interface.txt";
    if std::env::var_os("TRIREME_RECORD").is_some() {
        fs::write(path, facts.iter().map(|fact| format!("{fact}\n")).collect::<String>()).unwrap();
    }
    assert_eq!(fs::read_to_string(path).unwrap().lines().map(str::to_owned).collect::<BTreeSet<_>>(), facts);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and the binaries of the releases"]
async fn a_cluster_is_upgraded_one_process_at_a_time_under_load() {
    // The masters of the first release cannot run beside later ones.
    for version in &RELEASES[1..] {
        upgrade_under_load(version).await;
    }
}

async fn upgrade_under_load(version: &str) {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("trireme");
    let cluster = start_with_pods(version, &place).await;
    let client = cluster.client("trireme").await;
    let containers = pods::containers_by_pod(&pods::list(&client).await.unwrap());
    let mut clients = Vec::new();
    for master in cluster.masters() {
        clients.push(cluster.client(&master).await);
    }
    let writers = Writers::start("upgrade", clients);

    install(&binary(), &place);
    for name in NODES.map(str::to_owned).into_iter().chain(cluster.masters()) {
        writers.wait_for_writes(100, TIMEOUT).await;
        cluster.trireme(&["stop", &name]);
        writers.wait_for_writes(20, TIMEOUT).await;
        cluster.up();
        assert_eq!(fs::read_link(format!("/proc/{}/exe", cluster.pid(&name))).unwrap(), place, "{name} runs the old file");
    }
    writers.wait_for_writes(100, TIMEOUT).await;

    let results = writers.stop().await;
    for master in cluster.masters() {
        assert_no_write_lost(cluster.client(&master).await, &master, &results.acknowledged).await;
    }
    let after = pods::wait_until_ready(&client, 3, &NODES, TIMEOUT).await;
    assert_eq!(pods::containers_by_pod(&after), containers);
    let kubectl = cluster.kubectl();
    for pod in containers.keys() {
        assert_eq!(kubectl.ok(&["logs", pod]).trim(), "started first");
        assert_eq!(kubectl.ok(&["exec", pod, "--", "wget", "-qO-", "http://127.0.0.1:8080"]).trim(), pod);
    }
    // The new agents also stop the old containers, and start new ones.
    kubectl.ok_with_input(&["replace", "-f", "-"], &pods::web(3, "second").to_string());
    kubectl.ok(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    cluster.trireme(&["store", "hash"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and the binaries of the releases"]
async fn a_local_cluster_of_each_release_opens_with_its_objects_and_images() {
    for version in RELEASES {
        let dir = tempfile::tempdir().unwrap();
        let place = dir.path().join("trireme");
        let cluster = start_with_pods(version, &place).await;
        let kubectl = cluster.kubectl();
        kubectl.ok(&["create", "secret", "generic", "kept", "--from-literal=key=value"]);
        let identities = "jsonpath={.items[*].metadata.uid}";
        let stored = || [kubectl.ok(&["get", "secret/kept", "-o", "json"]), kubectl.ok(&["get", "pods,nodes", "-o", identities])];
        let before = stored();
        cluster.trireme(&["down"]);

        install(&binary(), &place);
        cluster.up();
        assert_eq!(stored(), before, "{version}");
        kubectl.ok_with_input(&["replace", "-f", "-"], &pods::web(3, "second").to_string());
        kubectl.ok(&["rollout", "status", "deployment/web", "--timeout=120s"]);
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs root and the binaries of the releases"]
async fn running_pods_keep_their_volumes_and_leave_nothing_behind() {
    for version in RELEASES {
        upgrade_with_volumes(version).await;
    }
}

/// The container `writer` notes each of its starts in the volume, and exits when it finds the file `stop`. The log of `reader`
/// shows the notes, because the shims of the first release cannot run commands.
fn pod_with_volume(name: &str, mut volume: Value) -> String {
    volume["name"] = json!("data");
    let mounts = json!([{ "name": "data", "mountPath": "/data" }, { "name": "data", "mountPath": "/part", "subPath": "part" }]);
    let container =
        |name, script| json!({ "name": name, "image": image::BUSYBOX, "command": ["sh", "-c", script], "volumeMounts": mounts });
    let writer =
        "hostname >> /part/notes; until rm /data/stop; do sleep 0.2; done 2> /dev/null; echo stopped > /dev/termination-log";
    let containers = [container("reader", "touch /part/notes; exec tail -f /data/part/notes"), container("writer", writer)];
    let spec = json!({ "terminationGracePeriodSeconds": 1, "volumes": [volume], "containers": containers });
    json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name }, "spec": spec }).to_string()
}

async fn upgrade_with_volumes(version: &str) {
    let dir = tempfile::tempdir().unwrap();
    let place = dir.path().join("trireme");
    install(&released(version), &place);
    let cluster = Cluster::start_binary(place.clone(), Pods::Real, 1, &[]);
    image::load(&cluster);
    let kubectl = cluster.kubectl();
    let create = |object: &str| drop(kubectl.ok_with_input(&["create", "-f", "-"], object));
    let until_notes = async |expected: &str| kubectl.until("logs old -c reader", |notes| notes == expected).await;
    let has_claims = version != RELEASES[0];
    let volume =
        if has_claims { json!({ "persistentVolumeClaim": { "claimName": "notes" } }) } else { json!({ "emptyDir": {} }) };
    if has_claims {
        let spec = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "20Mi" } } });
        let claim = json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "notes" }, "spec": spec });
        create(&claim.to_string());
    }
    create(&pod_with_volume("old", volume.clone()));
    until_notes("old\n").await;
    let pod_dirs = cluster.layout().process(NODES[0]).join("pods/pods");
    let volumes = pod_dirs.join(kubectl.line("get pod old -o jsonpath={.metadata.uid}")).join("volumes");

    install(&binary(), &place);
    for name in cluster.masters().iter().map(String::as_str).chain([NODES[0]]) {
        cluster.trireme(&["stop", name]);
    }
    cluster.up();
    let kind = if has_claims { "local-volume" } else { "empty-dir" };
    fs::write(volumes.join(format!("kubernetes.io~{kind}/data/stop")), "").unwrap();
    until_notes("old\nold\n").await;
    kubectl.until_shows("pod old", "{..restartCount},{..lastState.terminated.message}", "0 1,stopped\n").await;
    if has_claims {
        create(&pod_with_volume("new", volume));
        until_notes("old\nold\nnew\n").await;
    }

    kubectl.ok(&["delete", "pods", "--all", "--timeout=120s"]);
    assert_eq!(fs::read_dir(pod_dirs).unwrap().count(), 0, "{version}");
}
