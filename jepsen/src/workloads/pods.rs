//! A Deployment with repeated rollouts, on nodes that other pods keep nearly full.

use std::time::Duration;

use anyhow::Result;
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use kube::{
    Client,
    api::{Patch, PatchParams},
};
use rand::RngExt;
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::Round;
use crate::cluster::Pool;

/// The name of the Deployment, and the label `app` of its pods.
pub const ROLLED: &str = "rolled";
pub const REPLICAS: usize = 6;
pub const MAX_UNAVAILABLE: usize = 1;
const FILLER: &str = "filler";
/// Together with the Deployment's pods, sometimes more than the nodes can run.
const FILLER_PODS: std::ops::RangeInclusive<u32> = 12..=22;
const CHANGE_INTERVAL: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

fn pods(app: &str, version: u32) -> Value {
    json!({
        "metadata": { "labels": { "app": app }, "annotations": { "version": version.to_string() } },
        "spec": {
            "terminationGracePeriodSeconds": 1, "nodeSelector": Pool::Pods.selector(),
            "containers": [{ "name": "main", "image": "hollow" }],
        },
    })
}

/// Changes templates and sizes until the round stops.
///
/// # Errors
/// When the objects cannot be created.
pub async fn run(round: Round) -> Result<()> {
    let deployment = json!({
        "metadata": { "name": ROLLED },
        "spec": {
            "replicas": REPLICAS,
            "selector": selector(ROLLED),
            "strategy": { "rollingUpdate": { "maxUnavailable": MAX_UNAVAILABLE, "maxSurge": 1 } },
            "template": pods(ROLLED, 0),
        },
    });
    let filler = json!({
        "metadata": { "name": FILLER },
        "spec": { "replicas": FILLER_PODS.start(), "selector": selector(FILLER), "template": pods(FILLER, 0) },
    });
    round.create::<Deployment>(&deployment).await?;
    round.create::<ReplicaSet>(&filler).await?;
    let mut random = round.random("pods");
    let mut was_available = false;
    for version in 1.. {
        let next = Instant::now() + CHANGE_INTERVAL;
        while Instant::now() < next {
            if round.stop.is_cancelled() {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        let client = &round.kubernetes[random.random_range(0..round.kubernetes.len())];
        // `maxUnavailable` keeps what is available. Before that, a rollout may delete a pod that is just becoming ready.
        was_available = was_available || is_available(&round, client).await;
        // A failed request only means one change less.
        if random.random_bool(0.5) && was_available {
            let template = json!({ "spec": { "template": pods(ROLLED, version) } });
            let _ = round.api::<Deployment>(client).patch(ROLLED, &PatchParams::default(), &Patch::Merge(template)).await;
        } else {
            let scale = json!({ "spec": { "replicas": random.random_range(FILLER_PODS) } });
            let _ = round.api::<ReplicaSet>(client).patch(FILLER, &PatchParams::default(), &Patch::Merge(scale)).await;
        }
    }
    Ok(())
}

async fn is_available(round: &Round, client: &Client) -> bool {
    let deployment = round.api::<Deployment>(client).get(ROLLED).await.ok();
    let available = deployment.and_then(|deployment| deployment.status?.available_replicas).unwrap_or(0);
    usize::try_from(available).is_ok_and(|available| available + MAX_UNAVAILABLE >= REPLICAS)
}

fn selector(app: &str) -> serde_json::Value {
    json!({ "matchLabels": { "app": app } })
}
