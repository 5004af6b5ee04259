//! Charges a write to the quotas of its namespace (Kubernetes' ResourceQuota admission plugin). The leader releases usage, in
//! `loops/quota_status.rs`.
//!
//! Invariant: `status.used` rises in the transaction that writes the object, and only if the quota has not changed since it was
//! checked.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{
    builtin::quota::{
        accounting::{self, Charge},
        extended,
        usage::{self, Usage},
    },
    names::BuiltIn,
    registry::{Resource, Scope},
    status::Status,
};
use trireme_schema::json::Json;
use trireme_storage::model::{Compare, Operation};

use super::{
    device_status_permissions::may_allocate,
    limited_resources::LimitedResources,
    plugin::{Draft, Plugin, WriteRequest},
    stale_limits::can_raise_usage,
};
use crate::{
    access::Access,
    objects::{form, form::to_stored, keys, target::TransactionExtras},
    watched_file::WatchedFile,
};

pub struct ResourceQuota {
    pub limited: WatchedFile<LimitedResources>,
    pub access: Arc<Access>,
}

impl ResourceQuota {
    /// What a new ResourceClaim adds to extended resources. Only a scheduler is believed that a pod has requested them already.
    async fn extended_usage(&self, write: &WriteRequest<'_>, claim: &Value, usage: &Usage) -> Usage {
        let objects = write.objects;
        let mut pod = extended::pod_of(claim).and_then(|(name, uid)| {
            let pod = objects.cached(BuiltIn::Pods, &keys::object_path(write.target.namespace.as_deref(), name))?.value();
            (pod.at("metadata.uid") == uid).then_some(pod)
        });
        if pod.is_some() && !may_allocate(&self.access, write).await {
            pod = None;
        }
        let class = |name: &str| objects.cached(BuiltIn::DeviceClasses, name).map(|class| class.value());
        extended::usage(usage, class, pod.as_ref(), objects.now())
    }
}

#[async_trait]
impl Plugin for ResourceQuota {
    fn handles(&self, resource: &Resource) -> bool {
        resource.scope == Scope::Namespaced
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let WriteRequest { objects, target, .. } = write;
        let mut extras = TransactionExtras::default();
        if !can_raise_usage(&target.resource, draft) {
            return Ok(extras);
        }
        let quotas = objects.all_cached(BuiltIn::ResourceQuotas, target.namespace.as_deref());
        let resource = target.resource.qualified_plural();
        let limited = self.limited.get();
        if quotas.is_empty() && !limited.concern(&resource) {
            return Ok(extras);
        }
        let Some(quota_resource) = objects.resource(BuiltIn::ResourceQuotas) else { return Ok(extras) };
        let mut new = usage_of(write, &draft.object)?;
        if draft.old.is_none() && target.resource.is(BuiltIn::ResourceClaims) {
            let more = self.extended_usage(write, &draft.object, &new).await;
            new.amounts.extend(more.amounts);
        }
        let old = draft.old.map(|old| usage_of(write, old)).transpose()?;
        if old.as_ref() == Some(&new) {
            return Ok(extras);
        }
        let charge = Charge { resource: &resource, object: &draft.object, new, old };
        if limited.concern(&resource) && charge.raises_usage() {
            let quotas: Vec<Value> = quotas.iter().map(|cached| cached.value()).collect();
            limited.check_covered(&charge, &quotas).map_err(|error| target.forbidden(&error.to_string()))?;
        }
        // The caches may still have a deleted quota whose name is now used again.
        for cached in quotas.iter().filter(|cached| resource != "resourcequotas" || cached.name() != target.name) {
            let mut quota = cached.value();
            let has_risen = charge.add_to(&mut quota).map_err(|why| target.forbidden(&why.to_string()))?;
            // A first count that is under way may miss this object. Writing the quota makes that count start again.
            if has_risen || accounting::awaits_first_count(&quota, &resource) {
                let key = keys::object_key(quota_resource, cached.namespace(), cached.name());
                extras.compares.push(Compare::mod_revision(key.clone(), cached.revision));
                extras.operations.push(Operation::put(key, to_stored(quota_resource, quota)?));
            }
            tokio::task::consume_budget().await;
        }
        Ok(extras)
    }
}

fn usage_of(write: &WriteRequest<'_>, object: &Value) -> Result<Usage, Status> {
    let resource = &write.target.resource;
    let now = write.objects.now();
    let name = resource.qualified_plural();
    if resource.version != "v1" && usage::depends_on_content(&name) && !resource.is_custom() {
        return Ok(Usage::of(&name, &form::convert(resource, object.clone(), &format!("{}/v1", resource.group))?, now));
    }
    Ok(Usage::of(&name, object, now))
}
