//! Plans one reconcile of a Deployment: observed objects in, writes out. No I/O.

use std::{cmp::Reverse, sync::Arc, time::Duration};

use jiff::Timestamp;
use k8s_openapi::{
    api::{
        apps::v1::{Deployment, DeploymentStatus, ReplicaSet, ReplicaSetSpec},
        core::v1::PodTemplateSpec,
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use trireme_controlloop::{
    ControllerError,
    claim::controller_reference,
    meta::{controller_of, is_deleting, name, uid},
};
use trireme_placement::pod_summary::PodSummary;

use super::{
    annotations::{REVISION, revision, set_revision, set_sizes},
    conditions::{
        DEPLOYMENT_PAUSED, DEPLOYMENT_RESUMED, FOUND_NEW_REPLICA_SET, NEW_REPLICA_SET_CREATED, PROGRESS_DEADLINE_EXCEEDED,
        PROGRESSING, condition, find, reason, set,
    },
    progress::{counts, is_complete, next_deadline, progress_deadline, rollout_status},
    replica_sets::{PlannedReplicaSet, ReplicaSets, by_age},
    rolling_update::{new_size, scale_down_old, scale_new},
    scaling::{scale, was_scaled},
    strategy::{Strategy, desired, strategy},
};
use crate::common::{
    pod_status::is_finished,
    template_hash::{POD_TEMPLATE_HASH, same_template, template_hash},
};

/// The longest name that Kubernetes allows for a ReplicaSet.
const MAX_NAME_CHARACTERS: usize = 253;

/// What a reconcile is planned from.
pub struct Observed<'a> {
    pub deployment: &'a Deployment,
    /// The ReplicaSets that it owns, after adoption.
    pub replica_sets: Vec<Arc<ReplicaSet>>,
    /// The pods of these ReplicaSets, including the pods that are being deleted. A rolling update needs only the pods of sets
    /// that are not fully available.
    pub pods: Vec<Arc<PodSummary>>,
    pub now: Timestamp,
}

/// What a reconcile writes, in this order.
#[derive(Debug)]
pub struct Plan {
    /// The ReplicaSet of a new template.
    pub create: Option<PlannedReplicaSet>,
    /// ReplicaSets with another size, annotations or `minReadySeconds`.
    pub update: Vec<PlannedReplicaSet>,
    /// ReplicaSets beyond the revision history limit.
    pub delete: Vec<Arc<ReplicaSet>>,
    pub status: DeploymentStatus,
    /// The Deployment's revision annotation, if it has to change.
    pub revision: Option<String>,
    /// When to reconcile again if nothing changes before.
    pub requeue_after: Option<Duration>,
}

/// What to do if no ReplicaSet has the current template.
#[derive(Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Create,
    Leave,
}

/// Plans one reconcile. Fails only if the template cannot be encoded.
pub fn plan(observed: &Observed<'_>) -> Result<Plan, ControllerError> {
    let mut planner = Planner::new(observed);
    let deployment = observed.deployment;
    if is_deleting(&deployment.metadata) {
        planner.sync_new_replica_set(IfMissing::Leave)?;
        return Ok(planner.finish_counts());
    }
    planner.update_paused_condition();
    if is_paused(deployment) {
        planner.sync_new_replica_set(IfMissing::Leave)?;
        scale(&mut planner.sets, deployment);
        planner.clean_up_history();
        return Ok(planner.finish_counts());
    }
    if was_scaled(&planner.sets, deployment) {
        planner.sync_new_replica_set(IfMissing::Leave)?;
        scale(&mut planner.sets, deployment);
        return Ok(planner.finish_counts());
    }
    match strategy(deployment) {
        Strategy::RollingUpdate => planner.rolling_update()?,
        Strategy::Recreate => planner.recreate()?,
    }
    Ok(planner.finish_rollout())
}

fn is_paused(deployment: &Deployment) -> bool {
    deployment.spec.as_ref().and_then(|spec| spec.paused).unwrap_or(false)
}

/// A plan while it is made.
struct Planner<'a> {
    observed: &'a Observed<'a>,
    sets: ReplicaSets,
    /// The observed status, with the conditions that this reconcile has set.
    before: DeploymentStatus,
    delete: Vec<Arc<ReplicaSet>>,
    revision: Option<String>,
}

