//! Masters are added and removed while clients write. No write is lost, and a master that lost its data cannot rejoin.

use std::{collections::BTreeMap, fs, time::Duration};

use serde_json::Value;
use trireme_admin::{
    etcd_client::{Endpoint, EtcdClient},
    members::{MemberList, remove_member},
};
use trireme_tests::{
    cluster::{Cluster, Pods},
    config_maps::{Writers, assert_no_write_lost},
    wait::until,
};
use trireme_transport::certificates::admin_paths;

const TIMEOUT: Duration = Duration::from_secs(60);
/// The number of acknowledged writes between two changes.
const WRITES: usize = 20;
/// The longest time that a writer may wait for an acknowledgement during any change.
const MAX_WRITE_WAIT: Duration = Duration::from_secs(20);

/// The output of `trireme member list`, by name.
fn members(cluster: &Cluster) -> BTreeMap<String, Value> {
    let listed: Vec<Value> =
        serde_json::from_str(&cluster.trireme(&["member", "list", "-o", "json"])).expect("member list prints JSON");
    let named = listed.into_iter().map(|member| (member["name"].as_str().expect("a member has a name").to_owned(), member));
    named.collect()
}

/// Runs a command that must fail with one line, and returns that line.
fn refused(cluster: &Cluster, arguments: &[&str]) -> String {
    let before = members(cluster).into_keys().collect::<Vec<_>>();
    let output = cluster.try_trireme(arguments);
    let text = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    assert!(!output.status.success(), "trireme {} was not refused", arguments.join(" "));
    assert_eq!(text.lines().count(), 1, "{text}");
    assert_eq!(members(cluster).into_keys().collect::<Vec<_>>(), before, "a refused change has changed something");
    text
}

