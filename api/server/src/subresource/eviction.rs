//! `pods/eviction`: a deletion that the server may refuse to protect an application.
//!
//! Invariant: the pod's deletion begins in the transaction that charges its budgets, and only if neither the pod nor a budget has
//! changed since it was checked.

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    cells::true_conditions,
    conditions::set_condition,
    names::BuiltIn,
    status::{Reason, Status},
};
use trireme_primitives::{
    selector::LabelSelector,
    zones::{BUDGET_LEASE, BUDGET_NAMESPACE},
};
use trireme_schema::json::Json;
use trireme_storage::model::{Compare, Operation};

use super::{
    disruption_budget::{charge, is_free, is_protected},
    zone_budget,
};
use crate::{
    ApiServer,
    admission::node_restriction,
    http::{
        decode_body,
        request::{ApiRequest, Persistence},
        response::{ApiResponse, success},
    },
    objects::{
        form::to_stored,
        keys, metadata,
        target::{Current, TransactionExtras},
    },
    verbs::delete::{DeleteObject, DeleteOptions},
    write::{Modification, Plan, PlanError, PlannedChange, Write, WriteKind},
};

/// Evicts a pod: deletes it with the options in the body, if its disruption budget allows that.
///
/// # Errors
/// 400, 403, 404, 409, 429 if a budget refuses, 500 if the pod has several budgets, and errors of the store.
pub async fn evict(server: &ApiServer, request: &ApiRequest) -> Result<ApiResponse, Status> {
    let from_query = request.persistence()?;
    let mut eviction = decode_body::document(request, "policy/v1", "Eviction")?;
    let name = request.object_name()?.to_owned();
    let given = metadata::name(&eviction);
    if !given.is_empty() && given != name {
        return Err(Status::bad_request("name in URL does not match name in Eviction object"));
    }
    let write = Write::for_request(&server.writer, request)?;
    node_restriction::check_eviction(&write.request()).await?;
    // No comparison would notice a budget that the caches lack.
    server.objects.catch_up().await?;
    write.admit_document(&mut eviction).await?;
    let empty = Value::Object(serde_json::Map::new());
    let delete_options = eviction.get("deleteOptions").filter(|options| !options.is_null()).unwrap_or(&empty);
    let mut options = DeleteOptions::from_value(delete_options)?;
    if from_query == Persistence::DryRun {
        options.persistence = from_query;
    }
    Write { persistence: options.persistence, ..write }.run(&mut Eviction(DeleteObject { options })).await?;
    Ok(success(201, None))
}

struct Eviction(DeleteObject);

#[async_trait]
impl Modification for Eviction {
    async fn plan(&mut self, write: &Write<'_>, current: Option<&Current>) -> Result<Plan, PlanError> {
        let mut plan = self.0.plan(write, current).await?;
        if let Some(pod) = current.filter(|pod| is_protected(&pod.value)) {
            plan.extras.extend(charge_budget(write, &pod.value).await?);
            plan.extras.extend(charge_zone_budget(write, &pod.value)?);
        }
        if let PlannedChange::Put(pod) = &mut plan.change {
            let condition = ["True", "EvictionByEvictionAPI", "Eviction API: evicting"];
            set_condition(pod, "DisruptionTarget", condition, write.objects().now());
            // This gives the condition its empty fields.
            write.target.resource.behaviour.decode(pod).map_err(|error| Status::internal(error.to_string()))?;
        }
        Ok(plan)
    }

    fn kind(&self) -> WriteKind {
        WriteKind::Delete
    }
}

async fn charge_budget(write: &Write<'_>, pod: &Value) -> Result<TransactionExtras, Status> {
    let objects = write.objects();
    let target = &write.target;
    let mut found = None;
    let mut extras = TransactionExtras::default();
    for cached in objects.all_cached(BuiltIn::PodDisruptionBudgets, target.namespace.as_deref()) {
        let budget = cached.value();
        let selects = LabelSelector::from_json(budget.at("spec.selector")).is_ok_and(|it| it.matches(pod.at("metadata.labels")));
        if selects && found.replace((cached, budget)).is_some() {
            let why = "This pod has more than one PodDisruptionBudget, which the eviction subresource does not support.";
            return Err(Status::new(500, Reason::Unknown, why));
        }
        tokio::task::consume_budget().await;
    }
    let (Some((cached, mut budget)), Some(resource)) = (found, objects.resource(BuiltIn::PodDisruptionBudgets)) else {
        return Ok(extras);
    };
    let key = keys::object_key(resource, cached.namespace(), cached.name());
    extras.compares.push(Compare::mod_revision(key.clone(), cached.revision));
    if !is_free(&budget, pod) {
        charge(&mut budget, &target.name, objects.now())?;
        extras.operations.push(Operation::put(key, to_stored(resource, budget)?));
    }
    Ok(extras)
}

fn charge_zone_budget(write: &Write<'_>, pod: &Value) -> Result<TransactionExtras, Status> {
    let objects = write.objects();
    let mut extras = TransactionExtras::default();
    if !true_conditions(pod).contains("Ready") {
        return Ok(extras);
    }
    let lease = objects.cached(BuiltIn::Leases, &keys::object_path(Some(BUDGET_NAMESPACE), BUDGET_LEASE));
    let node = objects.cached(BuiltIn::Nodes, pod.at("spec.nodeName").text());
    let (Some(lease), Some(node), Some(resource)) = (lease, node, objects.resource(BuiltIn::Leases)) else { return Ok(extras) };
    let key = keys::object_key(resource, lease.namespace(), lease.name());
    extras.compares.push(Compare::mod_revision(key.clone(), lease.revision));
    if let Some(taken) = zone_budget::charge(&lease.value(), &node.value(), objects.now())? {
        extras.operations.push(Operation::put(key, to_stored(resource, taken)?));
    }
    Ok(extras)
}
