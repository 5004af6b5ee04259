//! What a Job writes into its pods and reads from them: the tracking finalizer, the index, and the index's earlier failures.

use jiff::Timestamp;
use k8s_openapi::{
    api::{
        batch::v1::{Job, JobSpec},
        core::v1::{EnvVar, EnvVarSource, ObjectFieldSelector, Pod},
    },
    apimachinery::pkg::apis::meta::v1::LabelSelector,
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::json;
use trireme_controlloop::{
    ControllerError,
    error::{Doing, is_not_found},
    meta::name,
};
use trireme_placement::pod_summary::{ContainerStatusSummary, PodSummary};

use crate::{
    common::{deadline::plus_seconds, pod_status::ready_condition},
    pod_control::{PodOwner, pod_from_template},
};

/// Keeps a pod until its Job has recorded how it ended.
pub const TRACKING_FINALIZER: &str = "batch.kubernetes.io/job-tracking";
const INDEX: &str = "batch.kubernetes.io/job-completion-index";
const COUNTED_FAILURES: &str = "batch.kubernetes.io/job-index-failure-count";
const IGNORED_FAILURES: &str = "batch.kubernetes.io/job-index-ignored-failure-count";
const INDEX_VARIABLE: &str = "JOB_COMPLETION_INDEX";
/// The API server cuts a longer `generateName`, which would remove the index.
const MAX_PREFIX_BYTES: usize = 58;

impl PodOwner for Job {
    fn selector(&self) -> LabelSelector {
        self.spec.as_ref().and_then(|spec| spec.selector.clone()).unwrap_or_default()
    }
}

/// Whether `managedBy` leaves the Job and its pods to another controller.
pub fn is_managed_elsewhere(job: &Job) -> bool {
    job.spec.as_ref().and_then(|spec| spec.managed_by.as_deref()).is_some_and(|name| name != "kubernetes.io/job-controller")
}

/// How often an index has failed before a pod.
#[derive(Clone, Copy, Debug, Default)]
pub struct IndexFailures {
    pub counted: i64,
    pub ignored: i64,
}

impl IndexFailures {
    pub fn before(pod: &PodSummary) -> Self {
        Self { counted: number(pod, COUNTED_FAILURES).unwrap_or(0), ignored: number(pod, IGNORED_FAILURES).unwrap_or(0) }
    }

    pub fn total(self) -> i64 {
        self.counted + self.ignored
    }
}

/// A pod to create.
#[derive(Clone, Copy, Debug, Default)]
pub struct NewPod {
    pub index: Option<i64>,
    pub failures: IndexFailures,
}

impl NewPod {
    pub fn build(self, job: &Job, spec: &JobSpec) -> Pod {
        let mut pod = pod_from_template(job, &spec.template);
        pod.finalizers_mut().retain(|finalizer| finalizer != TRACKING_FINALIZER);
        pod.finalizers_mut().push(TRACKING_FINALIZER.to_owned());
        if let Some(index) = self.index {
            set_index(&mut pod, name(&job.metadata), index);
        }
        if spec.backoff_limit_per_index.is_some() {
            pod.annotations_mut().insert(COUNTED_FAILURES.to_owned(), self.failures.counted.to_string());
        }
        if self.failures.ignored > 0 {
            pod.annotations_mut().insert(IGNORED_FAILURES.to_owned(), self.failures.ignored.to_string());
        }
        pod
    }
}

fn set_index(pod: &mut Pod, job: &str, index: i64) {
    let suffix = format!("-{index}-");
    pod.metadata.generate_name = Some(job.chars().take(MAX_PREFIX_BYTES - suffix.len()).chain(suffix.chars()).collect());
    pod.labels_mut().insert(INDEX.to_owned(), index.to_string());
    pod.annotations_mut().insert(INDEX.to_owned(), index.to_string());
    let spec = pod.spec.get_or_insert_default();
    spec.hostname = Some(format!("{job}-{index}"));
    let field = ObjectFieldSelector { api_version: None, field_path: format!("metadata.labels['{INDEX}']") };
    let source = EnvVarSource { field_ref: Some(field), ..EnvVarSource::default() };
    for container in spec.init_containers.iter_mut().flatten().chain(&mut spec.containers) {
        let variables = container.env.get_or_insert_default();
        if variables.iter().all(|variable| variable.name != INDEX_VARIABLE) {
            variables.push(EnvVar { name: INDEX_VARIABLE.to_owned(), value: None, value_from: Some(source.clone()) });
        }
    }
}

fn number(pod: &PodSummary, annotation: &str) -> Option<i64> {
    pod.annotations().get(annotation)?.parse::<u32>().ok().map(i64::from)
}

pub fn index_of(pod: &PodSummary) -> Option<i64> {
    number(pod, INDEX)
}

/// The init containers come last.
pub fn container_statuses(pod: &PodSummary) -> impl Iterator<Item = &ContainerStatusSummary> {
    pod.status.iter().flat_map(|status| status.container_statuses.iter().chain(&status.init_container_statuses).flatten())
}

/// When the pod ended or was told to end, as well as it is known.
pub fn end_time(pod: &PodSummary) -> Timestamp {
    let meta = &pod.metadata;
    let exits = container_statuses(pod).filter_map(|status| Some(status.state.terminated.as_ref()?.finished_at.as_ref()?.0));
    let unready = ready_condition(pod).filter(|ready| ready.status == "False").and_then(|it| it.last_transition_time.as_ref());
    let grace = meta.deletion_grace_period_seconds.unwrap_or(0);
    let deleted = meta.deletion_timestamp.as_ref().map(|end| plus_seconds(end.0, grace.saturating_neg()));
    exits.chain(deleted).chain(unready.into_iter().chain(&meta.creation_timestamp).map(|time| time.0)).max().unwrap_or_default()
}

pub fn is_tracked(pod: &PodSummary) -> bool {
    pod.finalizers().iter().any(|finalizer| finalizer == TRACKING_FINALIZER)
}

/// A write to an existing pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PodChange {
    Track,
    Untrack,
    /// The finalizer is removed first, so that the deletion does not count as a failure.
    Delete,
}

/// Adds or removes the finalizer as `change` needs it. Fails with a conflict if the pod has changed, because it may have ended.
pub async fn write_finalizer(api: &Api<PodSummary>, pod: &PodSummary, change: PodChange) -> Result<(), ControllerError> {
    let wanted = (change == PodChange::Track).then_some(TRACKING_FINALIZER);
    if wanted.is_some() == is_tracked(pod) {
        return Ok(());
    }
    let others = pod.finalizers().iter().map(String::as_str).filter(|finalizer| *finalizer != TRACKING_FINALIZER);
    let finalizers: Vec<&str> = others.chain(wanted).collect();
    let patch = json!({"metadata": {"resourceVersion": pod.metadata.resource_version, "finalizers": finalizers}});
    match api.patch(name(&pod.metadata), &PatchParams::default(), &Patch::Merge(patch)).await {
        Err(failure) if is_not_found(&failure) => Ok(()),
        outcome => outcome.map(drop).doing(|| format!("writing the finalizers of pod {}", name(&pod.metadata))),
    }
}
