//! A master that is cut off from the quorum does not leave its clients with watches that get no events.

use std::{process::Stdio, time::Duration};

use tokio::io::AsyncReadExt;
use trireme_tests::{
    cluster::{Cluster, Pods},
    etcdctl::Etcdctl,
};

const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_without_a_quorum_ends_the_watches_of_kubectl_and_etcdctl() {
    let cluster = Cluster::start(Pods::Hollow, 0);
    let (leader, mut others) = (cluster.leader().await, cluster.masters().to_vec());
    let position = others.iter().position(|master| *master != leader).expect("two masters follow");
    let follower = others.remove(position);
    let kubectl = cluster.kubectl().context(&follower);
    let etcdctl = Etcdctl::new(&cluster);
    let etcdctl = etcdctl.clone().with("ENDPOINTS", &etcdctl.endpoints()[position]);
    etcdctl.ok(&["put", "key", "value"]);
    let watches =
        [etcdctl.command(&["watch", "key", "--rev", "1"]), kubectl.command(&["get", "--raw", "/api/v1/namespaces?watch=true"])];
    let mut running = Vec::new();
    for watch in watches {
        let mut child =
            tokio::process::Command::from(watch).stdout(Stdio::piped()).kill_on_drop(true).spawn().expect("it is installed");
        child.stdout.as_mut().expect("stdout is piped").read_u8().await.expect("the watch has started");
        running.push(child);
    }

    for master in &others {
        cluster.trireme(&["pause", master]);
    }
    for child in &mut running {
        tokio::time::timeout(TIMEOUT, child.wait()).await.expect("the watch ends").expect("an exit status");
    }
    assert!(kubectl.ok(&["get", "--raw", "/metrics"]).contains("\netcd_server_has_leader 0\n"));

    for master in &others {
        cluster.trireme(&["resume", master]);
    }
    kubectl.until("get --raw /metrics", |metrics| metrics.contains("\netcd_server_has_leader 1\n")).await;
}
