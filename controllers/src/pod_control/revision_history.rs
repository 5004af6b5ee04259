//! The pod templates that a StatefulSet or DaemonSet has had, as ControllerRevisions. `kubectl rollout history` lists them, and
//! `kubectl rollout undo` applies the data of one as a patch.

use std::{
    collections::HashSet,
    sync::{Arc, LazyLock},
};

use k8s_openapi::{
    api::{apps::v1::ControllerRevision, core::v1::PodTemplateSpec},
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, runtime::RawExtension},
};
use kube::{
    Api, ResourceExt,
    api::{DeleteParams, ListParams, Patch, PatchParams, PostParams, Preconditions},
    core::Selector,
};
use serde::Deserialize;
use serde_json::json;
use trireme_controlloop::{
    ControllerError, EventKind, Informer, Recorder,
    claim::controller_reference,
    error::{Doing, is_already_exists, is_conflict, is_not_found, message},
    meta::name,
    weak_handler,
};
use trireme_kinds::{builtin, registry::Resource};
use trireme_placement::pod_summary::PodSummary;

use crate::{
    common::template_hash::{same_template, template_hash},
    context::ControllerContext,
    pod_control::{PodControl, PodOwner},
};

/// The label of a pod that identifies its revision.
pub const REVISION_LABEL: &str = "controller-revision-hash";
/// Leaves room for the hash in the name of a revision.
const MAX_NAME_PREFIX_BYTES: usize = 223;
/// How many names one reconcile tries for a new revision.
const MAX_NAME_ATTEMPTS: i32 = 100;
const DEFAULT_HISTORY_LIMIT: i32 = 10;

/// A kind whose templates are kept as revisions.
pub trait RevisionOwner: PodOwner {
    /// The label of a revision that has the hash of its template.
    const HASH_LABEL: &'static str;

    fn collision_count(&self) -> Option<i32>;
    fn history_limit(&self) -> Option<i32>;
    /// The value of [`REVISION_LABEL`] for the pods of a revision.
    fn pod_label(revision: &ControllerRevision) -> &str;
}

/// The revisions of one owner.
pub struct Revisions {
    /// Has the owner's template.
    pub newest: Arc<ControllerRevision>,
    /// Oldest first.
    pub older: Vec<Arc<ControllerRevision>>,
    /// For the owner's status.
    pub collision_count: i32,
}

/// The revisions of all owners of kind `O`.
pub struct History<O> {
    pub cache: Arc<Informer<ControllerRevision>>,
    control: Arc<PodControl<O>>,
    recorder: Recorder,
}

impl<O: RevisionOwner> History<O> {
    pub fn new(context: &ControllerContext, control: &Arc<PodControl<O>>) -> Self {
        let cache = context.informers.get();
        cache.on_change(weak_handler(control, PodControl::dependent_changed));
        History { cache, control: control.clone(), recorder: context.recorder.clone() }
    }

    /// Makes the owner's `template` its newest revision. A template that it had before keeps its name and gets a new number.
    pub async fn record(&self, owner: &O, template: &PodTemplateSpec) -> Result<Revisions, ControllerError> {
        let collision_count = owner.collision_count().unwrap_or(0);
        let mut older = self.claim(owner, self.cache.claimable_by(owner.meta())).await?;
        if let Some(newest) = older.pop_if(|last| has_template(last, template)) {
            return Ok(Revisions { newest, older, collision_count });
        }
        // A cache that lags behind would give two revisions the same number.
        let mut older = self.list(owner).await?;
        let number = older.last().map_or(1, |last| last.revision.saturating_add(1));
        let Some(position) = older.iter().rposition(|revision| has_template(revision, template)) else {
            let (newest, collision_count) = self.create(owner, template, number).await?;
            return Ok(Revisions { newest: Arc::new(newest), older, collision_count });
        };
        let newest = older.remove(position);
        if position < older.len() {
            let patch = Patch::Merge(json!({"metadata": {"uid": newest.metadata.uid}, "revision": number}));
            let name = name(&newest.metadata);
            let api: Api<ControllerRevision> = self.control.api(owner);
            api.patch(name, &PatchParams::default(), &patch).await.doing(|| format!("renumbering revision {name}"))?;
        }
        Ok(Revisions { newest, older, collision_count })
    }

    /// The owner's revisions as the API server has them, oldest first.
    pub async fn list(&self, owner: &O) -> Result<Vec<Arc<ControllerRevision>>, ControllerError> {
        let selected = ListParams::default().labels_from(&Selector::try_from(owner.selector()).unwrap_or_default());
        let listed = self.control.api(owner).list(&selected).await.doing(|| "listing revisions".into())?;
        self.claim(owner, listed.items.into_iter().map(Arc::new).collect()).await
    }

    async fn claim(
        &self,
        owner: &O,
        candidates: Vec<Arc<ControllerRevision>>,
    ) -> Result<Vec<Arc<ControllerRevision>>, ControllerError> {
        let mut owned = self.control.claim_among(owner, candidates).await?;
        owned.sort_by_cached_key(|revision| (revision.revision, revision.creation_timestamp(), revision.name_any()));
        Ok(owned)
    }