impl<'a> Planner<'a> {
    fn new(observed: &'a Observed<'a>) -> Self {
        let template = observed.deployment.spec.as_ref().map(|spec| &spec.template);
        let mut all = observed.replica_sets.clone();
        all.sort_by(|left, right| by_age(left, right));
        // After adoption two ReplicaSets can have the same template. The oldest one is current.
        let position = all.iter().position(|set| {
            let of_set = set.spec.as_ref().and_then(|spec| spec.template.as_ref());
            matches!((of_set, template), (Some(of_set), Some(template)) if same_template(of_set, template))
        });
        let new = position.map(|position| PlannedReplicaSet::observed(all.remove(position)));
        let sets = ReplicaSets { new, old: all.into_iter().map(PlannedReplicaSet::observed).collect() };
        let before = observed.deployment.status.clone().unwrap_or_default();
        Planner { observed, sets, before, delete: Vec::new(), revision: None }
    }

    /// Sets the `Progressing` condition when the rollout was paused or resumed: a pause does not count as lack of
    /// progress.
    fn update_paused_condition(&mut self) {
        let deployment = self.observed.deployment;
        let reason = reason(&self.before, PROGRESSING);
        if progress_deadline(deployment).is_none() || reason == Some(PROGRESS_DEADLINE_EXCEEDED) {
            return;
        }
        let (reason, text) = match (is_paused(deployment), reason == Some(DEPLOYMENT_PAUSED)) {
            (true, false) => (DEPLOYMENT_PAUSED, "Deployment is paused"),
            (false, true) => (DEPLOYMENT_RESUMED, "Deployment is resumed"),
            _ => return,
        };
        set(&mut self.before, condition(PROGRESSING, "Unknown", reason, text, self.observed.now));
    }

    /// Updates the annotations, revision and `minReadySeconds` of the new ReplicaSet, or plans its creation.
    fn sync_new_replica_set(&mut self, if_missing: IfMissing) -> Result<(), ControllerError> {
        let deployment = self.observed.deployment;
        let new_revision = self.sets.old.iter().map(|set| revision(&set.set)).max().unwrap_or(0) + 1;
        if let Some(new) = &mut self.sets.new {
            set_revision(&mut new.set, deployment, new_revision);
            let seconds = deployment.spec.as_ref().and_then(|spec| spec.min_ready_seconds).unwrap_or(0);
            if let Some(spec) = new.set.spec.as_mut().filter(|spec| spec.min_ready_seconds.unwrap_or(0) != seconds) {
                spec.min_ready_seconds = Some(seconds);
            }
            self.revision = new.set.metadata.annotations.as_ref().and_then(|annotations| annotations.get(REVISION)).cloned();
            if progress_deadline(deployment).is_some() && find(&self.before, PROGRESSING).is_none() {
                let text = format!("Found new replica set {:?}", name(&new.set.metadata));
                set(&mut self.before, condition(PROGRESSING, "True", FOUND_NEW_REPLICA_SET, text, self.observed.now));
            }
            return Ok(());
        }
        if if_missing == IfMissing::Create {
            let mut created = new_replica_set(deployment, self.before.collision_count)?;
            let size = match strategy(deployment) {
                Strategy::RollingUpdate => new_size(self.sets.total(), 0, deployment),
                Strategy::Recreate => desired(deployment),
            };
            set_revision(&mut created, deployment, new_revision);
            set_sizes(&mut created, deployment);
            created.spec.get_or_insert_default().replicas = Some(size);
            let set_name = name(&created.metadata).to_owned();
            let scaled_up = (size > 0).then(|| format!("Scaled up replica set {set_name} from 0 to {size}"));
            self.sets.new =
                Some(PlannedReplicaSet { set: created, observed: None, scaling_events: scaled_up.into_iter().collect() });
            self.revision = Some(new_revision.to_string());
            if progress_deadline(deployment).is_some() {
                let text = format!("Created new replica set {set_name:?}");
                set(&mut self.before, condition(PROGRESSING, "True", NEW_REPLICA_SET_CREATED, text, self.observed.now));
            }
        }
        Ok(())
    }

