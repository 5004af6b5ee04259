//! Finds the PersistentVolumes behind the claims and ephemeral volumes of a pod, and checks that the pod may use them here.

use std::{collections::BTreeMap, path::Path, time::Duration};

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod, Volume};
use kube::{Api, Client, ResourceExt};
use tokio::time::{Instant, timeout_at};
use trireme_controlloop::error::message;
use trireme_placement::{
    nodes::NodeTerm,
    volumes::{
        ClaimExt, PvcNotOwned, VolumeExt, check_ephemeral_owner,
        migration::{MigrationError, translate_object},
    },
};

use super::{
    provisioner::{ProvisionError, Provisioner},
    record::{ClaimedVolume, VolumeRecord},
};
use crate::pod::model::spec;

/// For all claims of a pod together. Its worker does nothing else meanwhile.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
/// The first mount of a claim reads the records of all pods.
const MAX_CLAIMS: usize = 256;
const GROUP_ANNOTATION: &str = "pv.beta.kubernetes.io/gid";
const PROTECTION_FINALIZER: &str = "kubernetes.io/pvc-protection";

/// Why a pod cannot use one of its claims. The message appears in the event `FailedMount`.
#[derive(Debug, thiserror::Error)]
#[error("error processing PVC {namespace}/{name}: {problem}")]
pub struct ClaimError {
    namespace: String,
    name: String,
    problem: ClaimProblem,
}

#[derive(Debug, thiserror::Error)]
enum ClaimProblem {
    #[error("a pod can have at most {MAX_CLAIMS} claims")]
    TooManyClaims,
    #[error("the API server did not respond in time")]
    Timeout,
    #[error("failed to fetch {object} from API server: {}", message(.cause))]
    Api { object: &'static str, cause: Box<kube::Error> },
    /// The claim of an ephemeral volume was not created for this pod. The scheduler reports the same message.
    #[error(transparent)]
    NotOwnedByPod(PvcNotOwned),
    #[error("PVC is being deleted")]
    BeingDeleted,
    #[error("PVC is not bound")]
    NotBound,
    #[error("PV {volume} is not bound to this claim")]
    BoundToOtherClaim { volume: String },
    #[error("NodeAffinity check failed for volume {volume:?}: no matching NodeSelectorTerms")]
    NodeAffinity { volume: String },
    #[error(transparent)]
    Migration(#[from] MigrationError),
    #[error(transparent)]
    Provision(#[from] ProvisionError),
}

impl ClaimProblem {
    fn fetching(object: &'static str) -> impl FnOnce(kube::Error) -> Self {
        move |cause| Self::Api { object, cause: Box::new(cause) }
    }
}

pub struct Claims<'a> {
    pub client: &'a Client,
    pub node: &'a str,
    pub data_dir: &'a Path,
    pub provisioner: &'a Provisioner,
    pub pod: &'a Pod,
}

impl Claims<'_> {
    /// Finds the PersistentVolume of each claim. The keys of the result are the names of the pod's volumes.
    ///
    /// A volume that is already set up needs no request, so containers restart even when no master responds.
    pub async fn resolve(&self) -> BTreeMap<String, Result<ClaimedVolume, ClaimError>> {
        let uid = self.pod.uid().unwrap_or_default();
        let deadline = Instant::now() + FETCH_TIMEOUT;
        let mut found = BTreeMap::new();
        for volume in spec(self.pod).volumes.iter().flatten() {
            let name = match (&volume.persistent_volume_claim, &volume.ephemeral) {
                (Some(source), _) => source.claim_name.clone(),
                (_, Some(_)) => format!("{}-{}", self.pod.name_any(), volume.name),
                _ => continue,
            };
            let claimed = match VolumeRecord::load(self.data_dir, &uid, &volume.name) {
                Ok(Some(VolumeRecord { claim: Some(known), is_ready: true, .. })) => Ok(known),
                _ if found.len() >= MAX_CLAIMS => Err(ClaimProblem::TooManyClaims),
                _ => timeout_at(deadline, Box::pin(self.fetch(volume, &name))).await.unwrap_or(Err(ClaimProblem::Timeout)),
            };
            let claimed =
                claimed.map_err(|problem| ClaimError { namespace: self.pod.namespace().unwrap_or_default(), name, problem });
            found.insert(volume.name.clone(), claimed);
        }
        found
    }

    async fn fetch(&self, volume: &Volume, name: &str) -> Result<ClaimedVolume, ClaimProblem> {
        let claims = Api::namespaced(self.client.clone(), &self.pod.namespace().unwrap_or_default());
        let claim = claims.get(name).await.map_err(ClaimProblem::fetching("PVC"))?;
        let volume_name = bound_volume(self.pod, volume, &claim)?;
        let persistent = Api::all(self.client.clone()).get(volume_name).await.map_err(ClaimProblem::fetching("PV"))?;
        let node = Api::all(self.client.clone()).get(self.node).await.map_err(ClaimProblem::fetching("the node"))?;
        check_volume(&persistent, &claim, &node)?;
        let translated = translate_object(&persistent).transpose()?;
        let mut spec = Box::new(translated.or_else(|| persistent.spec.clone()).unwrap_or_default());
        if let Some(dir) = self.provisioner.prepare(&persistent, &claim).await? {
            spec.local.get_or_insert_default().path = dir.to_string_lossy().into_owned();
        }
        let group = persistent.annotations().get(GROUP_ANNOTATION).and_then(|group| group.parse().ok());
        Ok(ClaimedVolume { claim_name: name.to_owned(), volume_name: volume_name.to_owned(), spec, group })
    }
}

fn bound_volume<'a>(pod: &Pod, volume: &Volume, claim: &'a PersistentVolumeClaim) -> Result<&'a str, ClaimProblem> {
    if volume.ephemeral.is_some() {
        check_ephemeral_owner(claim, &pod.name_any(), &pod.uid().unwrap_or_default()).map_err(ClaimProblem::NotOwnedByPod)?;
    }
    if claim.metadata.deletion_timestamp.is_some() && !claim.finalizers().iter().any(|name| name == PROTECTION_FINALIZER) {
        return Err(ClaimProblem::BeingDeleted);
    }
    if claim.phase() != "Bound" {
        return Err(ClaimProblem::NotBound);
    }
    claim.volume_name().ok_or(ClaimProblem::NotBound)
}

/// Checks that the volume belongs to the claim and may be used on this node. Neither can be taken for granted: the author of a
/// claim can name any volume, and the author of a pod any node.
fn check_volume(volume: &PersistentVolume, claim: &PersistentVolumeClaim, node: &Node) -> Result<(), ClaimProblem> {
    let name = volume.name_any();
    let spec = volume.spec.as_ref();
    if volume.claim_uid() != claim.metadata.uid.as_deref() {
        return Err(ClaimProblem::BoundToOtherClaim { volume: name });
    }
    let matches = |term| NodeTerm::new(term).matches(&node.name_any(), node.labels());
    match spec.and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref()) {
        Some(required) if !required.node_selector_terms.iter().any(matches) => Err(ClaimProblem::NodeAffinity { volume: name }),
        _ => Ok(()),
    }
}
