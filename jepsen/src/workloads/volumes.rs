//! A StatefulSet on nodes that are fenced. Each of its pods stands for a volume, which a node writes for as long as the pod may
//! run there. Now and then the agent of such a node freezes. This program is the provider: it is slow, loses requests, and fails.
//!
//! It writes each change of a machine's power into the store, so that the checker has one order for these and for the pods.

use std::{
    fs,
    ops::Range,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use anyhow::Result;
use futures::future::try_join_all;
use k8s_openapi::api::{
    apps::v1::StatefulSet,
    core::v1::{Node, Pod},
};
use kube::{
    Api, Client,
    api::{ListParams, Patch, PatchParams},
};
use nix::sys::signal::Signal;
use rand::{RngExt, rngs::StdRng, seq::IndexedRandom};
use serde_json::json;
use tokio::time::{sleep, timeout};
use trireme_localcluster::layout::Layout;

use super::{RESPONSE_TIMEOUT, Round, zones::own_api};
use crate::{
    cluster::{self, Cluster, Pool},
    wait::soon,
};

/// The name of the StatefulSet, and the label `app` of its pods.
pub const WRITER: &str = "writer";
/// Below the round's prefix, the key of each node has a growing number and `on` or `off`.
pub const POWER_KEYS: &str = "power/";
const PROVIDER: &str = "jepsen";
const POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Longer than the masters wait for a heartbeat. Each new leader waits again.
const FREEZE_SECONDS: Range<u64> = 14..45;
const POWER_OFF_MILLIS: Range<u64> = 0..6000;
const OFF_TIME: Duration = Duration::from_secs(3);

/// It leaves a file for each request, and answers from another. One call in five fails, and one hangs.
const PLUGIN: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
[ "$1" = describe ] && exec echo '{"operations": ["power-off"]}'
node=$(grep -o 'node-[0-9]*' | head -1)
case $(($$ % 5)) in
0) echo "the power switch does not answer" >&2; exit 1 ;;
1) touch "$node.asked"; sleep 10 ;;
esac
if [ -e "$node.off" ]; then echo '{"power": "off"}'; else touch "$node.asked"; echo '{"power": "on"}'; fi
"#;

/// Runs until the round has stopped and all machines are on.
///
/// # Errors
/// When the objects cannot be created, or the cluster does not answer for long.
pub async fn run(round: Round, cluster: Arc<Cluster>) -> Result<()> {
    let dir = Layout::at(cluster.dir()).providers();
    create_objects(&round, &dir).await?;
    let nodes: Vec<&cluster::Node> = cluster.nodes.iter().filter(|node| node.pool == Pool::Volumes).collect();
    let switches = nodes.iter().map(|node| {
        let random = round.random(&node.name);
        Switch { round: &round, cluster: &cluster, node, dir: dir.clone(), random, changes: 0 }.run()
    });
    tokio::try_join!(try_join_all(switches.collect::<Vec<_>>()), freeze_agents(&round, &nodes, &dir)).map(drop)
}

async fn create_objects(round: &Round, dir: &Path) -> Result<()> {
    let plugin = dir.join(PROVIDER);
    if !plugin.exists() {
        fs::create_dir_all(dir)?;
        fs::write(&plugin, PLUGIN)?;
        fs::set_permissions(&plugin, fs::Permissions::from_mode(0o755))?;
    }
    let fencing = json!({ "afterSeconds": 0, "nodeSelector": Pool::Volumes.selector() });
    let provider = Patch::Apply(json!({
        "apiVersion": "trireme.io/v1alpha1", "kind": "Provider", "metadata": { "name": PROVIDER },
        "spec": { "executable": PROVIDER, "timeoutSeconds": 2, "fencing": fencing },
    }));
    let providers = own_api(&round.kubernetes[0], "Provider", "providers");
    let options = PatchParams::apply("jepsen");
    soon("the provider is created", || providers.patch(PROVIDER, &options, &provider)).await?;
    let pods = json!({
        "metadata": { "labels": { "app": WRITER } },
        "spec": {
            "terminationGracePeriodSeconds": 1, "nodeSelector": Pool::Volumes.selector(),
            "containers": [{ "name": "main", "image": "hollow" }],
        },
    });
    let selector = json!({ "matchLabels": { "app": WRITER } });
    let set = json!({ "replicas": 3, "podManagementPolicy": "Parallel", "selector": selector, "template": pods });
    round.create::<StatefulSet>(&json!({ "metadata": { "name": WRITER }, "spec": set })).await
}

