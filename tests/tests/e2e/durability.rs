//! Acknowledged writes are on disk: killing all masters at once loses none of them.

use std::{collections::BTreeMap, time::Duration};

use trireme_tests::{
    cluster::{Cluster, Pods},
    config_maps::{Writers, assert_no_write_lost},
};

const ROUNDS: usize = 3;
const WRITES: usize = 150;
const TIMEOUT: Duration = Duration::from_secs(60);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn killing_all_masters_loses_no_acknowledged_write() {
    let cluster = Cluster::start(Pods::Hollow, 0);
    let mut acknowledged = BTreeMap::new();
    for round in 0..ROUNDS {
        let mut clients = Vec::new();
        for master in cluster.masters().iter().cycle().take(6) {
            clients.push(cluster.client(master).await);
        }
        let writers = Writers::start(&format!("round-{round}"), clients);
        writers.wait_for_writes(WRITES, TIMEOUT).await;
        cluster.kill_at_once(&cluster.masters());
        let results = writers.stop().await;
        assert!(results.unknown > 0, "no write was in progress when the masters died");
        println!("round {round}: {} acknowledged writes", results.acknowledged.len());
        acknowledged.extend(results.acknowledged);

        cluster.up();
        for master in cluster.masters() {
            assert_no_write_lost(cluster.client(&master).await, &master, &acknowledged).await;
        }
    }
}
