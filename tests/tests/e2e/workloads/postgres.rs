//! The PostgreSQL example keeps every row that it has acknowledged, while a client writes without a break.

use std::collections::BTreeSet;

use serde_json::Value;
use tokio::time::Instant;
use trireme_tests::cluster::Cluster;

use crate::workloads::namespace::{Namespace, eventually, require};

const MEMBERS: [&str; 3] = ["postgres-0", "postgres-1", "postgres-2"];
const STATEFUL_SET: &str = "apps/v1 statefulsets/postgres";
/// Patroni's lock, and the annotation that names its holder.
const LOCK: &str = "endpoints/postgres";
const LEADER: &str = "/metadata/annotations/leader";
/// This number of new rows shows that the database accepts writes.
const NEW_ROWS: usize = 10;

pub struct Database<'a>(Namespace<'a>);

impl<'a> Database<'a> {
    pub async fn start(cluster: &'a Cluster) -> Self {
        let manifests = [include_str!("manifests/writer.yaml"), include_str!("../../../../examples/postgres/postgres.yaml")];
        let database = Self(Namespace::with(cluster, "database", &manifests.join("---\n")).await);
        database.check_all_members().await;
        database
    }

    pub async fn survives_a_rolling_update(&self) {
        self.0.kubectl("set env statefulset/postgres RELEASE=2").await;
        self.0.wait_for_rollout("statefulset/postgres").await;
        for member in MEMBERS {
            assert_eq!(self.0.exec(member, "echo $RELEASE").await.as_deref(), Ok("2\n"), "{member}");
        }
        self.check_all_members().await;
    }

    pub async fn survives_the_loss_of_the_primarys_node(&self) {
        let (primary, node) = self.primary_and_node().await;
        self.0.cluster.cut_power(&node);
        self.wait_for_failover(&primary).await;
        self.0.cluster.trireme(&["start", &node]);
        self.check_all_members().await;
    }

    /// The zone also has a master, which Patroni may be using.
    pub async fn survives_the_loss_of_the_primarys_zone(&self) {
        let (primary, node) = self.primary_and_node().await;
        let zone = self.0.text(&format!("/api/v1/nodes/{node}"), "/metadata/labels/topology.kubernetes.io~1zone").await;
        self.0.cluster.trireme(&["kill", &zone]);
        self.wait_for_failover(&primary).await;
        self.0.cluster.trireme(&["start", &zone]);
        self.check_all_members().await;
    }

    /// Waits until Patroni has recorded a synchronous standby, because it promotes no other member.
    async fn primary_and_node(&self) -> (String, String) {
        let primary = eventually("the primary has a synchronous standby", async || {
            let primary = self.0.text(LOCK, LEADER).await;
            let state = self.0.field("endpoints/postgres-sync", "/metadata/annotations").await?;
            require(state, |state| state["leader"] == primary && state["sync_standby"].is_string())?;
            Ok(primary)
        })
        .await;
        let node = self.0.text(&format!("pods/{primary}"), "/spec/nodeName").await;
        (primary, node)
    }

    async fn wait_for_failover(&self, old_primary: &str) {
        let start = Instant::now();
        let is_new = |leader: &Value| leader.is_string() && leader != old_primary;
        eventually("another member is the primary", async || require(self.0.field(LOCK, LEADER).await?, is_new)).await;
        self.wait_for_new_rows().await;
        println!("loss of the primary → new rows: {:.1?}", start.elapsed());
        self.0.wait_for(STATEFUL_SET, "/status/readyReplicas", 2).await;
    }

    /// Returns all rows that the database has acknowledged so far.
    async fn wait_for_new_rows(&self) -> BTreeSet<u64> {
        let acknowledged = async || self.0.read("pods/writer/log").await.map(|log| numbers(&log));
        let before = eventually("the writer runs", &acknowledged).await.len();
        eventually("the database acknowledges new rows", async || {
            let rows = acknowledged().await?;
            require(rows.len(), |count| *count >= before + NEW_ROWS)?;
            Ok(rows)
        })
        .await
    }

    /// Each member must catch up, and then have every acknowledged row.
    async fn check_all_members(&self) {
        self.0.wait_for(STATEFUL_SET, "/status/readyReplicas", MEMBERS.len()).await;
        let acknowledged = self.wait_for_new_rows().await;
        for member in MEMBERS {
            let stored = eventually(&format!("{member} has the newest row"), async || {
                let stored = numbers(&self.0.exec(member, "psql -h localhost -Atc 'SELECT id FROM entries'").await?);
                require(stored.last(), |newest| *newest >= acknowledged.last())?;
                Ok(stored)
            })
            .await;
            let lost: Vec<&u64> = acknowledged.difference(&stored).collect();
            assert!(lost.is_empty(), "{member} has lost these rows: {lost:?}");
        }
        println!("each member has all {} acknowledged rows", acknowledged.len());
    }
}

pub fn numbers(lines: &str) -> BTreeSet<u64> {
    lines.lines().filter_map(|line| line.parse().ok()).collect()
}
