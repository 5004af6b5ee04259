//! Rewrites the zones of a migrated volume with the label keys of its CSI driver.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{NodeSelectorRequirement, NodeSelectorTerm, PersistentVolumeSpec};
pub(super) use trireme_primitives::zones::ZONE_LABEL as ZONE;

pub(super) const BETA_ZONE: &str = "failure-domain.beta.kubernetes.io/zone";
const REGION: &str = "topology.kubernetes.io/region";
const BETA_REGION: &str = "failure-domain.beta.kubernetes.io/region";
/// Between the zones in the label of a volume that is in several.
pub(super) const ZONE_SEPARATOR: &str = "__";

type Labels = BTreeMap<String, String>;

pub(super) fn translate_zones(spec: &mut PersistentVolumeSpec, labels: &Labels, driver_zone: &str) {
    let (region, zone) = keys_in_use(spec, labels);
    translate_key(spec, labels, zone, driver_zone);
    rename_key(spec, region, REGION);
}

pub(super) fn translate_regions_and_zones(
    spec: &mut PersistentVolumeSpec,
    labels: &Labels,
    driver_region: &str,
    driver_zone: &str,
) {
    let (region, zone) = keys_in_use(spec, labels);
    translate_key(spec, labels, zone, driver_zone);
    translate_key(spec, labels, region, driver_region);
}

/// The keys of region and zone. The affinity counts before the labels, and today's keys before the old ones.
fn keys_in_use(spec: &mut PersistentVolumeSpec, labels: &Labels) -> (&'static str, &'static str) {
    let in_affinity = [ZONE, BETA_ZONE].into_iter().find(|key| requirements(spec).any(|requirement| requirement.key == *key));
    let in_labels = [ZONE, BETA_ZONE].into_iter().find(|key| labels.contains_key(*key));
    if in_affinity.or(in_labels) == Some(BETA_ZONE) { (BETA_REGION, BETA_ZONE) } else { (REGION, ZONE) }
}

/// Renames a key of the affinity. If the affinity lacks it, the volume's label becomes a requirement of each term.
fn translate_key(spec: &mut PersistentVolumeSpec, labels: &Labels, old: &str, new: &str) {
    if requirements(spec).any(|requirement| requirement.key == old && requirement.values.iter().flatten().next().is_some()) {
        rename_key(spec, old, new);
        return;
    }
    let values = labels.get(old).into_iter().flat_map(|label| label.split(ZONE_SEPARATOR));
    let values: BTreeSet<String> = values.filter(|value| !value.is_empty()).map(str::to_owned).collect();
    if values.is_empty() {
        return;
    }
    let terms = &mut spec.node_affinity.get_or_insert_default().required.get_or_insert_default().node_selector_terms;
    if terms.is_empty() {
        terms.push(NodeSelectorTerm::default());
    }
    let values = Some(values.into_iter().collect());
    let requirement = NodeSelectorRequirement { key: new.to_owned(), operator: "In".to_owned(), values };
    for term in terms {
        term.match_expressions.get_or_insert_default().push(requirement.clone());
    }
}

fn rename_key(spec: &mut PersistentVolumeSpec, old: &str, new: &str) {
    for requirement in requirements(spec).filter(|requirement| requirement.key == old) {
        new.clone_into(&mut requirement.key);
    }
}

fn requirements(spec: &mut PersistentVolumeSpec) -> impl Iterator<Item = &mut NodeSelectorRequirement> {
    let selector = spec.node_affinity.as_mut().and_then(|affinity| affinity.required.as_mut());
    let terms = selector.into_iter().flat_map(|selector| &mut selector.node_selector_terms);
    terms.flat_map(|term| term.match_expressions.iter_mut().flatten())
}
