//! Snapshot files: saved from a running cluster, inspected, and restored into new clusters.

use std::{
    fs,
    net::{IpAddr, Ipv4Addr, SocketAddr},
    os::unix::fs::PermissionsExt,
    path::Path,
    process::{Child, Command, Output},
    time::Duration,
};

use k8s_openapi::api::{
    apps::v1::Deployment,
    core::v1::{ConfigMap, Node, Pod},
};
use kube::{Api, api::PostParams};
use serde_json::Value;
use trireme_localcluster::{
    command_line::{MasterCommandLine, initial_members},
    harness::TestCa,
};
use trireme_tests::{
    cluster::{Cluster, Pods, binary, free_ports, lock_network},
    config_maps::config_map,
    etcdctl::Etcdctl,
    pods::web,
    wait::until,
};
use trireme_transport::certificates::admin_paths;

const TIMEOUT: Duration = Duration::from_secs(90);
const REPLICAS: usize = 3;

fn trireme(arguments: &[&str]) -> Output {
    Command::new(binary()).args(arguments).output().expect("the binary runs")
}

fn ok(arguments: &[&str]) -> String {
    let output = trireme(arguments);
    assert!(output.status.success(), "trireme {}: {}", arguments.join(" "), String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Checks that a command fails with one line on standard error that contains `reason`.
fn refused(arguments: &[&str], reason: &str) {
    let output = trireme(arguments);
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success(), "not refused: {reason}");
    assert!(stderr.contains(reason) && stderr.trim_end().lines().count() == 1, "`{reason}`: {stderr}");
}

fn text(path: &Path) -> &str {
    path.to_str().expect("the path is text")
}

fn names(dir: &Path) -> Vec<String> {
    let entries = fs::read_dir(dir).expect("the directory exists");
    entries.map(|entry| entry.expect("an entry").file_name().to_string_lossy().into_owned()).collect()
}

async fn wait_until_ready(cluster: &Cluster) {
    let client = cluster.client("trireme").await;
    let (nodes, deployments) = (Api::<Node>::all(client.clone()), Api::<Deployment>::default_namespaced(client.clone()));
    let pods = Api::<Pod>::default_namespaced(client);
    until("three nodes and all replicas, running", TIMEOUT, || async {
        let listed = nodes.list(&Default::default()).await.map_err(|error| error.to_string())?;
        let web = deployments.get("web").await.map_err(|error| error.to_string())?;
        let running = pods.list(&Default::default()).await.map_err(|error| error.to_string())?;
        let running = running.items.iter().filter(|pod| {
            let phase = pod.status.as_ref().and_then(|status| status.phase.as_deref());
            phase == Some("Running") && pod.metadata.deletion_timestamp.is_none()
        });
        let available = web.status.and_then(|status| status.available_replicas).unwrap_or(0);
        let seen = (listed.items.len(), available, running.count());
        if seen == (3, REPLICAS as i32, REPLICAS) { Ok(()) } else { Err(format!("{seen:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_cluster_starts_from_a_snapshot() {
    let cluster = Cluster::start(Pods::Hollow, 3);
    let place = tempfile::tempdir().expect("a directory");
    let file = place.path().join("saved");
    cluster.kubectl().ok_with_input(&["apply", "-f", "-"], &web(REPLICAS, "one").to_string());
    wait_until_ready(&cluster).await;
    let maps: Api<ConfigMap> = Api::default_namespaced(cluster.client("trireme").await);
    let kept = maps.create(&PostParams::default(), &config_map("kept", "1")).await.expect("the cluster accepts writes");
    let etcdctl = Etcdctl::new(&cluster);
    let lease = etcdctl.ok(&["lease", "grant", "600"]).split_whitespace().nth(1).expect("an id").to_owned();
    etcdctl.ok(&["put", "mine", "one", "--lease", &lease]);

    // Only the owner can read the file. It replaces another file only with --force.
    cluster.trireme(&["snapshot", "save", text(&file)]);
    assert_eq!(fs::metadata(&file).expect("it exists").permissions().mode() & 0o777, 0o600);
    assert_eq!(names(place.path()), ["saved"]);
    let again = cluster.try_trireme(&["snapshot", "save", text(&file)]);
    assert!(!again.status.success() && String::from_utf8_lossy(&again.stderr).contains("--force"), "{again:?}");
    cluster.trireme(&["snapshot", "save", text(&file), "--force"]);
    let status: Value = serde_json::from_str(&ok(&["snapshot", "status", text(&file), "-o", "json"])).expect("JSON");
    let revision = status["revision"].as_u64().expect("a revision");
    assert!(status["totalKeys"].as_u64().is_some_and(|keys| keys > 20) && status["savedAt"].is_string(), "{status}");
    let old_id = status["clusterId"].as_str().expect("an id").to_owned();
    assert!(ok(&["snapshot", "status", text(&file)]).contains(&old_id));

    // Saving also works with endpoints and certificates instead of a cluster's directory.
    let other = place.path().join("other");
    let (ca, cert, key) = (etcdctl.variable("CACERT"), etcdctl.variable("CERT"), etcdctl.variable("KEY"));
    let endpoint = etcdctl.endpoints()[1].clone();
    ok(&["snapshot", "save", text(&other), "--endpoints", &endpoint, "--cacert", ca, "--cert", cert, "--key", key]);
    assert!(fs::metadata(&other).expect("it exists").len() > 1000);

    // A compaction deletes the history.
    let compacted = cluster.trireme(&["store", "compact"]);
    assert!(compacted.contains("can no longer be read"), "{compacted}");
    assert!(etcdctl.fails(&["get", "mine", "--rev", "2"]).contains("has been compacted"));

    // The old cluster continues after the snapshot, and is then deleted.
    etcdctl.ok(&["put", "mine", "too late"]);
    let old_master = place.path().join("old-master");
    let arguments = fs::read_to_string(format!("/proc/{}/cmdline", cluster.pid("master-1"))).expect("it runs");
    cluster.trireme(&["down"]);
    let copied = Command::new("cp").arg("-a").arg(cluster.layout().process("master-1")).arg(&old_master).status();
    assert!(copied.expect("cp exists").success());
    cluster.trireme(&["down", "--purge"]);

    let base = cluster.port_base().to_string();
    let shape = ["--runtime", "hollow", "--netns", "none", "--nodes", "3", "--port-base", &base];
    let restored = cluster.trireme(&[&["snapshot", "restore", text(&file)], &shape[..]].concat());
    assert!(restored.contains(&format!("keys of revision {revision}")), "{restored}");
    // The restored data are valid.
    for master in cluster.masters() {
        let dir = cluster.layout().process(&master);
        assert!(ok(&["store", "verify", "--data-dir", text(&dir)]).contains("No damage was found"));
    }
    cluster.up();
    wait_until_ready(&cluster).await;
    let maps: Api<ConfigMap> = Api::default_namespaced(cluster.client("trireme").await);
    let found = maps.get("kept").await.expect("it exists");
    assert_eq!((found.metadata.uid, found.data), (kept.metadata.uid, kept.data));
    let etcdctl = Etcdctl::new(&cluster);
    assert_eq!(etcdctl.ok(&["get", "mine", "--print-value-only"]), "one\n");
    assert!(etcdctl.ok(&["lease", "timetolive", &lease, "--keys"]).contains("attached keys([mine])"));
    assert!(cluster.trireme(&["store", "hash"]).contains("All 3 masters hold the same"));
    // Clients of the old cluster never see a lower revision, and the revisions that they know are compacted.
    let header: Value = serde_json::from_str(&etcdctl.ok(&["get", "mine", "-w", "json"])).expect("JSON");
    assert!(header["header"]["revision"].as_u64().is_some_and(|now| now > revision + 1_000_000), "{header}");
    assert!(etcdctl.fails(&["get", "mine", "--rev", &revision.to_string()]).contains("has been compacted"));
    let old_watch = format!("/api/v1/pods?watch=true&timeoutSeconds=5&resourceVersion={revision}");
    let expired = cluster.kubectl().run(&["get", "--raw", &old_watch], "");
    let expired = String::from_utf8_lossy(&[expired.stdout, expired.stderr].concat()).into_owned();
    assert!(expired.contains("\"code\":410"), "{expired}");

    // A master of the old cluster cannot join the new one.
    cluster.trireme(&["stop", "master-1"]);
    let arguments: Vec<String> = arguments.split('\0').skip(1).filter(|word| !word.is_empty()).map(str::to_owned).collect();
    let place_of = |flag: &str| arguments.iter().position(|argument| argument == flag).expect("the flag exists") + 1;
    for new_id in [false, true] {
        let mut arguments = arguments.clone();
        arguments[place_of("--data-dir")] = text(&old_master).to_owned();
        if new_id {
            let spec = fs::read_to_string(cluster.layout().spec()).expect("it exists");
            let line = spec.lines().find_map(|line| line.strip_prefix("cluster-id: ")).expect("it has an id");
            arguments[place_of("--cluster-id")] = line.trim_matches(['"', '\'']).to_owned();
        }
        let output = Command::new("timeout").arg("30").arg(binary()).args(&arguments).output().expect("the binary runs");
        let text = [output.stdout, output.stderr].concat();
        assert!(output.status.code().is_some_and(|code| code != 0 && code != 124), "{}", String::from_utf8_lossy(&text));
    }
    cluster.trireme(&["start", "master-1"]);
    cluster.up();
    assert!(cluster.trireme(&["store", "hash"]).contains("All 3 masters hold the same"));
}

fn restore<'a>(file: &'a Path, target: &'a Path, more: &[&'a str]) -> Vec<&'a str> {
    [&["snapshot", "restore", text(file), "--data-dir", text(target)], more].concat()
}

#[test]
fn a_damaged_snapshot_is_refused_and_creates_nothing() {
    let place = tempfile::tempdir().expect("a directory");
    let file = place.path().join("saved");
    {
        let cluster = Cluster::start(Pods::Hollow, 0);
        cluster.trireme(&["snapshot", "save", text(&file)]);
    }
    let whole = fs::read(&file).expect("it exists");
    let (broken, target) = (place.path().join("broken"), place.path().join("target"));
    let changed = |change: &dyn Fn(&mut Vec<u8>)| {
        let mut bytes = whole.clone();
        change(&mut bytes);
        bytes
    };
    let bolt = [&[0; 16][..], &[0xED, 0xDA, 0x0C, 0xED], &[0; 4096]].concat();
    let cases: Vec<(Vec<u8>, &str)> = vec![
        (changed(&|bytes| bytes.truncate(bytes.len() - 1)), "the snapshot is cut off"),
        (changed(&|bytes| bytes.truncate(bytes.len() / 2)), "the snapshot is cut off"),
        (changed(&|bytes| bytes.push(0)), "followed by something else"),
        (changed(&|bytes| bytes[30] ^= 1), "cannot be read"),
        (changed(&|bytes| *bytes.last_mut().expect("it is not empty") ^= 1), "its checksum is wrong"),
        (
            changed(&|bytes| {
                let middle = bytes.len() / 2;
                bytes[middle] ^= 0x40;
            }),
            "its checksum is wrong",
        ),
        (bolt, "this is an etcd snapshot, not a Trireme snapshot"),
        (b"apiVersion: v1\nkind: List\n".to_vec(), "this is not a Trireme snapshot"),
        (Vec::new(), "this is not a Trireme snapshot"),
    ];
    for (bytes, reason) in cases {
        fs::write(&broken, bytes).expect("it can be written");
        refused(&["snapshot", "status", text(&broken)], reason);
        refused(&restore(&broken, &target, &["--runtime", "hollow", "--netns", "none"]), reason);
        assert!(!target.exists(), "{reason}: something was created");
    }
    refused(&["snapshot", "status", text(&place.path().join("nothing"))], "cannot open");

    // Invalid directories and names.
    let status: Value = serde_json::from_str(&ok(&["snapshot", "status", text(&file), "-o", "json"])).expect("JSON");
    let old_id = status["clusterId"].as_str().expect("an id").to_owned();
    let one = |id: &str| ["--name", "m1", "--cluster-id", id, "--initial-members"].map(str::to_owned).to_vec();
    let with = |id: &str, members: &str, reason: &str| {
        let flags = [one(id), vec![members.to_owned()]].concat();
        let flags: Vec<&str> = flags.iter().map(String::as_str).collect();
        refused(&restore(&file, &target, &flags), reason);
        assert!(!target.exists(), "{reason}: something was created");
    };
    with(&old_id, "m1=127.0.0.1:1", "the snapshot is from the cluster");
    with("new", "m2=127.0.0.1:1", "does not name this master");
    with("new", "m1=127.0.0.1:1,m2=127.0.0.1:1", "twice");
    refused(
        &restore(&file, &target, &["--bump-revision", "18446744073709551615", "--runtime", "hollow", "--netns", "none"]),
        "too large",
    );
    assert!(!target.exists());
    fs::create_dir(&target).expect("it can be created");
    fs::write(target.join("thesis.tex"), "the only copy").expect("it can be written");
    refused(&restore(&file, &target, &["--runtime", "hollow", "--netns", "none"]), "is not empty");
    assert_eq!(names(&target), ["thesis.tex"]);
}

/// Masters that were started without `trireme up`. Dropping it kills them.
struct Masters(Vec<Child>);

impl Drop for Masters {
    fn drop(&mut self) {
        for child in &mut self.0 {
            // It may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_masters_on_separate_machines_are_restored_one_by_one() {
    let place = tempfile::tempdir().expect("a directory");
    let file = place.path().join("saved");
    {
        let cluster = Cluster::start(Pods::Hollow, 0);
        Etcdctl::new(&cluster).ok(&["put", "mine", "one"]);
        cluster.trireme(&["snapshot", "save", text(&file)]);
    }
    let _lock = lock_network();
    let base = free_ports();
    let loopback = IpAddr::V4(Ipv4Addr::LOCALHOST);
    let address = |offset: u16| SocketAddr::new(loopback, base + offset);
    let names = ["m1", "m2", "m3"];
    let members = initial_members((101..).zip(names).map(|(port, name)| (name, address(port))));
    let authority = TestCa::new(binary(), place.path().join("pki"));
    let mut masters = Masters(Vec::new());
    for (number, name) in (1..).zip(names) {
        let master = MasterCommandLine {
            api_switches: Default::default(),
            name: name.to_owned(),
            zone: format!("zone-{number}"),
            data_dir: place.path().join("data").join(name),
            pki_dir: authority.issue_master(name, "second", loopback).expect("the certificates can be issued"),
            authority_dir: None,
            cluster_id: "second".to_owned(),
            initial_members: members.clone(),
            member_id: None,
            listen_api: vec![address(number)],
            advertise_api: address(number),
            listen_peer: address(100 + number),
            listen_client: address(200 + number),
            node_grace_seconds: None,
            disabled: Vec::new(),
        };
        // For two of them the directory exists already, like a mounted disk.
        if number > 1 {
            fs::create_dir_all(&master.data_dir).expect("it can be created");
        }
        let flags = ["--name", name, "--cluster-id", "second", "--initial-members", &members];
        ok(&restore(&file, &master.data_dir, &flags));
        let log = fs::File::create(place.path().join(format!("{name}.log"))).expect("it can be written");
        let mut command = Command::new(binary());
        command.args(master.arguments()).stdout(log.try_clone().expect("a file")).stderr(log);
        masters.0.push(command.spawn().expect("the binary runs"));
    }
    authority.issue_admin(address(1), &place.path().join("kubeconfig")).expect("the certificate can be issued");
    let endpoints = (201..=203).map(|port| address(port).to_string()).collect::<Vec<_>>().join(",");
    let admin = admin_paths(authority.dir());
    let (ca, cert, key) = (text(&admin.ca), text(&admin.certificate), text(&admin.key));
    let keys = ["--endpoints", &endpoints, "--cacert", ca, "--cert", cert, "--key", key];
    until("all masters have the same data", TIMEOUT, || async {
        let output = trireme(&[&["store", "hash"], &keys[..]].concat());
        let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
        if text.contains("All 3 masters hold the same") { Ok(()) } else { Err(text) }
    })
    .await;
    let copy = place.path().join("copy");
    ok(&[&["snapshot", "save", text(&copy)], &keys[..]].concat());
    let status: Value = serde_json::from_str(&ok(&["snapshot", "status", text(&copy), "-o", "json"])).expect("JSON");
    assert_eq!(status["clusterId"], "second");
}
