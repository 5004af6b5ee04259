//! Finds the workload and the policy of a pod, and warns of annotations that have no effect.

use std::sync::Arc;

use k8s_openapi::{
    api::{
        apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet},
        batch::v1::{CronJob, Job},
        core::v1::{Namespace, PodSpec, PodTemplateSpec, ReplicationController},
    },
    apimachinery::pkg::{apis::meta::v1::ObjectMeta, util::intstr::IntOrString},
};
use trireme_controlloop::{
    Change, EventKind, Informer, ObjectKey, Recorder,
    informer::Watched,
    meta::{controller_of, is_deleting, namespace, uid},
};
use trireme_placement::{pod_summary::PodSummary, single_writer::must_not_run_twice, zones::ZonePolicy};

use super::policy::{ClusterPolicy, Policy, policy_annotations, problems};
use crate::{context::ControllerContext, replica_set::ReplicaOwner};

/// The owner of pods.
#[derive(Clone, Debug)]
pub enum Workload {
    ReplicaSet(Arc<ReplicaSet>, Option<Arc<Deployment>>),
    ReplicationController(Arc<ReplicationController>),
    StatefulSet(Arc<StatefulSet>),
}

impl Workload {
    /// Of the object that the pods name as their controller.
    pub fn owner(&self) -> &ObjectMeta {
        match self {
            Workload::ReplicaSet(set, _) => &set.metadata,
            Workload::ReplicationController(controller) => &controller.metadata,
            Workload::StatefulSet(set) => &set.metadata,
        }
    }

    /// Of the object that the user writes. A ReplicaSet keeps annotations that its Deployment no longer has.
    fn outermost(&self) -> &ObjectMeta {
        self.deployment().map_or(self.owner(), |deployment| &deployment.metadata)
    }

    fn deployment(&self) -> Option<&Deployment> {
        if let Workload::ReplicaSet(_, deployment) = self { deployment.as_deref() } else { None }
    }

    pub fn pod_spec(&self) -> Option<&PodSpec> {
        let template = match self {
            Workload::ReplicaSet(set, _) => set.template(),
            Workload::ReplicationController(controller) => controller.template(),
            Workload::StatefulSet(set) => set.spec.as_ref().map(|spec| &spec.template),
        };
        template?.spec.as_ref()
    }

    /// The number of replicas and `minReadySeconds`, if any of its pods can stand in for another one.
    fn interchangeable_replicas(&self) -> Option<(i32, i32)> {
        match self {
            Workload::ReplicaSet(set, _) => Some((set.replicas(), set.min_ready_seconds())),
            Workload::ReplicationController(controller) => Some((controller.replicas(), controller.min_ready_seconds())),
            Workload::StatefulSet(_) => None,
        }
    }

    pub fn replicas(&self) -> usize {
        self.interchangeable_replicas().and_then(|(replicas, _)| replicas.try_into().ok()).unwrap_or(0)
    }

    pub fn min_ready_seconds(&self) -> i32 {
        self.interchangeable_replicas().map_or(0, |(_, seconds)| seconds)
    }

    /// Whether the pod and its replacement may run at the same time.
    pub fn may_run_twice(&self, pod: &PodSummary) -> bool {
        self.interchangeable_replicas().is_some() && !is_deleting(self.owner()) && !must_not_run_twice(pod, self.deployment())
    }

    /// Whether it may have one pod more than its replicas.
    pub fn may_surge(&self) -> bool {
        let strategy = self.deployment().and_then(|deployment| deployment.spec.as_ref()?.strategy.as_ref());
        match strategy.and_then(|strategy| strategy.rolling_update.as_ref()?.max_surge.as_ref()) {
            Some(IntOrString::Int(pods)) => *pods > 0,
            Some(IntOrString::String(percent)) => percent.trim_start_matches('0') != "%",
            None => true,
        }
    }

    pub fn is_rolling_out(&self) -> bool {
        let Some(deployment) = self.deployment() else { return false };
        let replicas = deployment.spec.as_ref().and_then(|spec| spec.replicas).unwrap_or(1);
        let status = deployment.status.clone().unwrap_or_default();
        let is_observed = status.observed_generation >= deployment.metadata.generation;
        !is_observed || status.updated_replicas.unwrap_or(0) < replicas || usize::try_from(replicas) != Ok(self.replicas())
    }
}

pub struct Workloads {
    policies: Arc<Informer<ZonePolicy>>,
    namespaces: Arc<Informer<Namespace>>,
    deployments: Arc<Informer<Deployment>>,
    replica_sets: Arc<Informer<ReplicaSet>>,
    replication_controllers: Arc<Informer<ReplicationController>>,
    stateful_sets: Arc<Informer<StatefulSet>>,
}