fn log_of(cluster: &Cluster, process: &str) -> String {
    fs::read_to_string(cluster.layout().process_log(process)).unwrap_or_default()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_are_added_and_removed_while_clients_write() {
    let cluster = Cluster::start_with(Pods::Hollow, 1, &["--masters", "1"]);
    let balancer = cluster.client("trireme").await;
    let writers = Writers::start("moving", vec![balancer.clone(), balancer.clone(), balancer]);
    writers.wait_for_writes(WRITES, TIMEOUT).await;

    let flags: [&[&str]; 4] = [&["--zone", "zone-b"], &["--zone", "zone-c"], &[], &[]];
    for (count, flags) in (2..).zip(flags) {
        let printed = cluster.trireme(&[&["member", "add"], flags].concat());
        assert!(printed.contains(&format!("master-{count} votes.")), "{printed}");
        writers.wait_for_writes(WRITES, TIMEOUT).await;
    }
    let grown = members(&cluster);
    assert_eq!(grown.keys().collect::<Vec<_>>(), ["master-1", "master-2", "master-3", "master-4", "master-5"]);
    assert!(grown.values().all(|member| member["voter"] == true && member["behind"].is_u64()), "{grown:?}");
    assert_eq!(grown.values().filter(|member| member["leader"] == true).count(), 1, "{grown:?}");
    let zones: Vec<&str> = grown.values().filter_map(|member| member["zone"].as_str()).collect();
    assert_eq!(zones, ["zone-a", "zone-b", "zone-c", "zone-a", "zone-b"], "new masters go to the zone with the fewest masters");
    let masters = cluster.status()["masters"].as_array().cloned().unwrap_or_default();
    assert!(masters.len() == 5 && masters.iter().all(|master| master["state"] == "running"), "{masters:?}");
    // The new masters have their own contexts.
    cluster.kubectl().ok(&["--context", "master-5", "get", "namespaces"]);

    assert!(refused(&cluster, &["member", "add", "master-2"]).contains("has a process `master-2` already"));
    assert!(refused(&cluster, &["member", "add", "x", "--peer-address", "a:1"]).contains("leave --peer-address out"));
    let unknown = refused(&cluster, &["member", "remove", "nobody"]);
    assert!(unknown.contains("there is no member `nobody`; the members are master-1, master-2"), "{unknown}");
    assert!(refused(&cluster, &["member", "promote", "master-2"]).contains("master-2 is already a voter"));

    cluster.trireme(&["leader", "move", "master-3"]);
    assert_eq!(cluster.leader().await, "master-3");
    // A leader that is stopped transfers the leadership before the process ends.
    cluster.trireme(&["stop", "master-3"]);
    let log = log_of(&cluster, "master-3");
    assert!(log.contains("transferring leadership") && !log.contains("failed to transfer leadership"), "{log}");
    assert_ne!(cluster.leader().await, "master-3");
    cluster.trireme(&["start", "master-3"]);
    writers.wait_for_writes(WRITES, TIMEOUT).await;

    // Remove the first master first, while it leads. It is the only one that the node knew at its start.
    cluster.trireme(&["leader", "move", "master-1"]);
    assert_eq!(cluster.leader().await, "master-1");
    let endpoint = Endpoint::parse(grown["master-3"]["client_url"].as_str().unwrap()).unwrap();
    let client = EtcdClient::new(vec![endpoint], &admin_paths(&cluster.layout().pki())).unwrap();
    let all_five = MemberList::fetch(&client).await.unwrap();
    for leaving in ["master-1", "master-4", "master-2", "master-5"] {
        cluster.trireme(&["member", "remove", leaving]);
        assert!(!members(&cluster).contains_key(leaving));
        assert!(!cluster.layout().process(leaving).exists(), "{leaving} has left its directory behind");
        writers.wait_for_writes(WRITES, TIMEOUT).await;
    }
    assert_eq!(members(&cluster).into_keys().collect::<Vec<_>>(), ["master-3"]);
    // The masters refuse a removal that is repeated after a lost response. The command succeeds all the same.
    let gone = all_five.find("master-5").unwrap();
    let error = client.remove_member(gone.id.0).await.unwrap_err();
    assert_eq!(error.to_string(), "no member has that id");
    remove_member(&client, &all_five, gone.id.0, &gone.name).await.unwrap();
    let contexts = cluster.kubectl().ok(&["config", "get-contexts", "--output", "name"]);
    assert_eq!(contexts.lines().collect::<Vec<_>>(), ["master-3", "trireme"], "the contexts of removed masters are removed");
    assert!(refused(&cluster, &["member", "remove", "master-3"]).contains("is the last voter"));
    until("the node uses the remaining master", TIMEOUT, || async {
        let status = cluster.status();
        if status["nodes"][0]["ready"] == "True" { Ok(()) } else { Err(status) }
    })
    .await;

    let results = writers.stop().await;
    assert!(results.longest_wait < MAX_WRITE_WAIT, "a writer waited {:?}", results.longest_wait);
    assert_no_write_lost(cluster.client("master-3").await, "master-3", &results.acknowledged).await;
    // The remaining cluster can be stopped and started.
    cluster.trireme(&["down"]);
    cluster.trireme(&["up", "--detach"]);
    assert_no_write_lost(cluster.client("trireme").await, "the resumed cluster", &results.acknowledged).await;
}

/// Waits until a master has ended, and returns the last line of its log.
async fn wait_until_ended(cluster: &Cluster, process: &str) -> String {
    until("the process ends by itself", TIMEOUT, || async {
        let status = cluster.status();
        let masters = status["masters"].as_array().cloned().unwrap_or_default();
        let is_ended = masters.iter().any(|master| master["name"] == process && master["state"] == "stopped");
        if is_ended { Ok(()) } else { Err(status) }
    })
    .await;
    log_of(cluster, process).lines().last().unwrap_or_default().to_owned()
}

/// Empties the data directory of a master that does not run.
fn wipe(cluster: &Cluster, process: &str) {
    for dir in ["log", "state"] {
        fs::remove_dir_all(cluster.layout().process(process).join(dir)).expect("the directory exists");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_lost_its_data_cannot_rejoin_and_is_replaced() {
    let cluster = Cluster::start(Pods::Hollow, 0);
    cluster.trireme(&["leader", "move", "master-1"]);

    // An initial master loses its data.
    cluster.trireme(&["kill", "master-2"]);
    wipe(&cluster, "master-2");
    cluster.trireme(&["start", "master-2"]);
    let why = wait_until_ended(&cluster, "master-2").await;
    assert!(why.contains("has no data; mount its disk") && why.contains("`trireme member replace master-2`"), "{why}");
    let before = members(&cluster);
    assert_eq!(before["master-2"]["behind"], Value::Null, "it does not answer");
    let printed = cluster.trireme(&["member", "replace", "master-2"]);
    assert!(printed.contains("master-4 votes.") && printed.contains("master-2 is removed."), "{printed}");
    let after = members(&cluster);
    assert_eq!(after.keys().collect::<Vec<_>>(), ["master-1", "master-3", "master-4"]);
    assert_eq!(after["master-4"]["zone"], "zone-b", "the new one is where the old one was");

    // A removal that would break the quorum is refused.
    cluster.trireme(&["kill", "master-4"]);
    let quorum = refused(&cluster, &["member", "remove", "master-3"]);
    let words = "master-3 cannot be removed: the group would lose its quorum: only 1 of 2 voters are reachable and up to date, but 2 are needed";
    assert!(quorum.contains(words), "{quorum}");

    // A master that was added later loses its data and its marker, as with a new machine. The other masters notice.
    wipe(&cluster, "master-4");
    fs::remove_file(cluster.layout().pki().join(format!("member-{}", after["master-4"]["id"].as_str().unwrap()))).unwrap();
    cluster.trireme(&["start", "master-4"]);
    let why = wait_until_ended(&cluster, "master-4").await;
    assert!(why.contains("has a different data directory than the cluster has on record"), "{why}");
    cluster.trireme(&["member", "remove", "master-4"]);
    assert_eq!(members(&cluster).into_keys().collect::<Vec<_>>(), ["master-1", "master-3"]);

    // A learner stays one until it is promoted, and cannot lead.
    let printed = cluster.trireme(&["member", "add", "--learner", "--zone", "zone-b"]);
    assert!(printed.contains("master-4 has no vote"), "{printed}");
    assert_eq!(members(&cluster)["master-4"]["voter"], false);
    assert!(refused(&cluster, &["leader", "move", "master-4"]).contains("master-4 has no vote, so it cannot lead"));
    cluster.trireme(&["member", "promote", "master-4"]);
    assert_ne!(members(&cluster)["master-4"]["id"], after["master-4"]["id"], "an id was given twice");
    let leader = cluster.leader().await;
    cluster.trireme(&["leader", "move"]);
    assert_ne!(cluster.leader().await, leader);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn masters_that_all_lost_their_data_start_no_empty_cluster() {
    let cluster = Cluster::start(Pods::Hollow, 0);
    cluster.trireme(&["down"]);
    for master in cluster.masters() {
        fs::remove_dir_all(cluster.layout().process(&master)).unwrap();
    }
    let output = cluster.try_trireme(&["up", "--detach"]);
    assert!(!output.status.success());
    let refusal = String::from_utf8_lossy(&output.stderr);
    assert!(refusal.contains("was a member of its cluster, but") && refusal.contains("`trireme snapshot restore`"), "{refusal}");
    assert!(cluster.masters().iter().all(|master| !cluster.layout().process(master).join("log").exists()));
}
