//! Certificates are renewed automatically. Here they are valid for half a minute, and the cluster is used for several lifetimes.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    time::Duration,
};

use nix::unistd::Pid;
use serde_json::Value;
use tokio::time::{Instant, sleep};
use trireme_jepsen::cluster::fake_time_library;
use trireme_tests::{
    cluster::{Cluster, Pods},
    config_maps::Writers,
    etcdctl::Etcdctl,
    server_certificate,
    wait::until,
};

const LIFETIME_SECONDS: &str = "30";
/// How many different certificates each server must use during the test.
const CERTIFICATES_PER_SERVER: usize = 4;
/// How long a client is used. It never reloads its certificate, of whose lifetime only a third may be left at the start.
const CLIENT_LIFETIME: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(300);

const POD: &str = r#"{"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "quiet"},
    "spec": {"containers": [{"name": "main", "image": "quiet:1"}]}}"#;

/// A server, the name that its certificate must have, and the certificate with which the client connects.
struct Server {
    what: &'static str,
    port: u16,
    name: String,
    dir: PathBuf,
    certificate: &'static str,
}

fn servers(cluster: &Cluster) -> Vec<Server> {
    let spec = fs::read_to_string(cluster.layout().spec()).expect("the cluster's description exists");
    let id = spec.lines().find_map(|line| line.strip_prefix("cluster-id: ")).expect("it has an id");
    let base = cluster.port_base();
    let admin = cluster.layout().pki();
    let master = cluster.layout().process_pki("master-2");
    let server = |what, port, name: &str, dir: &PathBuf, certificate| Server {
        what,
        port,
        name: name.to_owned(),
        dir: dir.clone(),
        certificate,
    };
    vec![
        server("the API", base + 1, "kubernetes", &admin, "admin"),
        server("the etcd API", base + 301, "localhost", &admin, "admin"),
        server("a peer", base + 101, &format!("{id}.peers.trireme.internal"), &master, "peer"),
        server("a node agent", base + 201, "node-1", &master, "node-client"),
    ]
}

fn pids(cluster: &Cluster) -> Vec<Pid> {
    let nodes = ["node-1".to_owned()];
    cluster.masters().iter().chain(&nodes).map(|name| cluster.pid(name)).collect()
}

/// Runs etcdctl, and again if it fails. It reads the certificate and the key separately, and they may be replaced in between.
fn etcdctl_put(etcdctl: &Etcdctl, number: usize) {
    let value = number.to_string();
    if !etcdctl.run(&["put", "own/key", &value], "").status.success() {
        etcdctl.ok(&["put", "own/key", &value]);
    }
}

