//! Removes the tracking finalizer from pods that no Job will count, so that they can be deleted.

use std::sync::Arc;

use futures::future::BoxFuture;
use k8s_openapi::api::batch::v1::Job;
use kube::{Api, Client};
use trireme_controlloop::{
    Change, ControllerError, Next, ObjectKey, WorkQueue,
    error::Doing,
    meta::{controller_of, uid},
};
use trireme_placement::pod_summary::PodSummary;
use trireme_primitives::names::is_dns1123_subdomain;

use super::{
    conditions::terminal_condition,
    pods::{PodChange, is_managed_elsewhere, is_tracked, write_finalizer},
};
use crate::{context::ControllerContext, pod_control::PodControl};

struct Orphans {
    client: Client,
    control: Arc<PodControl<Job>>,
    /// Has the keys of pods.
    queue: Arc<WorkQueue<ObjectKey>>,
}

pub fn start(context: &ControllerContext, control: Arc<PodControl<Job>>) -> BoxFuture<'static, ()> {
    let orphans =
        Arc::new(Orphans { client: context.client.clone(), control, queue: WorkQueue::new("job-orphans", context.seed) });
    context
        .control_loop(&orphans, &orphans.queue)
        .on(&orphans.control.owners, Orphans::job_changed)
        .on(&orphans.control.pods, |orphans, change| orphans.queue_if_orphaned(change.object()))
        .run(|orphans, key| async move { orphans.reconcile(&key).await })
}

impl Orphans {
    fn job_changed(&self, change: &Change<Job>) {
        if matches!(change, Change::Deleted(_)) || terminal_condition(change.object()).is_some() {
            for pod in self.control.pods.controlled_by(uid(&change.object().metadata)).iter() {
                self.queue_if_orphaned(pod);
            }
        }
    }

    fn queue_if_orphaned(&self, pod: &PodSummary) {
        if self.is_orphaned(pod) {
            self.queue.add(ObjectKey::of(pod));
        }
    }

    fn is_orphaned(&self, pod: &PodSummary) -> bool {
        is_tracked(pod)
            && controller_of(&pod.metadata).is_none_or(|owner| owner.api_version == "batch/v1" && owner.kind == "Job")
            && self.control.owner_of(&pod.metadata).is_none_or(|job| has_stopped_counting(&job))
    }

    async fn reconcile(&self, key: &ObjectKey) -> Result<Next, ControllerError> {
        let Some(pod) = self.control.pods.get(key).filter(|pod| self.is_orphaned(pod)) else { return Ok(Next::Done) };
        // The cache may not have the Job yet.
        if let Some(owner) = controller_of(&pod.metadata).filter(|owner| is_dns1123_subdomain(&owner.name).is_empty()) {
            let jobs: Api<Job> = Api::namespaced(self.client.clone(), &key.namespace);
            let job = jobs.get_opt(&owner.name).await.doing(|| format!("reading the job of pod {key}"))?;
            if job.is_some_and(|job| uid(&job.metadata) == owner.uid && !has_stopped_counting(&job)) {
                return Ok(Next::Retry);
            }
        }
        write_finalizer(&Api::namespaced(self.client.clone(), &key.namespace), &pod, PodChange::Untrack).await?;
        Ok(Next::Done)
    }
}

fn has_stopped_counting(job: &Job) -> bool {
    terminal_condition(job).is_some() && !is_managed_elsewhere(job)
}
