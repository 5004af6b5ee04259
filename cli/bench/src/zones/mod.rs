//! Measures what the clients of the README's application see when a zone or a machine is lost, and how soon its pods leave and
//! return.

mod harmless;

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::Duration,
};

use anyhow::{Context, Result, ensure};
use clap::Args;
use k8s_openapi::api::core::v1::Pod;
use kube::{
    Api, Client,
    api::{ApiResource, DynamicObject, ListParams, PostParams},
};
use serde_json::json;
use tokio::time::{Instant, sleep};
use trireme_containers::image::build::busybox_image;
use trireme_localcluster::{
    caller::{Caller, SourcePorts},
    demo,
    spec::ClusterSpec,
};
use trireme_output::{remark, say};
use trireme_placement::zones::ZonePolicy;
use trireme_primitives::zones::FAILOVER_PART;

use crate::{
    measured_cluster::{MeasuredCluster, binary},
    stopwatch::median,
};

/// The callers are on a node of `zone-a`.
const CALLING_NODE: &str = "node-1";
const LOST_ZONE: &str = "zone-b";
const MASTER_IN_LOST_ZONE: &str = "master-2";
/// Two seconds of requests.
const STREAK: usize = 200;
/// Kubernetes needs about 345 s to replace a pod.
const TIMEOUT: Duration = Duration::from_secs(420);
const POLL: Duration = Duration::from_millis(100);
/// Until nodes no longer avoid a machine that has returned.
const SETTLE_DELAY: Duration = Duration::from_secs(11);

#[derive(Debug, Args)]
pub struct ZonesArgs {
    /// The binary to measure [default: TRIREME_BIN, or this `trireme`].
    #[arg(long, value_name = "FILE")]
    binary: Option<PathBuf>,
    /// How many times to fail a zone, and then a machine.
    #[arg(long, value_name = "COUNT", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    times: u32,
    /// Measure Kubernetes' behaviour instead, with `--disable zone-failover`. This runs only once, because the pods never move
    /// back.
    #[arg(long, conflicts_with = "times")]
    as_kubernetes: bool,
    /// Count false alarms for this many minutes instead, while node agents are killed or paused, packets are dropped, the quorum
    /// is lost, or the CPUs are busy.
    #[arg(long, value_name = "MINUTES", conflicts_with_all = ["times", "as_kubernetes"])]
    harmless_minutes: Option<u16>,
    /// The first port that the cluster uses.
    #[arg(long, value_name = "PORT", default_value_t = 22443)]
    port_base: u16,
}

