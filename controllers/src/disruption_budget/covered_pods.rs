//! The pods that each budget selects, updated with every change of a pod, so that no reconcile reads a whole namespace again.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::LabelSelector;
use parking_lot::Mutex;
use trireme_controlloop::{
    Change, Informer, ObjectKey,
    claim::selector_matches,
    meta::{controller_of, is_deleting},
};
use trireme_placement::pod_summary::PodSummary;

use crate::common::{pod_status::is_ready, zones::lost::is_lost};

struct Selection {
    selector: LabelSelector,
    pods: BTreeSet<ObjectKey>,
}

/// By the key of the budget.
#[derive(Default)]
pub struct CoveredPods(Mutex<BTreeMap<ObjectKey, Selection>>);

impl CoveredPods {
    pub fn of(&self, budget: &ObjectKey, selector: &LabelSelector, all: &Informer<PodSummary>) -> Vec<Arc<PodSummary>> {
        let is_selected = |pod: &Arc<PodSummary>| selector_matches(selector, pod.metadata.labels.as_ref());
        // The lock is held while the cache is read, so that a change that the cache does not show yet is applied afterwards.
        let mut selections = self.0.lock();
        if let Some(known) = selections.get(budget).filter(|known| known.selector == *selector) {
            return known.pods.iter().filter_map(|pod| all.get(pod)).filter(is_selected).collect();
        }
        let pods: Vec<_> = all.list_in(&budget.namespace).into_iter().filter(is_selected).collect();
        let keys = pods.iter().map(|pod| ObjectKey::of(&**pod)).collect();
        selections.insert(budget.clone(), Selection { selector: selector.clone(), pods: keys });
        pods
    }

    pub fn budgets_of(&self, pod: &ObjectKey) -> Vec<ObjectKey> {
        let selections = self.0.lock();
        let nearby = selections.range(ObjectKey::new(&pod.namespace, "")..).take_while(|(key, _)| key.namespace == pod.namespace);
        nearby.filter(|(_, selection)| selection.pods.contains(pod)).map(|(budget, _)| budget.clone()).collect()
    }

    pub fn forget(&self, budget: &ObjectKey) {
        self.0.lock().remove(budget);
    }

    /// Returns the budgets whose numbers may change, and whether each selects the pod now.
    pub fn apply(&self, change: &Change<PodSummary>) -> Vec<(ObjectKey, bool)> {
        if matches!(change, Change::Updated { old, new } if what_counts(old) == what_counts(new)) {
            return Vec::new();
        }
        let pod = ObjectKey::of(&**change.object());
        let labels = change.object().metadata.labels.as_ref();
        let mut selections = self.0.lock();
        let mut affected = Vec::new();
        let from_namespace = selections.range_mut(ObjectKey::new(&pod.namespace, "")..);
        for (budget, selection) in from_namespace.take_while(|(budget, _)| budget.namespace == pod.namespace) {
            if !matches!(change, Change::Deleted(_)) && selector_matches(&selection.selector, labels) {
                selection.pods.insert(pod.clone());
                affected.push((budget.clone(), true));
            } else if selection.pods.remove(&pod) {
                affected.push((budget.clone(), false));
            }
        }
        affected
    }
}

fn what_counts(pod: &PodSummary) -> impl PartialEq {
    (is_ready(pod), is_lost(pod), is_deleting(&pod.metadata), controller_of(&pod.metadata), &pod.metadata.labels)
}
