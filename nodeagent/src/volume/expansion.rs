//! The node's part in the expansion of a claim: it grows the file system after the volume has grown. The claim's status says
//! which component must act next (KEP-1790).

use k8s_openapi::{
    api::core::v1::{PersistentVolume, PersistentVolumeClaim, PersistentVolumeClaimStatus, Pod},
    apimachinery::pkg::{api::resource::Quantity, apis::meta::v1::Time},
};
use kube::{
    Api, ResourceExt,
    api::{Patch, PatchParams},
};
use serde_json::{Value, json};
use tonic::Code;
use trireme_controlloop::EventKind;
use trireme_placement::volumes::storage_bytes;

use super::record::ClaimedVolume;
use crate::drivers::{
    error::{DriverError, from_api},
    host::DriverHost,
};

const STORAGE: &str = "storage";
const IN_PROGRESS: &str = "NodeResizeInProgress";
const ERROR_CONDITION: &str = "NodeResizeError";
const RESIZE_CONDITIONS: [&str; 4] = ["FileSystemResizePending", "Resizing", "ControllerResizeError", ERROR_CONDITION];

/// A claim of a pod on this node.
pub struct Expansion<'a> {
    pub host: &'a DriverHost,
    pub pod: &'a Pod,
    pub claimed: &'a ClaimedVolume,
}

/// The capacity of a PersistentVolume.
pub struct Size {
    quantity: Quantity,
    pub bytes: i64,
}

impl Expansion<'_> {
    /// `None` while no master responds. The pod runs on.
    pub async fn claim(&self) -> Option<PersistentVolumeClaim> {
        from_api("get the claim", self.claims().get(&self.claimed.claim_name)).await.ok()
    }

    pub async fn volume_size(&self) -> Result<Option<Size>, DriverError> {
        let volumes: Api<PersistentVolume> = Api::all(self.host.client.clone());
        let volume = from_api("get the PersistentVolume", volumes.get(&self.claimed.volume_name)).await?;
        let mut capacity = volume.spec.and_then(|spec| spec.capacity).unwrap_or_default();
        let bytes = storage_bytes(Some(&capacity));
        Ok(capacity.remove(STORAGE).map(|quantity| Size { quantity, bytes }))
    }

    /// Runs `growing`, and reports its progress and its outcome in the claim's status and in events.
    ///
    /// # Errors
    /// Only if the status cannot be written. If `growing` fails, the pod can use the volume at its old size.
    pub async fn complete(
        &self,
        claim: &PersistentVolumeClaim,
        size: &Size,
        growing: impl Future<Output = Result<(), DriverError>>,
    ) -> Result<(), DriverError> {
        let Self { host, pod, claimed } = self;
        let claim = self.patch_status(claim, json!({ "allocatedResourceStatuses": { STORAGE: IN_PROGRESS } })).await?;
        let Err(error) = growing.await else {
            let text = format!("MountVolume.NodeExpandVolume succeeded for volume {:?} {}", claimed.volume_name, host.node_name);
            host.recorder.pod(pod, EventKind::Normal, "FileSystemResizeSuccessful", text.clone());
            host.recorder.claim(&claim, EventKind::Normal, "FileSystemResizeSuccessful", text);
            return self.patch_status(&claim, finished(&claim, &size.quantity)).await.map(drop);
        };
        if error.is_final() {
            self.patch_status(&claim, failed(&claim, size.bytes, &error, Time(host.clock.now()))).await?;
        }
        let text = format!("NodeExpandVolume.NodeExpandVolume failed for volume {:?} : {error}", claimed.volume_name);
        host.recorder.pod(pod, EventKind::Warning, "VolumeResizeFailed", text);
        Ok(())
    }

    /// Fails if the claim has changed, as the resizer may have started another round.
    async fn patch_status(&self, claim: &PersistentVolumeClaim, status: Value) -> Result<PersistentVolumeClaim, DriverError> {
        let patch = Patch::Merge(json!({ "metadata": { "resourceVersion": claim.resource_version() }, "status": status }));
        from_api("update the claim's status", self.claims().patch_status(&claim.name_any(), &PatchParams::default(), &patch))
            .await
    }

    fn claims(&self) -> Api<PersistentVolumeClaim> {
        Api::namespaced(self.host.client.clone(), &self.pod.namespace().unwrap_or_default())
    }
}

/// Resizers from before KEP-1790 only set the condition.
pub fn waits_for_node(status: &PersistentVolumeClaimStatus) -> bool {
    match status.allocated_resource_statuses.as_ref().and_then(|states| states.get(STORAGE)) {
        Some(state) => state == "NodeResizePending" || state == IN_PROGRESS,
        None => status.conditions.iter().flatten().any(|condition| condition.type_ == RESIZE_CONDITIONS[0]),
    }
}

fn conditions_except(claim: &PersistentVolumeClaim, types: &[&str]) -> Vec<Value> {
    let all = claim.status.iter().flat_map(|status| status.conditions.iter().flatten());
    all.filter(|condition| !types.contains(&condition.type_.as_str())).map(|condition| json!(condition)).collect()
}

fn finished(claim: &PersistentVolumeClaim, size: &Quantity) -> Value {
    let conditions = conditions_except(claim, &RESIZE_CONDITIONS);
    json!({ "capacity": { STORAGE: size }, "allocatedResourceStatuses": null, "conditions": conditions })
}

fn failed(claim: &PersistentVolumeClaim, tried_bytes: i64, error: &DriverError, now: Time) -> Value {
    let mut conditions = conditions_except(claim, &[ERROR_CONDITION]);
    let message = format!("failed to expand pvc with {error}");
    conditions.push(json!({ "type": ERROR_CONDITION, "status": "True", "lastTransitionTime": now, "message": message }));
    let is_infeasible = matches!(error.code(), Some(Code::InvalidArgument | Code::OutOfRange | Code::NotFound));
    // The resizer takes up another size only after the node has given up on this one.
    let requested = claim.spec.as_ref().and_then(|spec| spec.resources.as_ref()?.requests.as_ref());
    let state = if is_infeasible || storage_bytes(requested) != tried_bytes { "NodeResizeInfeasible" } else { IN_PROGRESS };
    json!({ "allocatedResourceStatuses": { STORAGE: state }, "conditions": conditions })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_gives_up_on_a_size_that_cannot_work_or_is_no_longer_wanted() {
        for (code, requested, expected) in [
            (Code::Internal, "9", IN_PROGRESS),
            (Code::OutOfRange, "9", "NodeResizeInfeasible"),
            (Code::Internal, "5", "NodeResizeInfeasible"),
        ] {
            let claim =
                serde_json::from_value(json!({ "spec": { "resources": { "requests": { STORAGE: requested } } } })).unwrap();
            let error = DriverError::Call { driver: "disks".to_owned(), call: "NodeExpandVolume", code, message: String::new() };
            let status = failed(&claim, 9, &error, Time(jiff::Timestamp::UNIX_EPOCH));
            assert_eq!(status["allocatedResourceStatuses"][STORAGE], expected, "{code} {requested}");
        }
    }
}