impl Workloads {
    pub fn watch(context: &ControllerContext, policies: Arc<Informer<ZonePolicy>>) -> Workloads {
        let ControllerContext { informers, recorder, .. } = context;
        let workloads = Workloads {
            policies,
            namespaces: informers.get(),
            deployments: informers.get(),
            replica_sets: informers.get(),
            replication_controllers: informers.get(),
            stateful_sets: informers.get(),
        };
        warn_of_annotations(&workloads.namespaces, recorder, |_| None);
        warn_of_annotations(&workloads.deployments, recorder, |deployment| Some(&deployment.spec.as_ref()?.template));
        warn_of_annotations(&workloads.replica_sets, recorder, ReplicaSet::template);
        warn_of_annotations(&workloads.replication_controllers, recorder, ReplicationController::template);
        warn_of_annotations(&workloads.stateful_sets, recorder, |set| Some(&set.spec.as_ref()?.template));
        warn_of_annotations(&informers.get::<PodSummary>(), recorder, |_| None);
        warn_of_unread_annotations(&informers.get::<DaemonSet>(), recorder);
        warn_of_unread_annotations(&informers.get::<Job>(), recorder);
        warn_of_unread_annotations(&informers.get::<CronJob>(), recorder);
        workloads
    }

    pub async fn synced(&self) {
        tokio::join!(
            self.policies.synced(),
            self.namespaces.synced(),
            self.deployments.synced(),
            self.replica_sets.synced(),
            self.replication_controllers.synced(),
            self.stateful_sets.synced(),
        );
    }

    /// `None` for a pod without an owner, or with one of another kind.
    pub fn of(&self, pod: &PodSummary) -> Option<Workload> {
        match controller_of(&pod.metadata)?.kind.as_str() {
            "ReplicaSet" => self.with_deployment(owner_in(&self.replica_sets, &pod.metadata)?),
            "ReplicationController" => {
                owner_in(&self.replication_controllers, &pod.metadata).map(Workload::ReplicationController)
            }
            "StatefulSet" => owner_in(&self.stateful_sets, &pod.metadata).map(Workload::StatefulSet),
            _ => None,
        }
    }

    fn with_deployment(&self, set: Arc<ReplicaSet>) -> Option<Workload> {
        let has_deployment = controller_of(&set.metadata).is_some_and(|owner| owner.kind == "Deployment");
        let deployment = if has_deployment { Some(owner_in(&self.deployments, &set.metadata)?) } else { None };
        Some(Workload::ReplicaSet(set, deployment))
    }

    /// All ReplicaSets and ReplicationControllers.
    pub fn replicated(&self) -> Vec<Workload> {
        let sets = self.replica_sets.list().into_iter().filter_map(|set| self.with_deployment(set));
        sets.chain(self.replication_controllers.list().into_iter().map(Workload::ReplicationController)).collect()
    }

    pub fn cluster_policy(&self) -> ClusterPolicy {
        let policy = self.policies.get(&ObjectKey::new("", "default")).unwrap_or_default();
        ClusterPolicy::of(&policy.spec)
    }

    pub fn policy(&self, pod: &PodSummary, workload: Option<&Workload>) -> Policy {
        let namespace = self.namespaces.get(&ObjectKey::new("", namespace(&pod.metadata)));
        let widest_first =
            [namespace.as_ref().map(|namespace| &namespace.metadata), workload.map(Workload::outermost), Some(&pod.metadata)];
        widest_first.into_iter().flatten().fold(self.cluster_policy().for_pods, Policy::with)
    }
}

fn owner_in<K: Watched>(owners: &Informer<K>, dependent: &ObjectMeta) -> Option<Arc<K>> {
    let reference = controller_of(dependent)?;
    owners.get(&ObjectKey::new(namespace(dependent), &reference.name)).filter(|owner| uid(owner.meta()) == reference.uid)
}

/// Objects that have their annotations from a Deployment or from a template get no event of their own.
fn warn_of_annotations<K: Watched>(informer: &Informer<K>, recorder: &Recorder, template: fn(&K) -> Option<&PodTemplateSpec>) {
    let recorder = recorder.clone();
    informer.on_later_change(move |change| {
        let all_problems = |object: &K| {
            let of_template = template(object).and_then(|template| template.metadata.as_ref());
            std::iter::once(object.meta()).chain(of_template).flat_map(problems).collect::<Vec<String>>()
        };
        let object = change.object();
        let owner = controller_of(object.meta()).map(|owner| owner.kind.as_str());
        let known = match change {
            _ if matches!(owner, Some("Deployment" | "ReplicaSet" | "ReplicationController" | "StatefulSet")) => return,
            Change::Deleted(_) => return,
            Change::Added(_) => Vec::new(),
            Change::Updated { old, .. } => all_problems(old),
        };
        for problem in all_problems(object).into_iter().filter(|problem| !known.contains(problem)) {
            recorder.event(&**object, EventKind::Warning, "InvalidZonePolicy", problem);
        }
    });
}

/// For the kinds that are no [`Workload`].
fn warn_of_unread_annotations<K: Watched>(informer: &Informer<K>, recorder: &Recorder) {
    let recorder = recorder.clone();
    informer.on_later_change(move |change| {
        let known = match change {
            Change::Deleted(_) => return,
            Change::Added(_) => Vec::new(),
            Change::Updated { old, .. } => policy_annotations(old.meta()),
        };
        let object = change.object();
        for key in policy_annotations(object.meta()).into_iter().filter(|key| !known.contains(key)) {
            let message = format!("The annotation {key} has no effect here: set it in the pod template");
            recorder.event(&**object, EventKind::Warning, "InvalidZonePolicy", message);
        }
    });
}