async fn has_writer(round: &Round, master: &Client, node: &str) -> Result<bool> {
    let selected = ListParams::default().labels(&format!("app={WRITER}")).fields(&format!("spec.nodeName={node}"));
    Ok(!timeout(RESPONSE_TIMEOUT, round.api::<Pod>(master).list(&selected)).await??.items.is_empty())
}

async fn freeze_agents(round: &Round, nodes: &[&cluster::Node], dir: &Path) -> Result<()> {
    let mut random = round.random("volumes");
    while round.stop.run_until_cancelled(sleep(OFF_TIME)).await.is_some() {
        let Some((node, master)) = nodes.choose(&mut random).zip(round.kubernetes.choose(&mut random)) else { break };
        if has_writer(round, master, &node.name).await.unwrap_or(false) {
            node.process.signal(Signal::SIGSTOP)?;
            let until_off = async {
                while !dir.join(format!("{}.off", node.name)).exists() {
                    sleep(POLL_INTERVAL).await;
                }
            };
            round.stop.run_until_cancelled(timeout(Duration::from_secs(random.random_range(FREEZE_SECONDS)), until_off)).await;
            node.process.signal(Signal::SIGCONT)?;
        }
    }
    Ok(())
}

/// The power of one machine.
struct Switch<'a> {
    round: &'a Round,
    cluster: &'a Cluster,
    node: &'a cluster::Node,
    dir: PathBuf,
    random: StdRng,
    changes: u64,
}

impl Switch<'_> {
    async fn run(mut self) -> Result<()> {
        let [asked, off] = ["asked", "off"].map(|state| self.dir.join(format!("{}.{state}", self.node.name)));
        while self.round.stop.run_until_cancelled(sleep(POLL_INTERVAL)).await.is_some() {
            if fs::remove_file(&asked).is_err() || self.random.random_bool(0.3) {
                continue;
            }
            sleep(Duration::from_millis(self.random.random_range(POWER_OFF_MILLIS))).await;
            self.node.process.switch_off();
            self.record("off").await?;
            loop {
                fs::write(&off, "")?;
                sleep(OFF_TIME).await;
                // The second look comes after the last response that says "off".
                if self.may_start().await {
                    fs::remove_file(&off)?;
                    if self.may_start().await {
                        break;
                    }
                }
            }
            self.record("on").await?;
            // It may be missing.
            let _ = fs::remove_file(&asked);
            self.node.process.switch_on()?;
        }
        Ok(())
    }

    /// As an administrator must, it leaves a fenced machine off until its pods have moved.
    async fn may_start(&mut self) -> bool {
        let master = &self.round.kubernetes[self.random.random_range(0..self.round.kubernetes.len())];
        let Ok(Ok(node)) = timeout(RESPONSE_TIMEOUT, Api::<Node>::all(master.clone()).get(&self.node.name)).await else {
            return false;
        };
        let is_fenced =
            node.spec.iter().flat_map(|spec| spec.taints.iter().flatten()).any(|taint| taint.key == "trireme.io/fencing");
        !is_fenced || !has_writer(self.round, master, &self.node.name).await.unwrap_or(true)
    }

    async fn record(&mut self, power: &str) -> Result<()> {
        self.changes += 1;
        let pair = (format!("{}{POWER_KEYS}{}", self.round.prefix, self.node.name), format!("{} {power}", self.changes));
        let put = || self.cluster.client(self.random.random_range(self.cluster.masters())).put_all(vec![pair.clone()]);
        soon("the power of a machine is recorded", put).await.map(drop)
    }
}
