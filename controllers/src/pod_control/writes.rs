//! Creates and deletes pods, with expectations and events, and writes the status of their owner.

use std::sync::Arc;

use futures::future::join_all;
use k8s_openapi::api::core::v1::Pod;
use kube::api::{DeleteParams, Preconditions};
use trireme_controlloop::{
    ControllerError, EventKind, ObjectKey,
    claim::selector_matches,
    error::{Doing, is_conflict, is_namespace_terminating, is_not_found, message},
    meta::{is_deleting, name, namespace, uid},
    writes,
};
use trireme_placement::pod_summary::PodSummary;

use super::{
    control::PodControl,
    owner::{PodOwner, PodWrite},
};

/// The most pods that one reconcile creates or deletes (Kubernetes' burst).
pub const BURST_PODS: usize = 500;
/// The most pods that are created at once. Each may be as large as a request.
const MAX_BATCH_PODS: usize = 256;

/// Why a pod was not created or deleted.
#[derive(Debug, thiserror::Error)]
pub enum PodWriteError {
    #[error("the selector does not match the labels of the new pod")]
    SelectorMismatch,
    #[error("the pod template is missing")]
    NoTemplate,
    #[error("{}", message(.0))]
    Api(kube::Error),
}

/// The error keeps its text, without the prefix that [`ControllerError::Api`] would add, and never counts as a conflict.
impl From<PodWriteError> for ControllerError {
    fn from(error: PodWriteError) -> Self {
        Self::NotReady(error.to_string())
    }
}

impl<O: PodOwner> PodControl<O> {
    /// Creates the pods with a [`slow_start`]. Returns the first failure.
    pub async fn create(&self, owner: &O, mut pods: impl Iterator<Item = Pod>) -> Result<(), PodWriteError> {
        let Some(first) = pods.next() else { return Ok(()) };
        // A selector can contradict a label that the controller adds. Such pods would be released and replaced without end.
        if !selector_matches(&owner.selector(), first.metadata.labels.as_ref()) {
            let error = PodWriteError::SelectorMismatch;
            self.record(owner, PodWrite::Create, name(&first.metadata), Some(&error.to_string()));
            return Err(error);
        }
        self.recheck_at_timeout(owner);
        match slow_start(std::iter::once(first).chain(pods), |pod| self.create_one(owner, pod)).await {
            // The owner will be deleted soon.
            Err(failure) if is_namespace_terminating(&failure) => Ok(()),
            outcome => outcome.map_err(PodWriteError::Api),
        }
    }

    async fn create_one(&self, owner: &O, pod: Pod) -> Result<(), kube::Error> {
        self.expectations.expect_creations(uid(owner.meta()), 1);
        let created = writes::create(&self.client, namespace(owner.meta()), &pod).await.inspect_err(|failure| {
            self.expectations.creation_observed(uid(owner.meta()));
            if !is_namespace_terminating(failure) {
                self.record(owner, PodWrite::Create, name(&pod.metadata), Some(&message(failure)));
            }
        })?;
        self.record(owner, PodWrite::Create, &created, None);
        Ok(())
    }

    /// Deletes the pods at once, but never another pod with the same name. Returns the first failure.
    pub async fn delete(&self, owner: &O, pods: &[Arc<PodSummary>]) -> Result<(), PodWriteError> {
        join_all(pods.iter().map(|pod| self.delete_one(owner, pod))).await.into_iter().collect()
    }

    async fn delete_one(&self, owner: &O, pod: &PodSummary) -> Result<(), PodWriteError> {
        let owner_uid = uid(owner.meta());
        let pod_name = name(&pod.metadata);
        let pod_uid = uid(&pod.metadata);
        self.expectations.expect_deletions(owner_uid, [pod_uid.to_owned()]);
        // Deleting a terminating pod again causes no event that would end the expectation.
        if self.pods.get(&ObjectKey::of(pod)).is_none_or(|cached| is_deleting(&cached.metadata)) {
            self.expectations.deletion_observed(owner_uid, pod_uid);
            return Ok(());
        }
        let only_this_one =
            DeleteParams::default().preconditions(Preconditions { uid: Some(pod_uid.to_owned()), resource_version: None });
        let Err(failure) = writes::delete(&self.client, pod, &only_this_one).await else {
            self.record(owner, PodWrite::Delete, pod_name, None);
            return Ok(());
        };
        self.expectations.deletion_observed(owner_uid, pod_uid);
        // The pod is gone, or another pod has its name.
        if is_not_found(&failure) || is_conflict(&failure) {
            return Ok(());
        }

        self.record(owner, PodWrite::Delete, pod_name, Some(&message(&failure)));
        Err(PodWriteError::Api(failure))
    }

    /// Fails with a conflict if the owner has changed since it was cached.
    pub async fn write_status(&self, owner: &O) -> Result<(), ControllerError> {
        let name = name(owner.meta());
        match writes::replace_status(&self.client, owner).await {
            Err(failure) if is_not_found(&failure) => Ok(()),
            outcome => outcome.doing(|| format!("writing the status of {name}")),
        }
    }

    /// Records the event about a write to a pod.
    pub fn record(&self, owner: &O, write: PodWrite, pod: &str, failure: Option<&str>) {
        let (kind, reason) = match (write, failure) {
            (PodWrite::Create, None) => (EventKind::Normal, "SuccessfulCreate"),
            (PodWrite::Delete, None) => (EventKind::Normal, "SuccessfulDelete"),
            (PodWrite::Create, Some(_)) => (EventKind::Warning, "FailedCreate"),
            (PodWrite::Delete, Some(_)) => (EventKind::Warning, "FailedDelete"),
        };
        self.recorder.event(owner, kind, reason, owner.event_message(write, pod, failure));
    }
}

/// Writes the items in batches of 1, 2, 4, … and stops after a batch with a failure, so that a pod that a quota or a webhook
/// refuses is refused once and not five hundred times.
pub async fn slow_start<T, E, F: Future<Output = Result<(), E>>>(
    mut items: impl Iterator<Item = T>,
    write: impl Fn(T) -> F,
) -> Result<(), E> {
    let mut size = 1;
    loop {
        let batch: Vec<F> = items.by_ref().take(size).map(&write).collect();
        if batch.is_empty() {
            return Ok(());
        }
        join_all(batch).await.into_iter().collect::<Result<(), E>>()?;
        size = MAX_BATCH_PODS.min(size * 2);
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::ready};

    use super::*;

    #[tokio::test]
    async fn batches_double_and_add_up_until_one_fails() {
        for (refused, expected) in [(0, 1), (1, 3), (3, 7), (6, 7), (7, 15), (511, 767), (2_000, 2_000)] {
            let attempts = Cell::new(0);
            let write = |item| {
                attempts.set(attempts.get() + 1);
                ready(if item == refused { Err(()) } else { Ok(()) })
            };
            assert_eq!((slow_start(0..2_000, write).await.is_ok(), attempts.get()), (refused == 2_000, expected));
        }
    }
}
