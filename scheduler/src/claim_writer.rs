//! The scheduler's writes to ResourceClaims. Each request names the resourceVersion that it was planned for, so one that is late
//! cannot take effect after a later one.

use std::{
    hash::{BuildHasher, BuildHasherDefault, DefaultHasher},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::{core::v1::Pod, resource::v1::ResourceClaim};
use kube::{
    Api, Client,
    api::{DeleteParams, Patch, PatchParams, PostParams, Preconditions},
};
use serde_json::{Value, json};
use tokio::sync::Mutex;
use trireme_controlloop::{
    ObjectKey,
    error::{is_conflict, is_not_found},
    meta::{revision, uid},
};
use trireme_primitives::clock::Clock;

use crate::{
    devices::{
        error::ResourceClaimError,
        writes::{ClaimOutcome, ClaimRelease, ClaimRequest, ClaimWrite, ReleaseCause},
    },
    pod::PodInfo,
};

/// The delay before a request without a response is sent again.
pub const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How often a claim is read or written for one change. Without conflicts it takes at most four.
const MAX_ROUNDS: usize = 24;
/// Claims share this many locks.
const LOCKS: usize = 1024;

/// Whether a request that failed with this error may have been applied.
pub fn may_be_applied(error: &kube::Error) -> bool {
    match error {
        kube::Error::Api(status) => status.code == 504,
        _ => true,
    }
}

/// Whether the same request may succeed later. Such an error says nothing about the outcome of an earlier attempt.
pub fn is_temporary(error: &kube::Error) -> bool {
    !matches!(error, kube::Error::Api(status) if status.code < 500 && status.code != 429)
}

/// Cheap to clone.
#[derive(Clone)]
pub struct ClaimWriter {
    client: Client,
    clock: Arc<dyn Clock>,
    /// Serializes the writes for the pods that share a claim. Otherwise each write would make all the others conflict.
    locks: Arc<[Mutex<()>]>,
}

impl ClaimWriter {
    pub fn new(client: Client, clock: Arc<dyn Clock>) -> Self {
        Self { client, clock, locks: (0..LOCKS).map(|_| Mutex::new(())).collect() }
    }

    /// Returns the outcome of each write, and why the pod cannot be bound.
    pub async fn reserve(&self, pod: &PodInfo, writes: &[ClaimWrite]) -> (Vec<ClaimOutcome>, Result<(), ResourceClaimError>) {
        let mut outcomes = vec![ClaimOutcome::Untouched; writes.len()];
        for (position, write) in writes.iter().enumerate() {
            let mut change = self.change(write.key());
            let result = self.reserve_one(&mut change, pod, write).await;
            outcomes[position] = change.outcome;
            if result.is_err() {
                return (outcomes, result);
            }
        }
        (outcomes, Ok(()))
    }

    async fn reserve_one(
        &self,
        change: &mut ClaimChange<'_>,
        pod: &PodInfo,
        write: &ClaimWrite,
    ) -> Result<(), ResourceClaimError> {
        let key = write.key();
        let is_extended = write.claim.metadata.uid.is_none();
        let known = if is_extended {
            let created = change.api.create(&PostParams::default(), &write.claim).await;
            created.map_err(|error| ResourceClaimError::Create { claim: key.clone(), cause: Box::new(error) })?
        } else {
            (*write.claim).clone()
        };
        let claim_uid = known.metadata.uid.clone();
        let plan = |current: &ResourceClaim| {
            if current.metadata.uid == claim_uid {
                write.next_request(current, pod, self.clock.now())
            } else {
                Err(ResourceClaimError::Deleted(write.key()))
            }
        };
        if !change.run(Some(known), plan).await? {
            return Err(ResourceClaimError::Deleted(write.key()));
        }
        if is_extended {
            let status = json!({ "resourceClaimName": key.name, "requestMappings": write.mappings });
            let patched = self.set_extended_status(pod, status).await;
            patched.map_err(|error| ResourceClaimError::UpdatePodStatus { pod: pod.full_name(), cause: Box::new(error) })?;
        }
        Ok(())
    }

    /// # Errors
    /// The first failure. The claims then stay reserved, and the pod's next attempt or the claims' controller deals with them.
    pub async fn release(&self, pod: &PodInfo, claims: &[ClaimRelease]) -> Result<(), ResourceClaimError> {
        let found =
            self.pods(pod).get_opt(&pod.name).await.map_err(|error| ResourceClaimError::ReleaseFromPod(Box::new(error)))?;
        let found = found.filter(|found| uid(&found.metadata) == &*pod.uid);
        // Another client has bound it, which is why the scheduler's binding has failed.
        if found.iter().filter_map(|found| found.spec.as_ref()?.node_name.as_ref()).any(|node| !node.is_empty()) {
            return Ok(());
        }
        let names_claim = found.and_then(|found| found.status?.extended_resource_claim_status).is_some();
        if names_claim && claims.iter().any(|claim| claim.cause == ReleaseCause::Extended) {
            self.set_extended_status(pod, Value::Null)
                .await
                .map_err(|error| ResourceClaimError::ReleaseFromPod(Box::new(error)))?;
        }
        for claim in claims {
            self.change(claim.key.clone()).run(None, |current| Ok(claim.next_request(current, pod))).await?;
        }
        Ok(())
    }

    fn pods(&self, pod: &PodInfo) -> Api<Pod> {
        Api::namespaced(self.client.clone(), pod.namespace())
    }

    async fn set_extended_status(&self, pod: &PodInfo, status: Value) -> Result<(), kube::Error> {
        let patch = json!({ "metadata": { "uid": &*pod.uid }, "status": { "extendedResourceClaimStatus": status } });
        self.pods(pod).patch_status(&pod.name, &PatchParams::default(), &Patch::Merge(patch)).await.map(drop)
    }

    fn change(&self, key: ObjectKey) -> ClaimChange<'_> {
        let lock = &self.locks[BuildHasherDefault::<DefaultHasher>::default().hash_one(&key) as usize % LOCKS];
        let api = Api::namespaced(self.client.clone(), &key.namespace);
        ClaimChange { api, key, lock, is_in_doubt: false, outcome: ClaimOutcome::Untouched }
    }
}

