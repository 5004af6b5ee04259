//! The PodDisruptionBudgets that preemption keeps where it can.

use std::collections::{BTreeMap, HashMap, HashSet};

use trireme_controlloop::ObjectKey;
use trireme_placement::disruption_budget::DisruptionBudget;
use trireme_primitives::selector::LabelSelector;

use crate::{constraints::selector_with, pod::PodInfo};

#[derive(Clone, Debug)]
struct Budget {
    selector: LabelSelector,
    allowed: i32,
    /// The names of evicted pods, which `allowed` already accounts for.
    disrupted: HashSet<String>,
}

#[derive(Clone, Debug, Default)]
pub struct Budgets {
    budgets: BTreeMap<ObjectKey, Budget>,
    /// Increases with each change.
    pub version: u64,
}

impl Budgets {
    pub fn set(&mut self, object: &DisruptionBudget) {
        let budget = Budget {
            selector: selector_with(object.spec.selector.as_ref(), Vec::new()),
            allowed: object.status.disruptions_allowed.unwrap_or(0),
            disrupted: object.status.disrupted_pods.iter().flat_map(BTreeMap::keys).cloned().collect(),
        };
        self.budgets.insert(ObjectKey::of(object), budget);
        self.version += 1;
    }

    pub fn remove(&mut self, key: &ObjectKey) {
        self.budgets.remove(key);
        self.version += 1;
    }

    /// A function that charges one pod after the other to a copy of the budgets, and says whether the pod exceeds one.
    pub fn trial(&self) -> impl FnMut(&PodInfo) -> bool {
        let mut charged: HashMap<&ObjectKey, i32> = HashMap::new();
        move |pod| {
            let namespace = &*pod.class.namespace;
            let mut exceeds = false;
            for (key, budget) in
                self.budgets.range(ObjectKey::new(namespace, "")..).take_while(|(key, _)| key.namespace == namespace)
            {
                if !pod.terminating && budget.selector.matches(&pod.class.labels) && !budget.disrupted.contains(&*pod.name) {
                    let count = charged.entry(key).or_default();
                    *count += 1;
                    exceeds |= *count > budget.allowed;
                }
            }
            exceeds
        }
    }
}
