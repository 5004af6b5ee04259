//! A StatefulSet and a Deployment with a disruption budget, spread over the zones, on nodes that are drained now and then.

use std::{ops::Range, time::Duration};

use anyhow::{Result, ensure};
use futures::future::join_all;
use k8s_openapi::api::{
    apps::v1::{Deployment, StatefulSet},
    core::v1::{Node, Pod},
    policy::v1::PodDisruptionBudget,
};
use kube::{
    Api, Client, ResourceExt,
    api::{ApiResource, DeleteParams, DynamicObject, EvictParams, GroupVersionKind, ListParams, Patch, PatchParams},
};
use rand::{RngExt, seq::IndexedRandom};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::{RESPONSE_TIMEOUT, Round};
use crate::{cluster::Pool, wait::soon};

/// The name of the StatefulSet, and the label `app` of its pods.
pub const NAMED: &str = "named";
/// The same for the Deployment.
pub const GUARDED: &str = "guarded";
pub const MIN_AVAILABLE: usize = 5;
const GUARDED_REPLICAS: usize = 6;
const NAMED_REPLICAS: usize = 3;
/// Between two drains. Mostly longer than a drain keeps the budget for zones, because no pod moves meanwhile.
const PAUSE_SECONDS: Range<u64> = 4..25;
/// How long the evictions of a drain are repeated.
const DRAIN_TIME: Duration = Duration::from_secs(3);
const EVICTION_INTERVAL: Duration = Duration::from_millis(200);

fn pods(app: &str) -> Value {
    let spread = json!({
        "maxSkew": 1, "topologyKey": "topology.kubernetes.io/zone", "whenUnsatisfiable": "ScheduleAnyway",
        "labelSelector": { "matchLabels": { "app": app } },
    });
    json!({
        "metadata": { "labels": { "app": app } },
        "spec": {
            "terminationGracePeriodSeconds": 1, "nodeSelector": Pool::Zones.selector(), "topologySpreadConstraints": [spread],
            "containers": [{ "name": "main", "image": "hollow" }],
        },
    })
}

/// A kind of the group `trireme.io`.
pub(super) fn own_api(master: &Client, kind: &str, plural: &str) -> Api<DynamicObject> {
    let kind = GroupVersionKind::gvk("trireme.io", "v1alpha1", kind);
    Api::all_with(master.clone(), &ApiResource::from_gvk_with_plural(&kind, plural))
}

/// Lets pods move back without a wait, and waits until nothing is left of an earlier round's faults and drains.
///
/// # Errors
/// When a zone does not become healthy.
pub async fn prepare(master: &Client, node_count: usize) -> Result<()> {
    let policy = Patch::Apply(json!({
        "apiVersion": "trireme.io/v1alpha1", "kind": "ZonePolicy", "metadata": { "name": "default" }, "spec": { "settleSeconds": 0 },
    }));
    soon("all zones are healthy", || async {
        own_api(master, "ZonePolicy", "zonepolicies").patch("default", &PatchParams::apply("jepsen"), &policy).await?;
        let nodes = Api::<Node>::all(master.clone());
        for node in nodes.list(&ListParams::default()).await? {
            nodes.uncordon(&node.name_any()).await?;
        }
        let zones = own_api(master, "Zone", "zones").list(&ListParams::default()).await?;
        let states: Vec<&Value> = zones.iter().map(|zone| &zone.data["status"]).collect();
        let ready: u64 = states.iter().filter_map(|status| status["readyNodes"].as_u64()).sum();
        let is_healthy = ready == node_count as u64 && states.iter().all(|status| status["state"] == "Healthy");
        ensure!(is_healthy, "they are {}", json!(states));
        Ok(())
    })
    .await
}

/// Drains nodes and deletes pods of the StatefulSet until the round stops.
///
/// # Errors
/// When the objects cannot be created.
pub async fn run(round: Round) -> Result<()> {
    let selector = |app: &str| json!({ "matchLabels": { "app": app } });
    let budget = json!({ "minAvailable": MIN_AVAILABLE, "selector": selector(GUARDED) });
    let deployment = json!({ "replicas": GUARDED_REPLICAS, "selector": selector(GUARDED), "template": pods(GUARDED) });
    let stateful_set = json!({
        "replicas": NAMED_REPLICAS, "podManagementPolicy": "Parallel", "selector": selector(NAMED), "template": pods(NAMED),
    });
    round.create::<PodDisruptionBudget>(&json!({ "metadata": { "name": GUARDED }, "spec": budget })).await?;
    round.create::<Deployment>(&json!({ "metadata": { "name": GUARDED }, "spec": deployment })).await?;
    round.create::<StatefulSet>(&json!({ "metadata": { "name": NAMED }, "spec": stateful_set })).await?;
    let mut random = round.random("zones");
    while round.stop.run_until_cancelled(sleep(Duration::from_secs(random.random_range(PAUSE_SECONDS)))).await.is_some() {
        let masters: Vec<&Client> = round.kubernetes.sample(&mut random, 2).collect();
        let named = format!("{NAMED}-{}", random.random_range(0..NAMED_REPLICAS));
        // A failed request only means one disruption less.
        let _ = timeout(RESPONSE_TIMEOUT, round.api::<Pod>(masters[0]).delete(&named, &DeleteParams::default())).await;
        let selected = ListParams::default().labels(&Pool::Zones.label());
        let Ok(Ok(nodes)) = timeout(RESPONSE_TIMEOUT, Api::<Node>::all(masters[0].clone()).list(&selected)).await else {
            continue;
        };
        // Two at once, in different zones and through different masters.
        let drains = nodes.items.sample(&mut random, 2).zip(masters).map(|(node, master)| drain(&round, master, node.name_any()));
        let drains: Vec<_> = drains.collect();
        join_all(drains).await;
    }
    Ok(())
}

/// Evicts the Deployment's pods from a node, as far as the budgets allow that.
async fn drain(round: &Round, master: &Client, node: String) {
    let nodes = Api::<Node>::all(master.clone());
    let pods = round.api::<Pod>(master);
    let selected = ListParams::default().labels(&format!("app={GUARDED}")).fields(&format!("spec.nodeName={node}"));
    let evicting = async {
        nodes.cordon(&node).await?;
        let deadline = Instant::now() + DRAIN_TIME;
        while Instant::now() < deadline {
            let listed = pods.list(&selected).await?;
            join_all(listed.iter().map(async |pod| pods.evict(&pod.name_any(), &EvictParams::default()).await)).await;
            sleep(EVICTION_INTERVAL).await;
        }
        anyhow::Ok(())
    };
    let _ = timeout(DRAIN_TIME + RESPONSE_TIMEOUT, evicting).await;
    // A node that stays cordoned only leaves less room, until its next drain or round.
    let _ = timeout(RESPONSE_TIMEOUT, nodes.uncordon(&node)).await;
}
