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
    rules::Served,
    state::{Federation, Found, Plan},
    summary::{Method, Statuses, sum},
    writer::has_content,
};

const LIST_WAIT: Duration = Duration::from_millis(250);

pub async fn bring_home(
    federation: &Federation,
    key: &Key,
    served: &Served,
    source: &DynamicObject,
    plan: &Plan,
) -> Result<Next, ControllerError> {
    let Some(method) = Method::of(&key.kind).filter(|_| served.has_status) else { return Ok(Next::Done) };
    if method == Method::Job && plan.copies.is_empty() {
        return Ok(Next::Done);
    }
    let mut copies: Vec<Arc<DynamicObject>> = Vec::new();
    let mut is_observed = plan.placement.as_ref().is_some_and(|own| !plan.problems.contains_key(own));
    for member in federation.members().iter().filter(|member| member.health().takes_objects()) {
        let wanted = plan.copies.get(&member.name).and_then(Option::as_ref);
        match member.find(key) {
            Found::Soon => return Ok(Next::After(LIST_WAIT)),
            Found::Unknown | Found::Absent => is_observed &= wanted.is_none(),
            Found::Present(copy) => {
                let generation = copy.data["status"]["observedGeneration"].as_i64();
                let has_observed = generation.is_none() || generation == copy.metadata.generation;
                is_observed &= wanted.is_none_or(|wanted| has_content(&copy, wanted) && has_observed && !is_new(method, &copy));
                copies.push(copy);
            }
        }
    }
    let statuses: Vec<&Value> = copies.iter().map(|copy| &copy.data["status"]).collect();
    let observed_generation = source.metadata.generation.filter(|_| is_observed);
    let status = sum(method, Statuses { own: &source.data["status"], copies: &statuses, observed_generation });
    let has_arrived = is_observed && status["readyReplicas"].as_u64().unwrap_or(0) >= replicas(source).unwrap_or(0).into();
    write_status(federation, key, served, source, status).await?;
    if has_arrived && method == Method::Workload {
        stop_own::<ReplicaSet>(federation, source).await?;
        stop_own::<PodSummary>(federation, source).await?;
    }
    Ok(Next::Done)
}

/// Whether the member's controller has yet to write its first status. That of a CronJob may stay empty.
fn is_new(method: Method, copy: &DynamicObject) -> bool {
    method == Method::Workload && copy.data["spec"]["selector"].is_object() && copy.data["status"]["observedGeneration"].is_null()
}

/// The API server leaves out some counts that are 0, and adds others.
fn without_zeros(status: &Value) -> Vec<(&String, &Value)> {
    status.as_object().into_iter().flatten().filter(|(_, value)| **value != 0).collect()
}

async fn write_status(
    federation: &Federation,
    key: &Key,
    served: &Served,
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
async fn stop_own<K: Watched>(federation: &Federation, source: &DynamicObject) -> Result<(), ControllerError> {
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
