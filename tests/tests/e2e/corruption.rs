//! A master whose data differ from those of the others. It must be detected, stop serving, and be reported.

use std::{fs, path::Path, process::Command, time::Duration};

use http::Method;
use serde_json::Value;
use trireme_storage::engine::{
    Durability, Engine, Keyspace, WriteBatch,
    rocks::{RocksEngine, RocksOptions},
};
use trireme_tests::{
    cluster::{Cluster, Pods, binary},
    connection::Connection,
    etcdctl::Etcdctl,
    wait::until,
};

const JSON: &str = "application/json";
const TIMEOUT: Duration = Duration::from_secs(90);

/// Changes the last byte of a value in a stopped master's directory.
fn corrupt_value(master: &Path, key: &str) {
    let engine = RocksEngine::open(master.join("state"), RocksOptions::for_state()).expect("the master has stopped");
    let mut row = engine.get(Keyspace::Current, key.as_bytes()).expect("it can be read").expect("the key exists").to_vec();
    *row.last_mut().expect("the value is not empty") ^= 1;
    let mut rows = WriteBatch::new();
    rows.put(Keyspace::Current, key.to_owned(), row);
    engine.write(&rows, Durability::Sync).expect("it can be written");
}

fn master<'a>(status: &'a Value, name: &str) -> &'a Value {
    let masters = status["masters"].as_array().expect("there are masters");
    masters.iter().find(|master| master["name"] == name).expect("the master exists")
}

async fn wait_until_corruption_is_found(cluster: &Cluster, name: &str) {
    until("the master has stopped serving", TIMEOUT, || async {
        let status = cluster.status();
        if master(&status, name)["diverged"] == true { Ok(()) } else { Err(status.to_string()) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_master_stops_serving_and_the_others_continue() {
    let cluster = Cluster::start(Pods::Hollow, 0);
    let etcdctl = Etcdctl::new(&cluster);
    let only = |number: usize| etcdctl.clone().with("ENDPOINTS", &etcdctl.endpoints()[number - 1]);
    etcdctl.ok(&["put", "key", "value"]);
    assert!(cluster.trireme(&["store", "hash"]).contains("All 3 masters hold the same"));
    assert!(cluster.trireme(&["store", "verify"]).contains("All 3 masters hold the same"));

    let dir = cluster.layout().process("master-2");
    let verify = || Command::new(binary()).args(["store", "verify", "--data-dir"]).arg(&dir).output().expect("the binary runs");
    let busy = verify();
    assert!(!busy.status.success() && String::from_utf8_lossy(&busy.stderr).contains("is in use by process"), "{busy:?}");
    cluster.trireme(&["stop", "master-2"]);
    let whole = verify();
    assert!(whole.status.success() && String::from_utf8_lossy(&whole.stdout).contains("No damage was found"), "{whole:?}");
    corrupt_value(&dir, "key");
    let damaged = verify();
    let text = String::from_utf8_lossy(&damaged.stdout).into_owned();
    assert!(!damaged.status.success() && text.contains("something other than the log changed the values"), "{damaged:?}");
    cluster.trireme(&["start", "master-2"]);

    wait_until_corruption_is_found(&cluster, "master-2").await;
    for state in ["detected", "after a restart"] {
        assert_eq!(only(1).ok(&["get", "key", "--print-value-only"]), "value\n");
        assert_eq!(only(3).ok(&["put", "other", state]), "OK\n");
        assert!(only(2).fails(&["get", "key"]).contains("etcdserver: corrupt cluster"), "{state}");
        let id = master(&cluster.status(), "master-2")["id"].as_str().expect("it has an id").to_owned();
        let id = u64::from_str_radix(&id, 16).expect("a hexadecimal id");
        assert_eq!(etcdctl.ok(&["alarm", "list"]), format!("memberID:{id} alarm:CORRUPT \n"));
        // A normal client would retry these requests instead of returning the error.
        let mut corrupt = Connection::open(cluster.port_base() + 2, &cluster.layout().pki()).await;
        assert_eq!(corrupt.send(Method::GET, "/readyz", JSON, "").await.code, 500);
        let refused = corrupt.send(Method::GET, "/api/v1/namespaces?resourceVersion=0", JSON, "").await;
        assert_eq!(refused.code, 503);
        assert!(
            refused.body["message"].as_str().is_some_and(|text| text.contains("have diverged from the group's")),
            "{refused:?}"
        );
        let metrics = cluster.client("master-2").await;
        let metrics = metrics.request_text(http::Request::get("/metrics").body(Vec::new()).expect("a request")).await;
        assert!(metrics.expect("it serves metrics").contains("trireme_store_diverged 1"));
        let mut healthy = Connection::open(cluster.port_base() + 1, &cluster.layout().pki()).await;
        assert_eq!(healthy.send(Method::GET, "/readyz", JSON, "").await.code, 200);
        assert!(cluster.trireme(&["status"]).contains("master-2 does not serve: "));
        let hashes = cluster.try_trireme(&["store", "hash"]);
        let text = String::from_utf8_lossy(&hashes.stderr).into_owned();
        assert!(!hashes.status.success() && text.contains("1 of 3 masters returned no hash"), "{text}");
        assert_ne!(cluster.leader().await, "master-2");

        cluster.trireme(&["kill", "master-2"]);
        cluster.trireme(&["start", "master-2"]);
        wait_until_corruption_is_found(&cluster, "master-2").await;
    }
    let log = fs::read_to_string(dir.join("trireme.log")).expect("the master has a log");
    assert!(log.contains("add a new one with an empty data directory"), "the log does not say how to repair the master");
}
