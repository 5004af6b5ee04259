//! A Deployment with repeated rollouts, on nodes that other pods keep nearly full.

use std::time::Duration;

use anyhow::Result;
use k8s_openapi::api::apps::v1::{Deployment, ReplicaSet};
use kube::{
    Api, Client, Resource,
    api::{Patch, PatchParams, PostParams},
};
use rand::RngExt;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::Round;
use crate::wait::within;

/// The name of the Deployment, and the label `app` of its pods.
pub const ROLLED: &str = "rolled";
pub const REPLICAS: usize = 6;
pub const MAX_UNAVAILABLE: usize = 1;
const FILLER: &str = "filler";
/// Together with the Deployment's pods, sometimes more than the nodes can run.
const FILLER_PODS: std::ops::RangeInclusive<u32> = 12..=22;
const CHANGE_INTERVAL: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
const CREATE_TIMEOUT: Duration = Duration::from_secs(60);

fn pods(app: &str, version: u32) -> Value {
    json!({
        "metadata": { "labels": { "app": app }, "annotations": { "version": version.to_string() } },
        "spec": { "terminationGracePeriodSeconds": 1, "containers": [{ "name": "main", "image": "hollow" }] },
    })
}

/// Changes templates and sizes until the round stops.
///
/// # Errors
/// When the objects cannot be created.
pub async fn run(round: Round) -> Result<()> {
    let selector = |app: &str| json!({ "matchLabels": { "app": app } });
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
    create::<Deployment>(&round, &deployment).await?;
    create::<ReplicaSet>(&round, &filler).await?;
    let mut random = round.random("pods");
    for version in 1.. {
        let next = Instant::now() + CHANGE_INTERVAL;
        while Instant::now() < next {
            if round.stop.is_cancelled() {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        let client = round.kubernetes[random.random_range(0..round.kubernetes.len())].clone();
        // A failed request only means one change less.
        if random.random_bool(0.5) {
            let template = json!({ "spec": { "template": pods(ROLLED, version) } });
            let _ = api::<Deployment>(&round, client).patch(ROLLED, &PatchParams::default(), &Patch::Merge(template)).await;
        } else {
            let scale = json!({ "spec": { "replicas": random.random_range(FILLER_PODS) } });
            let _ = api::<ReplicaSet>(&round, client).patch(FILLER, &PatchParams::default(), &Patch::Merge(scale)).await;
        }
    }
    Ok(())
}

fn api<K>(round: &Round, client: Client) -> Api<K>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope>,
    K::DynamicType: Default,
{
    Api::namespaced(client, &round.namespace)
}

async fn create<K>(round: &Round, object: &Value) -> Result<()>
where
    K: Resource<Scope = k8s_openapi::NamespaceResourceScope> + Clone + Serialize + DeserializeOwned + std::fmt::Debug,
    K::DynamicType: Default,
{
    let object: K = serde_json::from_value(object.clone())?;
    let round = &round;
    let object = &object;
    within(CREATE_TIMEOUT, "an object is created", || async move {
        match api::<K>(round, round.kubernetes[0].clone()).create(&PostParams::default(), object).await {
            // An earlier attempt created it, but the answer was lost.
            Err(kube::Error::Api(status)) if status.code == 409 => Ok(()),
            created => created.map(drop),
        }
    })
    .await
}
