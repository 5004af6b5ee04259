//! What the copies of an object mean for the host: their summed status, and the end of the pods that it ran itself.

use std::{sync::Arc, time::Duration};

use k8s_openapi::api::apps::v1::ReplicaSet;
use kube::api::{DeleteParams, DynamicObject, PostParams, Preconditions, TypeMeta};
use serde_json::Value;
use trireme_controlloop::{
    ControllerError, Next,
    error::{Doing, is_not_found},
    informer::Watched,
    meta::{is_deleting, uid},
    writes,
};
use trireme_placement::pod_summary::PodSummary;

use crate::{
    cache::api_of,
    copy::replicas,
    key::Key,
    rules::ServedKind,
    state::{CopyLookup, Federation, Plan},
    summary::{Statuses, SumMethod, sum},
    writer::has_content,
};

const LIST_WAIT: Duration = Duration::from_millis(250);

/// Sums the statuses of the copies, and writes the sum into the host's object. Once the copies of a workload are current and have
/// enough ready replicas, it also deletes the ReplicaSets and pods that the host ran before the object was placed.
///
/// Nothing is written while a member is about to list its copies, because the sum would drop for a moment.
pub async fn write_host_status(
    federation: &Federation,
    key: &Key,
    served: &ServedKind,
    source: &DynamicObject,
    plan: &Plan,
) -> Result<Next, ControllerError> {
    if !served.has_status {
        return Ok(Next::Done);
    }
    let Some(method) = SumMethod::of(&key.kind) else { return Ok(Next::Done) };
    if method == SumMethod::Job && plan.copies.is_empty() {
        return Ok(Next::Done);
    }
    let mut copies: Vec<Arc<DynamicObject>> = Vec::new();
    let mut is_observed = plan.placement.as_ref().is_some_and(|own| !plan.problems.contains_key(own));
    for member in federation.members().iter().filter(|member| member.health().takes_objects()) {
        let wanted = plan.wanted_in(&member.name).as_copy();
        match member.find(key) {
            CopyLookup::Soon => return Ok(Next::After(LIST_WAIT)),
            CopyLookup::Unknown | CopyLookup::Absent => is_observed &= wanted.is_none(),
            CopyLookup::Present(copy) => {
                let generation = copy.data["status"]["observedGeneration"].as_i64();
                let has_observed = generation.is_none() || generation == copy.metadata.generation;
                is_observed &= wanted.is_none_or(|wanted| has_content(&copy, wanted) && has_observed && !is_new(method, &copy));
                copies.push(copy);
            }
        }
    }
    let statuses: Vec<&Value> = copies.iter().map(|copy| &copy.data["status"]).collect();
    let observed_generation = if is_observed { source.metadata.generation } else { None };
    let status = sum(method, Statuses { own: &source.data["status"], copies: &statuses, observed_generation });
    let has_arrived = is_observed && status["readyReplicas"].as_u64().unwrap_or(0) >= replicas(source).unwrap_or(0).into();
    write_status(federation, key, served, source, status).await?;
    if has_arrived && method == SumMethod::Workload {
        delete_owned_in_host::<ReplicaSet>(federation, source).await?;
        delete_owned_in_host::<PodSummary>(federation, source).await?;
    }
    Ok(Next::Done)
}

/// Whether the member's controller has yet to write its first status. The status of a CronJob may stay empty.
fn is_new(method: SumMethod, copy: &DynamicObject) -> bool {
    method == SumMethod::Workload
        && copy.data["spec"]["selector"].is_object()
        && copy.data["status"]["observedGeneration"].is_null()
}

/// The API server leaves out some counts that are 0, and adds others.
fn without_zeros(status: &Value) -> Vec<(&String, &Value)> {
    status.as_object().into_iter().flatten().filter(|(_, value)| **value != 0).collect()
}

async fn write_status(
    federation: &Federation,
    key: &Key,
    served: &ServedKind,
    source: &DynamicObject,
    status: Value,
) -> Result<(), ControllerError> {
    if without_zeros(&status) == without_zeros(&source.data["status"]) {
        return Ok(());
    }
    let mut object = source.clone();
    object.types = Some(TypeMeta { api_version: served.resource.api_version.clone(), kind: served.resource.kind.clone() });
    object.data["status"] = status;
    let api = api_of(&federation.config.client, &served.resource, &key.object.namespace);
    match api.replace_status(&key.object.name, &PostParams::default(), &object).await {
        Err(error) if is_not_found(&error) => Ok(()),
        written => written.map(drop).doing(|| format!("writing the summed status of {key}")),
    }
}

/// Deletes what the host's controllers had made for the object before it was placed.
async fn delete_owned_in_host<K: Watched>(federation: &Federation, source: &DynamicObject) -> Result<(), ControllerError> {
    let owned = federation.config.informers.get::<K>().controlled_by(uid(&source.metadata));
    for object in owned.iter().filter(|object| !is_deleting(object.meta())) {
        let same = Preconditions { uid: object.meta().uid.clone(), resource_version: None };
        match writes::delete(&federation.config.client, &**object, &DeleteParams::background().preconditions(same)).await {
            Err(error) if is_not_found(&error) => {}
            deleted => deleted.doing(|| format!("deleting a {} of a placed object", K::kind(&())))?,
        }
    }
    Ok(())
}
