//! What belongs to one ordinal of a StatefulSet: the pod's name, labels and host name, and its claims.

use std::{collections::BTreeMap, ops::Range, sync::Arc};

use k8s_openapi::{
    api::{
        apps::v1::{StatefulSet, StatefulSetSpec},
        core::v1::{PersistentVolumeClaim, PersistentVolumeClaimVolumeSource, Pod, PodTemplateSpec, Volume},
    },
    apimachinery::pkg::apis::meta::v1::ObjectMeta,
};
use kube::ResourceExt;
use trireme_controlloop::meta::name;
use trireme_placement::pod_summary::PodSummary;

use crate::pod_control::{pod_from_template, revision_history::REVISION_LABEL};

pub const POD_NAME_LABEL: &str = "statefulset.kubernetes.io/pod-name";
const POD_INDEX_LABEL: &str = "apps.kubernetes.io/pod-index";

/// Wide enough for the sum of the 32-bit fields `ordinals.start` and `replicas`.
pub type Ordinal = i64;

/// The pods of one set.
pub type Members = BTreeMap<Ordinal, Arc<PodSummary>>;

/// The ordinals that should have a pod.
pub fn wanted_ordinals(spec: &StatefulSetSpec) -> Range<Ordinal> {
    let start = Ordinal::from(spec.ordinals.as_ref().and_then(|ordinals| ordinals.start).unwrap_or(0));
    start..start + Ordinal::from(spec.replicas.unwrap_or(1).max(0))
}

/// Splits `web-1` into `web` and 1. `web-01` has no ordinal: it would be a second pod for the same one.
pub fn split_ordinal(name: &str) -> Option<(&str, Ordinal)> {
    let (stem, digits) = name.rsplit_once('-')?;
    let ordinal = digits.parse::<u32>().ok().filter(|ordinal| ordinal.to_string() == digits)?;
    Some((stem, ordinal.into()))
}

/// `None` if the pod is not named after the set.
pub fn ordinal_of(set: &StatefulSet, pod: &PodSummary) -> Option<Ordinal> {
    let (stem, ordinal) = split_ordinal(name(&pod.metadata))?;
    (stem == name(&set.metadata)).then_some(ordinal)
}

pub fn pod_name(set: &StatefulSet, ordinal: Ordinal) -> String {
    format!("{}-{ordinal}", name(&set.metadata))
}

pub fn identity_labels(set: &StatefulSet, ordinal: Ordinal) -> BTreeMap<String, String> {
    [(POD_NAME_LABEL.to_owned(), pod_name(set, ordinal)), (POD_INDEX_LABEL.to_owned(), ordinal.to_string())].into()
}

/// The claim templates by the name of their volume. Of two with one name, the last counts.
pub fn claim_templates(set: &StatefulSet) -> BTreeMap<&str, &PersistentVolumeClaim> {
    let templates = set.spec.iter().flat_map(|spec| spec.volume_claim_templates.iter().flatten());
    templates.map(|template| (name(&template.metadata), template)).collect()
}

pub fn claim_name(set: &StatefulSet, volume: &str, ordinal: Ordinal) -> String {
    format!("{volume}-{}", pod_name(set, ordinal))
}

pub fn new_claim(set: &StatefulSet, template: &PersistentVolumeClaim, ordinal: Ordinal) -> PersistentVolumeClaim {
    let from = template.metadata.clone();
    let metadata = ObjectMeta {
        name: Some(claim_name(set, name(&from), ordinal)),
        labels: from.labels,
        annotations: from.annotations,
        finalizers: from.finalizers,
        owner_references: from.owner_references,
        ..ObjectMeta::default()
    };
    let mut claim = PersistentVolumeClaim { metadata, spec: template.spec.clone(), status: None };
    claim.labels_mut().extend(set.spec.iter().filter_map(|spec| spec.selector.match_labels.clone()).flatten());
    claim
}

pub fn new_pod(set: &StatefulSet, template: &PodTemplateSpec, revision: &str, ordinal: Ordinal) -> Pod {
    let mut pod = pod_from_template(set, template);
    pod.metadata.name = Some(pod_name(set, ordinal));
    pod.labels_mut().extend(identity_labels(set, ordinal));
    pod.labels_mut().insert(REVISION_LABEL.to_owned(), revision.to_owned());
    let spec = pod.spec.get_or_insert_default();
    spec.hostname = Some(pod_name(set, ordinal));
    spec.subdomain = set.spec.as_ref().and_then(|spec| spec.service_name.clone());
    let templates = claim_templates(set);
    let claimed = templates.keys().map(|&volume| Volume {
        name: volume.to_owned(),
        persistent_volume_claim: Some(PersistentVolumeClaimVolumeSource {
            claim_name: claim_name(set, volume, ordinal),
            read_only: None,
        }),
        ..Volume::default()
    });
    let others = spec.volumes.take().into_iter().flatten().filter(|volume| !templates.contains_key(volume.name.as_str()));
    spec.volumes = Some(claimed.chain(others).collect());
    pod
}