    fn rolling_update(&mut self) -> Result<(), ControllerError> {
        let deployment = self.observed.deployment;
        self.sync_new_replica_set(IfMissing::Create)?;
        if scale_new(&mut self.sets, deployment)
            || scale_down_old(&mut self.sets, deployment, &self.observed.pods, self.observed.now)
        {
            return Ok(());
        }
        self.clean_up_history_if_complete();
        Ok(())
    }

    fn recreate(&mut self) -> Result<(), ControllerError> {
        let deployment = self.observed.deployment;
        self.sync_new_replica_set(IfMissing::Leave)?;
        let mut scaled_down = false;
        for old in self.sets.old.iter_mut().filter(|set| set.replicas() > 0) {
            scaled_down |= old.scale(0, deployment);
        }
        if scaled_down || self.has_old_pods() {
            return Ok(());
        }
        if self.sets.new.is_none() {
            self.sync_new_replica_set(IfMissing::Create)?;
        }
        if let Some(new) = self.sets.new.as_mut().filter(|new| new.replicas() != desired(deployment)) {
            new.scale(desired(deployment), deployment);
        }
        self.clean_up_history_if_complete();
        Ok(())
    }

    /// Whether pods of another template may still run. Pods that are being deleted may.
    fn has_old_pods(&self) -> bool {
        let new_uid = self.sets.new.as_ref().map(|new| uid(&new.set.metadata));
        let is_old = |pod: &Arc<PodSummary>| controller_of(&pod.metadata).map(|owner| owner.uid.as_str()) != new_uid;
        self.sets.old.iter().any(|set| set.actual() > 0) || self.observed.pods.iter().any(|pod| is_old(pod) && !is_finished(pod))
    }

    fn clean_up_history_if_complete(&mut self) {
        if is_complete(self.observed.deployment, self.observed.deployment.status.as_ref().unwrap_or(&self.before)) {
            self.clean_up_history();
        }
    }

    /// Plans the deletion of the oldest ReplicaSets beyond the history limit. Keeps those that have pods or may still have some.
    fn clean_up_history(&mut self) {
        let limit = self.observed.deployment.spec.as_ref().and_then(|spec| spec.revision_history_limit);
        let Some(limit) = limit.filter(|limit| *limit != i32::MAX).and_then(|limit| usize::try_from(limit).ok()) else { return };
        let mut candidates: Vec<&PlannedReplicaSet> =
            self.sets.old.iter().filter(|set| !is_deleting(&set.set.metadata)).collect();
        candidates.sort_by_key(|set| Reverse(revision(&set.set)));
        let surplus = candidates.into_iter().skip(limit);
        self.delete = surplus.filter(|set| is_idle(set)).filter_map(|set| set.observed.clone()).collect();
        self.sets.old.retain(|set| !self.delete.iter().any(|gone| gone.metadata.uid == set.set.metadata.uid));
    }

    fn finish_counts(self) -> Plan {
        let status = counts(self.observed.deployment, &self.before, &self.sets, self.observed.now);
        self.finish(status)
    }

    fn finish_rollout(self) -> Plan {
        let status = rollout_status(self.observed.deployment, &self.before, &self.sets, self.observed.now);
        self.finish(status)
    }

    fn finish(self, status: DeploymentStatus) -> Plan {
        let deployment = self.observed.deployment;
        let noted = deployment.metadata.annotations.as_ref().and_then(|annotations| annotations.get(REVISION));
        let paused = is_paused(deployment) || is_deleting(&deployment.metadata);
        let requeue_after = if paused { None } else { next_deadline(deployment, &status, self.observed.now) };
        let (create, observed): (Vec<PlannedReplicaSet>, Vec<PlannedReplicaSet>) =
            self.sets.old.into_iter().chain(self.sets.new).partition(|set| set.observed.is_none());
        assert!(create.len() <= 1, "only the ReplicaSet of the current template is ever created");
        Plan {
            create: create.into_iter().next(),
            update: observed.into_iter().filter(PlannedReplicaSet::changed).collect(),
            delete: self.delete,
            status,
            revision: self.revision.filter(|wanted| noted != Some(wanted)),
            requeue_after,
        }
    }
}