/// Starts writers with new clients, one for each master.
async fn start_writers(cluster: &Cluster, number: usize) -> Writers {
    let mut clients = Vec::new();
    for master in cluster.masters() {
        clients.push(cluster.client(&master).await);
    }
    Writers::start(&format!("renewed-{number}"), clients)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_renewed_while_the_cluster_is_used() {
    let cluster = Cluster::start_with(Pods::Hollow, 1, &["--certificate-seconds", LIFETIME_SECONDS]);
    let before = pids(&cluster);
    let (kubectl, etcdctl) = (cluster.kubectl(), Etcdctl::new(&cluster));
    kubectl.ok(&["config", "set-context", "mine", "--cluster", "trireme", "--user", "me"]);
    kubectl.ok_with_input(&["apply", "-f", "-"], POD);
    let (mut writers, mut writing_since) = (start_writers(&cluster, 0).await, Instant::now());
    let (mut failed, mut acknowledged) = (0, 0);
    let mut watch = etcdctl.start(&["watch", "own/key", "--rev", "1"]);

    // Every command is a new client with the current certificate.
    let servers = servers(&cluster);
    let mut seen: BTreeMap<&str, BTreeSet<Vec<u8>>> = BTreeMap::new();
    let (mut number, mut failures) = (0, 0);
    let deadline = Instant::now() + TIMEOUT;
    while seen.len() < servers.len() || seen.values().any(|certificates| certificates.len() < CERTIFICATES_PER_SERVER) {
        let counts: Vec<_> = seen.iter().map(|(what, certificates)| (what, certificates.len())).collect();
        assert!(Instant::now() < deadline, "certificates are not renewed: {counts:?}");
        for server in &servers {
            match server_certificate::fetch(server.port, &server.name, &server.dir, server.certificate).await {
                Ok(certificate) => drop(seen.entry(server.what).or_default().insert(certificate)),
                Err(error) => {
                    // The files may be replaced while we read them.
                    failures += 1;
                    println!("{}: {error}", server.what);
                }
            }
        }
        number += 1;
        if writing_since.elapsed() > CLIENT_LIFETIME {
            let next = start_writers(&cluster, number).await;
            let results = std::mem::replace(&mut writers, next).stop().await;
            (failed, acknowledged) = (failed + results.unknown, acknowledged + results.acknowledged.len());
            writing_since = Instant::now();
        }
        kubectl.ok(&["create", "configmap", &format!("round-{number}")]);
        etcdctl_put(&etcdctl, number);
        sleep(Duration::from_millis(500)).await;
    }
    assert!(failures * 20 < number * servers.len(), "{failures} handshakes of {number} rounds failed");
    assert_eq!(pids(&cluster), before, "nothing was restarted");

    // The masters reach the node agent with their new certificates.
    until("the pod's log can be read", TIMEOUT, || async {
        let output = kubectl.run(&["logs", "quiet"], "");
        if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
    })
    .await;
    // A watch from before the renewals still works.
    let last = watch.lines(3 * number);
    assert_eq!(last[last.len() - 1], number.to_string());
    writers.stop().await;
    assert!(failed * 20 < acknowledged, "{failed} writes failed, {acknowledged} were acknowledged");

    // After a restart, masters connect with certificates that did not exist when the others were started.
    let leader = cluster.leader().await;
    cluster.trireme(&["kill", &leader]);
    cluster.trireme(&["start", &leader]);
    cluster.leader().await;
    until("the restarted master serves", TIMEOUT, || async {
        let output = kubectl.context(&leader).run(&["get", "configmap", "round-1"], "");
        if output.status.success() { Ok(()) } else { Err(String::from_utf8_lossy(&output.stderr).into_owned()) }
    })
    .await;
    check_status(&cluster);
    let contexts = kubectl.ok(&["config", "get-contexts", "-o", "name"]);
    assert!(contexts.lines().any(|name| name == "mine"), "a user's own context stays: {contexts}");

    // Users can renew certificates, too, with another lifetime.
    cluster.trireme(&["certs", "renew", "--certificate-days", "30"]);
    let left = certificates(&cluster).into_iter().map(|row| row["daysLeft"].as_i64().unwrap_or_default());
    assert!(left.clone().all(|days| days >= 29), "{:?}", left.collect::<Vec<_>>());
    let refused = cluster.try_trireme(&["certs", "renew", "master-9"]);
    let reason = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(!refused.status.success() && reason.contains("no certificates for `master-9`"), "{reason}");
}

fn certificates(cluster: &Cluster) -> Vec<Value> {
    let printed = cluster.trireme(&["certs", "status", "-o", "json"]);
    serde_json::from_str(&printed).unwrap_or_else(|error| panic!("{error}: {printed}"))
}

fn check_status(cluster: &Cluster) {
    let rows = certificates(cluster);
    // Each directory also has the CA's certificate: the administrator has 2, each of the 3 masters 4, and the node 2.
    assert_eq!(rows.len(), 2 + 3 * 4 + 2, "{rows:?}");
    for row in &rows {
        let path = PathBuf::from(row["file"].as_str().expect("a file"));
        let is_ca = path.ends_with("ca.crt");
        let key = row["key"].as_str().unwrap_or_default();
        assert!(key == "fits" || (is_ca && key == "absent"), "{row}");
        assert_eq!(row["authority"], "CN=trireme-ca", "{row}");
        let left = row["secondsLeft"].as_i64().unwrap_or_default();
        assert!(left > 0 && (is_ca || left <= 30), "{row}");
        let key_file = path.with_extension("key");
        if let Ok(metadata) = fs::metadata(&key_file) {
            assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{}", key_file.display());
        }
    }
}

#[test]
fn a_cluster_that_was_made_while_the_clock_was_ahead_starts_with_its_node() {
    let cluster = Cluster::start_with(Pods::Hollow, 1, &["--masters", "1"]);
    cluster.trireme(&["down", "--purge"]);
    let line = format!("up --detach --masters 1 --nodes 1 --runtime hollow --netns none --port-base {}", cluster.port_base());
    let mut up = cluster.command(&line.split(' ').collect::<Vec<_>>());
    up.env("LD_PRELOAD", fake_time_library().expect("libfaketime is installed"));
    let ahead = up.envs([("FAKETIME", "+12h"), ("FAKETIME_DONT_FAKE_MONOTONIC", "1")]).output().unwrap();
    assert!(ahead.status.success(), "{ahead:?}");
    cluster.trireme(&["down"]);
    cluster.up();
    assert_eq!(cluster.status()["nodes"][0]["ready"], "True");
}
