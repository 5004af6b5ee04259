//! Kubernetes' admission plugins for PodGroups: PodGroupProtection, PodGroupWorkloadExists and JobValidation.

use std::sync::Arc;

use async_trait::async_trait;
use serde_json::Value;
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::json::Json;

use super::plugin::{Draft, Plugin, WriteRequest};
use crate::objects::{Objects, cache::ResourceCache, keys, metadata, target::TransactionExtras};

const GROUP: &str = "scheduling.k8s.io";
/// Keeps a deleted PodGroup while it has pods. `loops/pod_group_protection.rs` removes it.
pub const FINALIZER: &str = "scheduling.k8s.io/podgroup-protection";

/// The cache of `podgroups` or `workloads`; `None` if they are switched off.
pub fn cache(objects: &Objects, plural: &str) -> Option<Arc<ResourceCache>> {
    objects.caches().get(objects.builtin().get(GROUP, "v1alpha2", plural)?)
}

fn is_pod_groups(resource: &Resource) -> bool {
    resource.group == GROUP && resource.plural == "podgroups"
}

pub struct PodGroupProtection;

#[async_trait]
impl Plugin for PodGroupProtection {
    fn handles(&self, resource: &Resource) -> bool {
        is_pod_groups(resource)
    }

    async fn mutate(&self, _write: &WriteRequest<'_>, Draft { object, old, .. }: &mut Draft<'_>) -> Result<(), Status> {
        if old.is_none() && !metadata::finalizers(object).contains(&FINALIZER) {
            object.push("metadata.finalizers", FINALIZER);
        }
        Ok(())
    }
}

pub struct WorkloadExists;

#[async_trait]
impl Plugin for WorkloadExists {
    fn handles(&self, resource: &Resource) -> bool {
        is_pod_groups(resource)
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let reference = draft.object.at("spec.podGroupTemplateRef.workload");
        if draft.old.is_some() || reference.is_null() {
            return Ok(TransactionExtras::default());
        }
        let name = reference["workloadName"].text();
        let template = reference["podGroupTemplateName"].text();
        let path = keys::object_path(write.target.namespace.as_deref(), name);
        let why = match cache(write.objects, "workloads").and_then(|cache| cache.object(&path)).map(|it| it.value()) {
            None => format!("Workload {name:?} not found"),
            Some(workload) if metadata::is_being_deleted(&workload) => format!("Workload {name:?} is being deleted"),
            Some(workload) if workload.at("spec.podGroupTemplates").items().iter().all(|it| it["name"] != template) => {
                format!("PodGroupTemplate {template:?} not found in Workload {name:?}")
            }
            Some(_) => return Ok(TransactionExtras::default()),
        };
        Err(write.target.forbidden(&format!("PodGroup rejected: {why}")))
    }
}

/// The pods of a gang cannot become more or fewer.
pub struct GangParallelism;

#[async_trait]
impl Plugin for GangParallelism {
    fn handles(&self, resource: &Resource) -> bool {
        resource.group == "batch" && resource.plural == "jobs"
    }

    async fn validate(&self, write: &WriteRequest<'_>, draft: &Draft<'_>) -> Result<TransactionExtras, Status> {
        let changed = draft.old.filter(|old| old.at("spec.parallelism") != draft.object.at("spec.parallelism"));
        let (Some(job), Some(groups)) = (changed, cache(write.objects, "podgroups")) else {
            return Ok(TransactionExtras::default());
        };
        let is_owner = |owner: &Value| owner["controller"].flag() && owner["uid"] == *job.at("metadata.uid");
        let is_of_job = |group: &Value| match job.at("spec.template.spec.schedulingGroup.podGroupName").as_str() {
            Some(name) => metadata::name(group) == name,
            None => group.at("metadata.ownerReferences").items().iter().any(is_owner),
        };
        let groups = groups.snapshot(write.objects.caches().applied());
        let mut groups = groups.iter(write.target.namespace.as_deref(), None).map(|group| group.value());
        let Some(gang) = groups.find(|group| is_of_job(group) && group.has("spec.schedulingPolicy.gang")) else {
            return Ok(TransactionExtras::default());
        };
        let name = metadata::name(&gang);
        Err(write.target.forbidden(&format!("cannot change parallelism for a Job referencing gang-scheduled PodGroup {name:?}")))
    }
}