/// The requests for one claim.
struct ClaimChange<'a> {
    api: Api<ResourceClaim>,
    key: ObjectKey,
    lock: &'a Mutex<()>,
    /// Whether a request got no response, and the claim has not been seen since. The change must not end before that.
    is_in_doubt: bool,
    outcome: ClaimOutcome,
}

impl ClaimChange<'_> {
    /// Sends the requests that `plan` derives from the claim's current state until it returns `Done`, and reads the claim again
    /// after each conflict. `cached` saves the first read if it is current. Returns whether the claim still exists.
    ///
    /// After a request with an unknown outcome, this does not return before it has seen the claim again.
    async fn run(
        &mut self,
        cached: Option<ResourceClaim>,
        plan: impl Fn(&ResourceClaim) -> Result<ClaimRequest, ResourceClaimError>,
    ) -> Result<bool, ResourceClaimError> {
        let _guard = self.lock.lock().await;
        let first = cached.and_then(|cached| plan(&cached).ok()).filter(|request| !matches!(request, ClaimRequest::Done));
        let mut request = match first {
            Some(request) => request,
            None => match self.read().await? {
                Some(current) => plan(&current)?,
                None => return Ok(false),
            },
        };
        for _ in 0..MAX_ROUNDS {
            if matches!(request, ClaimRequest::Done) {
                return Ok(true);
            }
            // A refusal that follows an unknown outcome is an error only if the earlier attempt turns out not to be applied.
            let (current, refusal) = match self.send(&request).await {
                Ok(current) => (current, None),
                Err(error) if is_conflict(&error) || is_not_found(&error) => (self.read().await?, None),
                Err(error) if self.is_in_doubt => (self.read().await?, Some(error)),
                Err(error) => return Err(self.update_error(error)),
            };
            let Some(current) = current else { return Ok(false) };
            request = plan(&current)?;
            if let Some(error) = refusal
                && !matches!(request, ClaimRequest::Done)
            {
                return Err(self.update_error(error));
            }
        }
        Err(ResourceClaimError::TooManyConflicts(self.key.clone()))
    }

    fn update_error(&self, error: kube::Error) -> ResourceClaimError {
        ResourceClaimError::Update { claim: self.key.clone(), cause: Box::new(error) }
    }

    fn note(&mut self, current: Option<&ResourceClaim>) {
        self.is_in_doubt = false;
        if let Some(current) = current {
            self.outcome = ClaimOutcome::Seen { uid: uid(&current.metadata).to_owned(), version: revision(&current.metadata) };
        }
    }

    async fn read(&mut self) -> Result<Option<ResourceClaim>, ResourceClaimError> {
        loop {
            match self.api.get_opt(&self.key.name).await {
                Ok(current) => {
                    self.note(current.as_ref());
                    return Ok(current);
                }
                Err(_) if self.is_in_doubt => tokio::time::sleep(RETRY_DELAY).await,
                Err(error) => return Err(self.update_error(error)),
            }
        }
    }

    /// A request without a response is sent again until the API server accepts or refuses it.
    async fn send(&mut self, request: &ClaimRequest) -> Result<Option<ResourceClaim>, kube::Error> {
        let parameters = PostParams::default();
        loop {
            let name = &self.key.name;
            let result = match request {
                ClaimRequest::Update(claim) => self.api.replace(name, &parameters, claim).await.map(Some),
                ClaimRequest::UpdateStatus(claim) => self.api.replace_status(name, &parameters, claim).await.map(Some),
                ClaimRequest::Delete(claim) => {
                    let resource_version = claim.metadata.resource_version.clone();
                    let preconditions = Some(Preconditions { uid: claim.metadata.uid.clone(), resource_version });
                    self.api.delete(name, &DeleteParams { preconditions, ..DeleteParams::default() }).await.map(|_| None)
                }
                ClaimRequest::Done => self.api.get_opt(name).await,
            };
            match result {
                Ok(current) => {
                    self.note(current.as_ref());
                    return Ok(current);
                }
                Err(error) if may_be_applied(&error) || self.is_in_doubt && is_temporary(&error) => {
                    tracing::warn!(claim = %self.key, %error, "no response to a write of a claim; retrying");
                    self.is_in_doubt = true;
                    tokio::time::sleep(RETRY_DELAY).await;
                }
                Err(error) => return Err(error),
            }
        }
    }
}
