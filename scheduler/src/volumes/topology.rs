//! Which nodes can reach a volume: by its node affinity, and by its zone labels.

use std::{cell::OnceCell, collections::HashMap};

use k8s_openapi::api::core::v1::{NodeSelectorTerm, PersistentVolumeSpec};
use kube::ResourceExt;
use trireme_placement::{
    nodes::{LabelMap, NodeTerm},
    volumes::{Volume, migration::translate_object},
};

use crate::node::{HOSTNAME_LABEL, REGION_LABEL, ZONE_LABEL};

/// A label of a volume, and the label that replaces it on nodes that lack it.
const TOPOLOGY_LABELS: [(&str, &str); 4] = [
    (ZONE_LABEL, ZONE_LABEL),
    (REGION_LABEL, REGION_LABEL),
    ("failure-domain.beta.kubernetes.io/zone", ZONE_LABEL),
    ("failure-domain.beta.kubernetes.io/region", REGION_LABEL),
];

fn required_terms(spec: &PersistentVolumeSpec) -> Option<&[NodeSelectorTerm]> {
    Some(&spec.node_affinity.as_ref()?.required.as_ref()?.node_selector_terms)
}

/// The only hostnames that the volume's affinity can match, if it is one term with such a list.
fn hostnames(volume: &Volume) -> Option<&[String]> {
    let [term] = required_terms(volume.spec.as_ref()?)? else { return None };
    term.match_expressions.iter().flatten().find(|it| it.key == HOSTNAME_LABEL && it.operator == "In")?.values.as_deref()
}

pub struct PlacedVolume<'a> {
    pub object: &'a Volume,
    affinity: OnceCell<Option<Vec<NodeTerm>>>,
}

impl<'a> PlacedVolume<'a> {
    pub fn new(object: &'a Volume) -> Self {
        Self { object, affinity: OnceCell::new() }
    }

    pub fn has_affinity_to(&self, node: &str, labels: &LabelMap) -> bool {
        let terms = self.affinity.get_or_init(|| {
            // The driver of a migrated type has labels of its own for the zones.
            let translated = translate_object(self.object).and_then(Result::ok);
            Some(required_terms(translated.as_ref().or(self.object.spec.as_ref())?)?.iter().map(NodeTerm::new).collect())
        });
        terms.as_ref().is_none_or(|terms| terms.iter().any(|term| term.matches(node, labels)))
    }

    /// A node without any zone or region reaches all zones. A volume's label can list several, separated by `__`.
    pub fn is_in_zone_of(&self, labels: &LabelMap) -> bool {
        let matches_all = TOPOLOGY_LABELS.iter().all(|&(key, fallback)| {
            let Some(zones) = self.object.labels().get(key).filter(|zones| !zones.is_empty()) else { return true };
            labels.get(key).or_else(|| labels.get(fallback)).is_some_and(|own| zones.split("__").any(|zone| zone == own))
        });
        matches_all || !TOPOLOGY_LABELS.iter().any(|(key, _)| labels.contains_key(*key))
    }
}

/// The volumes that a claim can choose from. A cluster may have some on every node, so a node looks only at its own.
#[derive(Default)]
pub struct Candidates<'a> {
    /// The best one comes first.
    volumes: Vec<PlacedVolume<'a>>,
    /// Positions in `volumes`. `None` has the volumes that are not limited to hostnames.
    by_hostname: HashMap<Option<&'a str>, Vec<usize>>,
}

impl<'a> Candidates<'a> {
    pub fn new(volumes: impl IntoIterator<Item = &'a Volume>) -> Self {
        let mut all = Self::default();
        for (position, volume) in volumes.into_iter().enumerate() {
            all.volumes.push(PlacedVolume::new(volume));
            match hostnames(volume) {
                Some(hostnames) => {
                    for hostname in hostnames {
                        all.by_hostname.entry(Some(hostname)).or_default().push(position);
                    }
                }
                None => all.by_hostname.entry(None).or_default().push(position),
            }
        }
        all
    }

    pub fn best_for(&self, node: &str, labels: &LabelMap, is_free: impl Fn(&Volume) -> bool) -> Option<&'a Volume> {
        let fits = |position: &usize| {
            let volume = &self.volumes[*position];
            is_free(volume.object) && volume.has_affinity_to(node, labels) && volume.is_in_zone_of(labels)
        };
        let groups = [None, labels.get(HOSTNAME_LABEL).map(String::as_str)];
        let best = groups.iter().filter_map(|group| self.by_hostname.get(group)?.iter().copied().find(fits)).min()?;
        Some(self.volumes[best].object)
    }
}