    /// Returns the revision and the collision count that led to a free name.
    async fn create(
        &self,
        owner: &O,
        template: &PodTemplateSpec,
        number: i64,
    ) -> Result<(ControllerRevision, i32), ControllerError> {
        let api: Api<ControllerRevision> = self.control.api(owner);
        for attempt in 0..MAX_NAME_ATTEMPTS {
            let collision_count = owner.collision_count().unwrap_or(0).saturating_add(attempt);
            let revision = new_revision(owner, template, number, collision_count)?;
            let name = name(&revision.metadata);
            match api.create(&PostParams::default(), &revision).await {
                Ok(created) => return Ok((created, collision_count)),
                Err(failure) if is_already_exists(&failure) => {
                    let existing = api.get(name).await.doing(|| format!("reading revision {name}"))?;
                    if has_template(&existing, template) {
                        return Ok((existing, collision_count));
                    }
                }
                Err(failure) => {
                    let text = format!("Error creating revision {name}: {}", message(&failure));
                    self.recorder.event(owner, EventKind::Warning, "FailedCreate", text);
                    return Err(failure).doing(|| format!("creating revision {name}"));
                }
            }
        }
        Err(ControllerError::NotReady("all names for the new revision are taken".into()))
    }

    /// Deletes the oldest revisions beyond `revisionHistoryLimit`. Those whose pod label is `in_use` stay and do not count.
    pub async fn prune(&self, owner: &O, revisions: &Revisions, in_use: &HashSet<&str>) -> Result<(), ControllerError> {
        // A negative limit keeps everything.
        let limit = usize::try_from(owner.history_limit().unwrap_or(DEFAULT_HISTORY_LIMIT)).unwrap_or(usize::MAX);
        let unused: Vec<_> = revisions.older.iter().filter(|revision| !in_use.contains(O::pod_label(revision))).collect();
        let api: Api<ControllerRevision> = self.control.api(owner);
        for revision in &unused[..unused.len().saturating_sub(limit)] {
            let unchanged = Preconditions { uid: revision.uid(), resource_version: revision.resource_version() };
            let name = name(&revision.metadata);
            match api.delete(name, &DeleteParams::default().preconditions(unchanged)).await {
                Err(failure) if is_not_found(&failure) || is_conflict(&failure) => {}
                outcome => drop(outcome.doing(|| format!("deleting revision {name}"))?),
            }
        }
        Ok(())
    }
}

/// The pod's [`REVISION_LABEL`]. Empty if it has none.
pub fn revision_of(pod: &PodSummary) -> &str {
    pod.labels().get(REVISION_LABEL).map_or("", String::as_str)
}

/// `None` if the revision has other data, which the API allows.
pub fn template_of(revision: &ControllerRevision) -> Option<PodTemplateSpec> {
    PodTemplateSpec::deserialize(revision.data.as_ref()?.0.pointer("/spec/template")?).ok()
}

fn has_template(revision: &ControllerRevision, template: &PodTemplateSpec) -> bool {
    let Some(stored) = template_of(revision) else { return false };
    if stored == *template || same_template(&stored, template) {
        return true;
    }
    with_defaults(&stored).is_some_and(|completed| same_template(&completed, template))
}

/// The API server adds new defaults to the template of an owner, but the data of its revisions are opaque. A revision from an
/// older Kubernetes lacks those defaults, which must not start a rollout.
fn with_defaults(template: &PodTemplateSpec) -> Option<PodTemplateSpec> {
    static POD_TEMPLATES: LazyLock<Option<Arc<Resource>>> =
        LazyLock::new(|| builtin::default_registry().get("", "v1", "podtemplates").cloned());
    let mut object = json!({ "apiVersion": "v1", "kind": "PodTemplate", "template": template });
    POD_TEMPLATES.as_ref()?.behaviour.decode(&mut object).ok()?;
    PodTemplateSpec::deserialize(&object["template"]).ok()
}

fn new_revision<O: RevisionOwner>(
    owner: &O,
    template: &PodTemplateSpec,
    number: i64,
    collision_count: i32,
) -> Result<ControllerRevision, ControllerError> {
    let hash = template_hash(template, Some(collision_count))?;
    let prefix: String = name(owner.meta()).chars().take(MAX_NAME_PREFIX_BYTES).collect();
    let mut labels = template.metadata.as_ref().and_then(|meta| meta.labels.clone()).unwrap_or_default();
    labels.insert(O::HASH_LABEL.to_owned(), hash.clone());
    // kubectl compares these bytes with a patch that it builds from the owner.
    let mut replacement = serde_json::to_value(template).doing(|| "encoding the pod template".into())?;
    replacement["$patch"] = json!("replace");
    Ok(ControllerRevision {
        metadata: ObjectMeta {
            name: Some(format!("{}-{hash}", prefix.trim_end_matches('.'))),
            labels: Some(labels),
            // `kubectl rollout history` shows `kubernetes.io/change-cause`.
            annotations: owner.meta().annotations.clone(),
            owner_references: Some(vec![controller_reference(owner)]),
            ..ObjectMeta::default()
        },
        data: Some(RawExtension(json!({"spec": {"template": replacement}}))),
        revision: number,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revision_without_newer_defaults_has_the_template_of_its_owner() {
        let old = json!({
            "$patch": "replace", "metadata": { "creationTimestamp": null, "labels": { "app": "db" } },
            "spec": { "containers": [{ "name": "db", "image": "db:1", "resources": {} }] },
        });
        let revision =
            ControllerRevision { data: Some(RawExtension(json!({ "spec": { "template": old } }))), ..Default::default() };
        let template = |image: &str| {
            let container = json!({
                "name": "db", "image": image, "imagePullPolicy": "IfNotPresent", "terminationMessagePath": "/dev/termination-log",
                "terminationMessagePolicy": "File",
            });
            let spec = json!({
                "containers": [container], "dnsPolicy": "ClusterFirst", "restartPolicy": "Always", "schedulerName": "default-scheduler",
                "securityContext": {}, "terminationGracePeriodSeconds": 30,
            });
            serde_json::from_value(json!({ "metadata": { "labels": { "app": "db" } }, "spec": spec })).unwrap()
        };
        assert!(has_template(&revision, &template("db:1")));
        assert!(!has_template(&revision, &template("db:2")));
    }
}
