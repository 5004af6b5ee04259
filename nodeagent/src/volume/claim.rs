//! Finds the PersistentVolumes behind the claims and ephemeral volumes of a pod, and checks that the pod may use them here.

use std::{collections::BTreeMap, path::Path, time::Duration};

use k8s_openapi::api::core::v1::{Node, PersistentVolume, PersistentVolumeClaim, Pod, Volume};
use kube::{Api, Client, ResourceExt};
use tokio::time::{Instant, timeout_at};
use trireme_controlloop::error::message;
use trireme_placement::{
    nodes::NodeTerm,
    volumes::{ClaimExt, VolumeExt, check_ephemeral_owner, migration::translate_object},
};

use super::{
    provisioner::Provisioner,
    record::{ClaimedVolume, VolumeRecord},
};
use crate::pod::model::spec;

/// For all claims of a pod together. Its worker does nothing else meanwhile.
const FETCH_TIMEOUT: Duration = Duration::from_secs(20);
/// The first mount of a claim reads the records of all pods.
const MAX_CLAIMS: usize = 256;
const GROUP_ANNOTATION: &str = "pv.beta.kubernetes.io/gid";
const PROTECTION_FINALIZER: &str = "kubernetes.io/pvc-protection";

pub struct Claims<'a> {
    pub client: &'a Client,
    pub node: &'a str,
    pub data_dir: &'a Path,
    pub provisioner: &'a Provisioner,
    pub pod: &'a Pod,
}

impl Claims<'_> {
    /// By the names of the pod's volumes. A volume that was set up before needs no request, so containers also restart while no
    /// master answers.
    pub async fn resolve(&self) -> BTreeMap<String, Result<ClaimedVolume, String>> {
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
                _ if found.len() >= MAX_CLAIMS => Err(format!("a pod can have at most {MAX_CLAIMS} claims")),
                _ => timeout_at(deadline, Box::pin(self.fetch(volume, &name)))
                    .await
                    .unwrap_or_else(|_| Err("the API server did not respond in time".to_owned())),
            };
            let explain = |why| format!("error processing PVC {}/{name}: {why}", self.pod.namespace().unwrap_or_default());
            found.insert(volume.name.clone(), claimed.map_err(explain));
        }
        found
    }

    async fn fetch(&self, volume: &Volume, name: &str) -> Result<ClaimedVolume, String> {
        let failed = |kind: &'static str| move |error| format!("failed to fetch {kind} from API server: {}", message(&error));
        let claims = Api::namespaced(self.client.clone(), &self.pod.namespace().unwrap_or_default());
        let claim = claims.get(name).await.map_err(failed("PVC"))?;
        let volume_name = bound_volume(self.pod, volume, &claim)?;
        let persistent = Api::all(self.client.clone()).get(volume_name).await.map_err(failed("PV"))?;
        let node = Api::all(self.client.clone()).get(self.node).await.map_err(failed("the node"))?;
        check_volume(&persistent, &claim, &node)?;
        let translated = translate_object(&persistent).transpose().map_err(|error| error.to_string())?;
        let mut spec = Box::new(translated.or_else(|| persistent.spec.clone()).unwrap_or_default());
        if let Some(dir) = self.provisioner.prepare(&persistent, &claim).await? {
            spec.local.get_or_insert_default().path = dir.to_string_lossy().into_owned();
        }
        let group = persistent.annotations().get(GROUP_ANNOTATION).and_then(|group| group.parse().ok());
        Ok(ClaimedVolume { claim_name: name.to_owned(), volume_name: volume_name.to_owned(), spec, group })
    }
}

fn bound_volume<'a>(pod: &Pod, volume: &Volume, claim: &'a PersistentVolumeClaim) -> Result<&'a str, String> {
    if volume.ephemeral.is_some() {
        check_ephemeral_owner(claim, &pod.name_any(), &pod.uid().unwrap_or_default())?;
    }
    if claim.metadata.deletion_timestamp.is_some() && !claim.finalizers().iter().any(|name| name == PROTECTION_FINALIZER) {
        return Err("PVC is being deleted".to_owned());
    }
    claim.volume_name().filter(|_| claim.phase() == "Bound").ok_or_else(|| "PVC is not bound".to_owned())
}

/// The author of a claim can name any volume, and the author of a pod any node.
fn check_volume(volume: &PersistentVolume, claim: &PersistentVolumeClaim, node: &Node) -> Result<(), String> {
    let name = volume.name_any();
    let spec = volume.spec.as_ref();
    if volume.claim_uid() != claim.metadata.uid.as_deref() {
        return Err(format!("PV {name} is not bound to this claim"));
    }
    let matches = |term| NodeTerm::new(term).matches(&node.name_any(), node.labels());
    match spec.and_then(|spec| spec.node_affinity.as_ref()?.required.as_ref()) {
        Some(required) if !required.node_selector_terms.iter().any(matches) => {
            Err(format!("NodeAffinity check failed for volume {name:?}: no matching NodeSelectorTerms"))
        }
        _ => Ok(()),
    }
}
