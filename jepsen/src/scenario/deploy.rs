//! Applies the manifests of a scenario, and waits for their pods.

use std::{collections::BTreeSet, time::Duration};

use anyhow::{Context, Result, anyhow};
use futures::future::join_all;
use k8s_openapi::api::core::v1::{Event, Namespace, Pod};
use kube::{
    Api, Client, ResourceExt,
    api::{DynamicObject, GroupVersionKind, ListParams, Patch, PatchParams, PostParams},
    discovery::{Scope, pinned_kind},
};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep, timeout};

use super::{manifests::Manifest, replicas};
use crate::wait::within;

const FIELD_MANAGER: &str = "trireme-jepsen";
/// Other objects need these, wherever they are in the files.
const FIRST_KINDS: [&str; 5] = ["CustomResourceDefinition", "Namespace", "PriorityClass", "ServiceAccount", "StorageClass"];
/// For a CRD to be established, and for a new namespace to get its service account.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);
/// Then another master is asked. Longer than a refusal takes.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(4);
/// The scenario begins without the missing replicas when no further one has become ready for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// For the nodes to learn the last endpoints, and to take the addresses of load balancers.
const SETTLE_TIME: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const MAX_REASONS_SHOWN: usize = 10;

/// Only the API server's own words, if it has refused the request.
pub fn message_of(error: kube::Error) -> anyhow::Error {
    match error {
        kube::Error::Api(status) => anyhow!("{}", status.message),
        other => other.into(),
    }
}

/// Creates missing namespaces, as `helm install --create-namespace` does.
pub async fn apply(client: &Client, manifests: &[Manifest]) -> Result<()> {
    let options = PatchParams::apply(FIELD_MANAGER);
    for manifest in manifests {
        let Some(name) = manifest.object.namespace().filter(|name| !name.is_empty()) else { continue };
        let namespace = Patch::Apply(json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } }));
        let created = Api::<Namespace>::all(client.clone()).patch(&name, &options, &namespace).await;
        created.map_err(message_of).with_context(|| manifest.source.clone())?;
    }
    let mut ordered: Vec<&Manifest> = manifests.iter().collect();
    ordered
        .sort_by_key(|manifest| !manifest.object.types.as_ref().is_some_and(|types| FIRST_KINDS.contains(&types.kind.as_str())));
    for manifest in ordered {
        let applying = || apply_one(client, &manifest.object);
        if within(APPLY_TIMEOUT, "a manifest is applied", applying).await.is_err() {
            applying().await.with_context(|| manifest.source.clone())?;
        }
    }
    Ok(())
}

/// Applies each change at its time, counted from now, through the first master that accepts it. Returns a warning for each change
/// that no master has accepted within `duration`.
pub async fn apply_changes(masters: &[Client], changes: &[(Duration, Vec<Manifest>)], duration: Duration) -> Vec<String> {
    let applying = changes.iter().map(|(at, manifests)| async move {
        let mut failure = anyhow!("no master has responded");
        let attempts = async {
            sleep(*at).await;
            for master in masters.iter().cycle() {
                match timeout(CHANGE_TIMEOUT, apply(master, manifests)).await {
                    Ok(Ok(())) => break,
                    Ok(Err(error)) => failure = error,
                    Err(_elapsed) => continue,
                }
                sleep(POLL_INTERVAL).await;
            }
        };
        let is_late = timeout(duration, attempts).await.is_err();
        is_late.then(|| format!("the change at {at:?} was not applied: {failure:#}"))
    });
    join_all(applying).await.into_iter().flatten().collect()
}

async fn apply_one(client: &Client, object: &DynamicObject) -> Result<()> {
    let kind = GroupVersionKind::try_from(object.types.as_ref().context("the object has no kind")?)?;
    let unknown = || format!("the cluster has no kind {} in {}; add its CRD to the manifests", kind.kind, kind.api_version());
    let (resource, capabilities) = pinned_kind(client, &kind).await.ok().with_context(unknown)?;
    let namespace = object.namespace().filter(|name| !name.is_empty());
    let api: Api<DynamicObject> = match capabilities.scope {
        Scope::Cluster => Api::all_with(client.clone(), &resource),
        Scope::Namespaced => Api::namespaced_with(client.clone(), namespace.as_deref().unwrap_or("default"), &resource),
    };
    let applied = match &object.metadata.name {
        Some(name) => {
            api.patch(name, &PatchParams::apply(FIELD_MANAGER).force().validation_strict(), &Patch::Apply(object)).await
        }
        None => api.create(&PostParams::default(), object).await,
    };
    applied.map(drop).map_err(message_of)
}

/// Returns warnings about the workloads that do not become ready, and why.
pub async fn wait_until_ready(client: &Client, manifests: &[Manifest], container_start: Duration) -> Result<Vec<String>> {
    let probe_delay = manifests.iter().map(|manifest| longest_probe_delay(&manifest.object.data)).max().unwrap_or_default();
    let mut most_ready = 0;
    let mut last_progress = Instant::now();
    loop {
        sleep(POLL_INTERVAL).await;
        let workloads = replicas::read(client).await?;
        if workloads.values().all(|replicas| replicas.ready >= replicas.wanted) {
            sleep(SETTLE_TIME).await;
            return Ok(Vec::new());
        }
        let ready: i32 = workloads.values().map(|replicas| replicas.ready).sum();
        if ready > most_ready {
            most_ready = ready;
            last_progress = Instant::now();
        }
        if last_progress.elapsed() > STALL_TIMEOUT + container_start + probe_delay {
            let mut warnings = Vec::new();
            for (name, replicas) in workloads.iter().filter(|(_, replicas)| replicas.ready < replicas.wanted) {
                warnings.push(format!("{name} has only {replicas} ready replicas before the first fault"));
            }
            let reasons = warning_events(client).await?.into_iter().chain(reasons_of_unready_pods(client).await?);
            warnings.extend(reasons.take(MAX_REASONS_SHOWN));
            return Ok(warnings);
        }
    }
}

/// Searches the whole object, because each kind has its pod template in another place.
fn longest_probe_delay(value: &Value) -> Duration {
    let seconds = value["initialDelaySeconds"].as_u64().and_then(|seconds| u32::try_from(seconds).ok());
    let own = Duration::from_secs(seconds.unwrap_or(0).into());
    match value {
        Value::Object(fields) => fields.values().map(longest_probe_delay).fold(own, Duration::max),
        Value::Array(items) => items.iter().map(longest_probe_delay).fold(own, Duration::max),
        _ => own,
    }
}

async fn warning_events(client: &Client) -> Result<BTreeSet<String>> {
    let events = Api::<Event>::all(client.clone()).list(&ListParams::default().fields("type=Warning")).await?;
    Ok(events.into_iter().map(describe_event).collect())
}

/// Some reasons have no event, such as a readiness gate that no controller sets.
async fn reasons_of_unready_pods(client: &Client) -> Result<BTreeSet<String>> {
    let pods = Api::<Pod>::all(client.clone()).list(&ListParams::default().fields("status.phase=Running")).await?;
    let mut reasons = BTreeSet::new();
    for condition in pods.into_iter().filter_map(|pod| pod.status?.conditions).flatten() {
        if condition.type_ == "Ready" && condition.status == "False" {
            reasons.insert(format!("{}: {}", condition.reason.unwrap_or_default(), condition.message.unwrap_or_default()));
        }
    }
    Ok(reasons)
}

fn describe_event(event: Event) -> String {
    format!("{}: {}", event.reason.unwrap_or_default(), event.message.unwrap_or_default())
}
