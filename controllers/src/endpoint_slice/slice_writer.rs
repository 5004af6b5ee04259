//! Writes planned changes of EndpointSlices, and remembers them until the cache shows them.

use std::{collections::HashMap, sync::Arc, time::Duration};

use k8s_openapi::api::discovery::v1::EndpointSlice;
use kube::{
    Api, Client,
    api::{DeleteParams, PostParams, Preconditions},
};
use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_controlloop::{
    Change, ControllerError, Informer, ObjectKey,
    error::{Doing, is_namespace_terminating, is_not_found},
    meta::{is_deleting, name, revision, uid},
};

use super::plan::Plan;

/// How long to wait for the cache to show a write, if no change triggers a reconcile before.
pub const CACHE_RECHECK_DELAY: Duration = Duration::from_secs(1);
/// How long to wait in all. The slice may have been deleted before the watch showed it.
const CACHE_TIMEOUT: Duration = Duration::from_secs(5);

/// What the cache has to show after a write.
enum ExpectedState {
    Version(u64),
    Deleted,
}

/// Writes to the slices of one Service that the cache may not show yet.
struct Outstanding {
    since: Instant,
    slices: HashMap<String, ExpectedState>,
    /// Whether a reconcile was put off until the cache shows the writes.
    is_awaited: bool,
}

/// What a change of a slice in the cache means for its Service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SliceChange {
    /// The cache shows a write of this controller.
    Own,
    /// The same, and a reconcile waits for it.
    Awaited,
    /// Probably somebody else has changed the slice.
    Foreign,
}

/// Writes the slices of one controller.
pub struct SliceWriter {
    client: Client,
    slices: Arc<Informer<EndpointSlice>>,
    by_service: Mutex<HashMap<ObjectKey, Outstanding>>,
}

impl SliceWriter {
    pub fn new(client: Client, slices: Arc<Informer<EndpointSlice>>) -> Self {
        Self { client, slices, by_service: Mutex::default() }
    }

    /// Whether the cache shows everything that was written for the Service. A plan from an older cache would write it twice.
    pub fn is_cache_current(&self, service: &ObjectKey) -> bool {
        let mut by_service = self.by_service.lock();
        let Some(writes) = by_service.get_mut(service) else { return true };
        writes.slices.retain(|slice, expected| {
            let cached = self.slices.get(&ObjectKey::new(service.namespace.clone(), slice.clone()));
            match expected {
                ExpectedState::Version(version) => cached.is_none_or(|slice| revision(&slice.metadata) < *version),
                ExpectedState::Deleted => cached.is_some_and(|slice| !is_deleting(&slice.metadata)),
            }
        });
        let is_current = writes.slices.is_empty() || writes.since.elapsed() > CACHE_TIMEOUT;
        writes.is_awaited = !is_current;
        if is_current {
            by_service.remove(service);
        }
        is_current
    }

    /// Compares a change in the cache with what was written for the Service. A write may reach the cache before its response
    /// comes.
    pub fn classify(&self, service: &ObjectKey, change: &Change<EndpointSlice>) -> SliceChange {
        let by_service = self.by_service.lock();
        let Some(writes) = by_service.get(service) else { return SliceChange::Foreign };
        let is_own = match (change, writes.slices.get(name(&change.object().metadata))) {
            (Change::Deleted(_), Some(ExpectedState::Deleted)) => true,
            (Change::Added(slice) | Change::Updated { new: slice, .. }, Some(ExpectedState::Version(version))) => {
                revision(&slice.metadata) <= *version
            }
            _ => false,
        };
        match (writes.is_awaited, is_own) {
            (true, _) => SliceChange::Awaited,
            (false, true) => SliceChange::Own,
            (false, false) => SliceChange::Foreign,
        }
    }

    /// To be called when the Service is deleted.
    pub fn forget(&self, service: &ObjectKey) {
        self.by_service.lock().remove(service);
    }

    fn expect_state(&self, service: &ObjectKey, slice: &str, expected: ExpectedState) {
        let mut by_service = self.by_service.lock();
        let writes = by_service.entry(service.clone()).or_insert_with(|| Outstanding {
            since: Instant::now(),
            slices: HashMap::new(),
            is_awaited: false,
        });
        writes.slices.insert(slice.to_owned(), expected);
    }

    /// Writes the plan for the slices of a Service.
    ///
    /// # Errors
    /// When a write fails. The writes before it are not repeated by the next plan.
    pub async fn apply(&self, service: &ObjectKey, plan: Plan) -> Result<(), ControllerError> {
        let api: Api<EndpointSlice> = Api::namespaced(self.client.clone(), &service.namespace);
        // Create first: an endpoint may be in two slices for a moment, but must not be in none.
        for slice in &plan.create {
            match api.create(&PostParams::default(), slice).await {
                Ok(created) => {
                    self.expect_state(service, name(&created.metadata), ExpectedState::Version(revision(&created.metadata)));
                }
                Err(failure) if is_namespace_terminating(&failure) => return Ok(()),
                Err(failure) => return Err(failure).doing(|| format!("creating a slice of {service}")),
            }
        }
        for slice in &plan.update {
            let slice_name = name(&slice.metadata);
            let updated = api.replace(slice_name, &PostParams::default(), slice).await;
            let updated = updated.doing(|| format!("updating slice {slice_name} of {service}"))?;
            self.expect_state(service, slice_name, ExpectedState::Version(revision(&updated.metadata)));
        }
        for slice in &plan.delete {
            let slice_name = name(&slice.metadata);
            let only_this_one = Preconditions { uid: Some(uid(&slice.metadata).to_owned()), resource_version: None };
            match api.delete(slice_name, &DeleteParams::default().preconditions(only_this_one)).await {
                Err(failure) if is_not_found(&failure) => {}
                outcome => {
                    outcome.map(drop).doing(|| format!("deleting slice {slice_name} of {service}"))?;
                    self.expect_state(service, slice_name, ExpectedState::Deleted);
                }
            }
        }
        Ok(())
    }
}