/// Whether the ReplicaSet has no pods and wants none, and its controller has seen its latest spec.
fn is_idle(set: &PlannedReplicaSet) -> bool {
    let observed = set.set.status.as_ref().and_then(|status| status.observed_generation).unwrap_or(0);
    set.actual() == 0 && set.replicas() == 0 && set.set.metadata.generation.unwrap_or(0) <= observed
}

/// The ReplicaSet for the Deployment's template. Its name, labels and selector contain the template's hash.
fn new_replica_set(deployment: &Deployment, collision_count: Option<i32>) -> Result<ReplicaSet, ControllerError> {
    let spec = deployment.spec.clone().unwrap_or_default();
    let hash = template_hash(&spec.template, collision_count)?;
    let mut template: PodTemplateSpec = spec.template;
    let labels = template.metadata.get_or_insert_default().labels.get_or_insert_default();
    labels.insert(POD_TEMPLATE_HASH.into(), hash.clone());
    let labels = labels.clone();
    let mut selector = spec.selector;
    selector.match_labels.get_or_insert_default().insert(POD_TEMPLATE_HASH.into(), hash.clone());
    let prefix: String = name(&deployment.metadata).chars().take(MAX_NAME_CHARACTERS - 1 - hash.len()).collect();
    Ok(ReplicaSet {
        metadata: ObjectMeta {
            name: Some(format!("{prefix}-{hash}")),
            namespace: deployment.metadata.namespace.clone(),
            labels: Some(labels),
            owner_references: Some(vec![controller_reference(deployment)]),
            ..ObjectMeta::default()
        },
        spec: Some(ReplicaSetSpec {
            replicas: Some(0),
            min_ready_seconds: spec.min_ready_seconds.filter(|seconds| *seconds != 0),
            selector,
            template: Some(template),
        }),
        status: None,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn deployment(change: impl FnOnce(&mut Value)) -> Deployment {
        let mut value = json!({
            "metadata": {"name": "web", "namespace": "n", "uid": "d", "generation": 2},
            "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "web"}}, "progressDeadlineSeconds": 60,
                "template": {"metadata": {"labels": {"app": "web"}}, "spec": {"containers": [{"name": "c", "image": "i"}]}},
                "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxSurge": 1, "maxUnavailable": 0}}},
            "status": {"replicas": 2, "updatedReplicas": 2, "observedGeneration": 2},
        });
        change(&mut value);
        serde_json::from_value(value).unwrap()
    }

    /// The ReplicaSet of the template above, with `available` of its two pods.
    fn current_set(available: i32) -> Arc<ReplicaSet> {
        let mut set = new_replica_set(&deployment(|_| {}), None).unwrap();
        set.metadata.uid = Some("r".into());
        set.spec.get_or_insert_default().replicas = Some(2);
        set_sizes(&mut set, &deployment(|_| {}));
        set_revision(&mut set, &deployment(|_| {}), 1);
        let status = json!({"replicas": 2, "readyReplicas": available, "availableReplicas": available});
        set.status = serde_json::from_value(status).unwrap();
        Arc::new(set)
    }

    fn progressing(reason: &str, updated: &str) -> Value {
        json!([{"type": "Progressing", "status": "True", "reason": reason, "message": "",
            "lastUpdateTime": updated, "lastTransitionTime": updated}])
    }

    fn condition_text(plan: &Plan, type_: &str) -> String {
        let condition = find(&plan.status, type_);
        condition.map(|condition| format!("{} {}", condition.status, condition.reason.clone().unwrap())).unwrap_or_default()
    }

    #[test]
    fn progress_is_checked_against_the_deadline() {
        let now: Timestamp = "2026-01-01T00:02:00Z".parse().unwrap();
        // Reason and time of the condition before, available pods, condition afterwards, seconds until the next reconcile
        let cases = [
            ("ReplicaSetUpdated", "2026-01-01T00:01:30Z", 0, "True ReplicaSetUpdated", Some(31)),
            ("ReplicaSetUpdated", "2026-01-01T00:00:59Z", 0, "False ProgressDeadlineExceeded", None),
            ("ReplicaSetUpdated", "2026-01-01T00:00:59Z", 1, "True ReplicaSetUpdated", Some(61)),
            ("ReplicaSetUpdated", "2026-01-01T00:00:59Z", 2, "True NewReplicaSetAvailable", None),
            ("NewReplicaSetAvailable", "2026-01-01T00:00:00Z", 0, "True NewReplicaSetAvailable", None),
        ];
        for (reason, updated, available, expected, next) in cases {
            let deployment = deployment(|value| value["status"]["conditions"] = progressing(reason, updated));
            let observed = Observed { deployment: &deployment, replica_sets: vec![current_set(available)], pods: vec![], now };
            let plan = plan(&observed).unwrap();
            assert_eq!(condition_text(&plan, PROGRESSING), expected, "{reason} {updated} {available}");
            assert_eq!(plan.requeue_after.map(|delay| delay.as_secs()), next, "{reason} {updated} {available}");
            let available_now = if available == 2 { "True MinimumReplicasAvailable" } else { "False MinimumReplicasUnavailable" };
            assert_eq!(condition_text(&plan, "Available"), available_now);
        }
    }

    #[test]
    fn pause_and_resume_set_the_progressing_condition() {
        let now: Timestamp = "2026-01-01T00:02:00Z".parse().unwrap();
        let cases = [
            (true, "ReplicaSetUpdated", "Unknown DeploymentPaused"),
            (false, "DeploymentPaused", "Unknown DeploymentResumed"),
            (true, "ProgressDeadlineExceeded", "True ProgressDeadlineExceeded"),
        ];
        for (paused, reason, expected) in cases {
            let deployment = deployment(|value| {
                value["spec"]["paused"] = json!(paused);
                value["status"]["conditions"] = progressing(reason, "2026-01-01T00:01:50Z");
            });
            let observed = Observed { deployment: &deployment, replica_sets: vec![current_set(0)], pods: vec![], now };
            assert_eq!(condition_text(&plan(&observed).unwrap(), PROGRESSING), expected, "{paused} {reason}");
        }
    }

    #[test]
    fn the_first_reconcile_creates_a_complete_replica_set() {
        let deployment = deployment(|value| {
            value["metadata"]["annotations"] = json!({"team": "shop"});
            value["status"] = Value::Null;
        });
        let observed = Observed { deployment: &deployment, replica_sets: vec![], pods: vec![], now: Timestamp::UNIX_EPOCH };
        let plan = plan(&observed).unwrap();
        let created = plan.create.unwrap();
        let hash = template_hash(&deployment.spec.as_ref().unwrap().template, None).unwrap();
        assert_eq!(
            serde_json::to_value(&created.set).unwrap(),
            json!({"apiVersion": "apps/v1", "kind": "ReplicaSet",
                "metadata": {"name": format!("web-{hash}"), "namespace": "n", "labels": {"app": "web", "pod-template-hash": hash},
                    "annotations": {"team": "shop", "deployment.kubernetes.io/revision": "1",
                        "deployment.kubernetes.io/desired-replicas": "2", "deployment.kubernetes.io/max-replicas": "3"},
                    "ownerReferences": [{"apiVersion": "apps/v1", "kind": "Deployment", "name": "web", "uid": "d",
                        "controller": true, "blockOwnerDeletion": true}]},
                "spec": {"replicas": 2, "selector": {"matchLabels": {"app": "web", "pod-template-hash": hash}},
                    "template": {"metadata": {"labels": {"app": "web", "pod-template-hash": hash}},
                        "spec": {"containers": [{"name": "c", "image": "i"}]}}}})
        );
        assert_eq!(created.scaling_events, [format!("Scaled up replica set web-{hash} from 0 to 2")]);
        assert_eq!(plan.revision.as_deref(), Some("1"));
        assert_eq!(progressing_text(&plan.status), "True NewReplicaSetCreated");
    }

    fn progressing_text(status: &DeploymentStatus) -> String {
        let condition = find(status, PROGRESSING).unwrap();
        format!("{} {}", condition.status, condition.reason.clone().unwrap())
    }
}