struct Testbed {
    cluster: MeasuredCluster,
    client: Client,
    callers: [(&'static str, Caller); 3],
    /// By what was measured.
    times: BTreeMap<String, Vec<Duration>>,
    failed_on_return: usize,
}

/// Measures, and prints a line for each figure.
///
/// # Errors
/// When the cluster does not start, or the application does not recover. Needs root.
pub fn run(args: &ZonesArgs) -> Result<()> {
    let dir = std::env::temp_dir().join(format!("trireme-bench-{}", std::process::id()));
    let archive = dir.join("busybox.tar");
    let port = args.port_base.to_string();
    let mut flags = vec!["--nodes", "9", "--runtime", "embedded", "--netns", "masters", "--port-base", &port];
    if args.as_kubernetes {
        flags.extend(["--disable", FAILOVER_PART]);
    }
    let cluster = MeasuredCluster::start_with(binary(args.binary.as_ref())?, dir, &flags)?;
    if let Some(minutes) = args.harmless_minutes {
        return harmless::run(&cluster.local, Duration::from_secs(60) * minutes.into());
    }
    busybox_image(Path::new("/bin/busybox"))?.write_docker_archive(&archive, demo::IMAGE)?;
    cluster.local.run(&["image", "load", &archive.to_string_lossy()])?;
    tokio::runtime::Runtime::new()?.block_on(async {
        let mut testbed = Testbed::deploy(cluster).await?;
        if args.as_kubernetes {
            testbed.lose_machine().await?;
            testbed.lose_zone().await?;
        } else {
            testbed.move_back_without_waiting().await?;
            for round in 1..=args.times {
                remark!("round {round} of {}", args.times);
                testbed.lose_zone().await?;
                testbed.regain_zone().await?;
                testbed.lose_machine().await?;
            }
        }
        testbed.print();
        Ok(())
    })
}

async fn wait_for(what: &str, mut is_true: impl AsyncFnMut() -> bool) -> Result<()> {
    let began = Instant::now();
    while !is_true().await {
        ensure!(began.elapsed() < TIMEOUT, "not within {TIMEOUT:?}: {what}");
        sleep(POLL).await;
    }
    Ok(())
}

/// Waits until the pods are ready, with this many in the zone that gets lost.
async fn wait_for_pods(client: &Client, in_lost_zone: usize) -> Result<()> {
    let is_complete = |by_zone: BTreeMap<String, usize>| {
        by_zone.values().sum::<usize>() == 6 && by_zone.get(LOST_ZONE).copied().unwrap_or(0) == in_lost_zone
    };
    // A request to a master without power would only end with its timeout.
    let ask =
        async || tokio::time::timeout(10 * POLL, demo::ready_by_zone(client)).await.is_ok_and(|it| it.is_ok_and(is_complete));
    wait_for("the pods are ready", ask).await
}

impl Testbed {
    async fn deploy(cluster: MeasuredCluster) -> Result<Testbed> {
        let client = cluster.client_of("master-1").await?;
        for document in demo::MANIFEST.split("\n---\n") {
            let object: DynamicObject = trireme_text::yaml::from_str(document)?;
            let resource = ApiResource::from_gvk(&object.types.as_ref().context("an object has no kind")?.try_into()?);
            Api::default_namespaced_with(client.clone(), &resource).create(&PostParams::default(), &object).await?;
        }
        wait_for_pods(&client, 2).await?;
        let callers = demo::callers(&client, cluster.local.layout(), CALLING_NODE, SourcePorts::Ephemeral).await?;
        let testbed = Testbed { cluster, client, callers, times: BTreeMap::new(), failed_on_return: 0 };
        testbed.settle().await;
        Ok(testbed)
    }

    /// The wait doubles with each loss, and is a setting. What follows it is measured.
    async fn move_back_without_waiting(&self) -> Result<()> {
        let resource = ApiResource::erase::<ZonePolicy>(&());
        let policy = DynamicObject::new("default", &resource).data(json!({ "spec": { "settleSeconds": 0 } }));
        Api::all_with(self.client.clone(), &resource).create(&PostParams::default(), &policy).await?;
        Ok(())
    }

    /// Returns how many requests have failed since the callers last counted from zero.
    async fn settle(&self) -> usize {
        sleep(SETTLE_DELAY).await;
        self.callers.iter().map(|(_, caller)| caller.take_calls().failed).sum()
    }

    fn record(&mut self, what: String, time: Duration) {
        self.times.entry(what).or_default().push(time);
    }

    async fn record_last_failures(&mut self, fault: &str, began: Instant) -> Result<()> {
        // The first failures are known only after their timeout.
        sleep(Duration::from_secs(2)).await;
        wait_for("requests succeed", async || self.callers.iter().all(|(_, caller)| caller.calls().streak >= STREAK)).await?;
        for (way, calls) in self.callers.each_ref().map(|(way, caller)| (*way, caller.take_calls())) {
            let time = calls.last_failure.map_or(Duration::ZERO, |(at, _)| at - began);
            self.record(format!("{fault} lost → last failed request, by the {way}"), time);
        }
        Ok(())
    }

    /// The zone has the leader.
    async fn lose_zone(&mut self) -> Result<()> {
        let masters = self.cluster.wait_until_healthy()?;
        if !masters.iter().any(|master| master.is_leader() && master.process.name == MASTER_IN_LOST_ZONE) {
            self.cluster.local.run(&["leader", "move", MASTER_IN_LOST_ZONE])?;
        }
        let began = Instant::now();
        self.cluster.local.run(&["kill", LOST_ZONE])?;
        wait_for_pods(&self.client, 0).await?;
        self.record("zone lost → its pods are ready elsewhere".to_owned(), began.elapsed());
        self.record_last_failures("zone", began).await
    }

    async fn regain_zone(&mut self) -> Result<()> {
        let began = Instant::now();
        self.cluster.local.run(&["start", LOST_ZONE])?;
        wait_for_pods(&self.client, 2).await?;
        self.record("zone started → spread again, without the wait".to_owned(), began.elapsed());
        self.failed_on_return += self.settle().await;
        Ok(())
    }

    /// Cuts off a machine that has a pod, and heals it.
    async fn lose_machine(&mut self) -> Result<()> {
        let spec = ClusterSpec::load_existing(self.cluster.local.layout())?;
        let pods = Api::<Pod>::default_namespaced(self.client.clone()).list(&ListParams::default()).await?;
        let mut nodes = pods.iter().filter_map(|pod| pod.spec.as_ref()?.node_name.as_deref());
        let node = nodes.find(|name| spec.nodes.iter().any(|node| node.name == *name && node.zone == LOST_ZONE));
        let node = node.context("the zone has no pod")?;
        let began = Instant::now();
        self.cluster.local.run(&["cut", node])?;
        let on_node = ListParams::default().fields(&format!("spec.nodeName={node}"));
        wait_for("the machine's pods are deleted", async || {
            let pods = Api::<Pod>::default_namespaced(self.client.clone()).list(&on_node).await;
            pods.is_ok_and(|pods| pods.iter().all(|pod| pod.metadata.deletion_timestamp.is_some()))
        })
        .await?;
        wait_for_pods(&self.client, 2).await?;
        self.record("machine lost → its pods are ready elsewhere".to_owned(), began.elapsed());
        self.record_last_failures("machine", began).await?;
        self.cluster.local.run(&["heal"])?;
        wait_for_pods(&self.client, 2).await?;
        self.failed_on_return += self.settle().await;
        Ok(())
    }

    fn print(&self) {
        say!("{:<60} {:>8} {:>8}", "SECONDS", "MEDIAN", "WORST");
        for (what, times) in &self.times {
            let [median, worst] = [median(times), times.iter().max().copied()].map(|time| time.unwrap_or_default().as_secs_f64());
            say!("{what:<60} {median:>8.1} {worst:>8.1}");
        }
        say!("requests that failed while a zone or a machine returned: {}", self.failed_on_return);
    }
}
