//! The assigned pods that a spread constraint or an affinity term counts.

use std::sync::Arc;

use trireme_primitives::selector::LabelSelector;

use crate::{
    cluster::Cluster,
    constraints::AffinityTerm,
    node::NodeIndex,
    pod::{PodClass, PodInfo},
    pod_index::{TermKey, terms_of},
};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PodSet {
    /// The pods of the controller with this uid, unless they are terminating.
    Controller(Arc<str>),
    /// The pods in a namespace that match all selectors, unless they are terminating.
    Selected { namespace: Arc<str>, selectors: Vec<LabelSelector> },
    /// The pods that match all terms. The rule for each of the terms shares them.
    Matching(Arc<[AffinityTerm]>),
    /// The pods that have a term. One that has it twice counts twice.
    WithTerm(TermKey),
}

impl PodSet {
    /// Calls `found` with nodes and numbers of pods. A node can come several times.
    pub fn visit(&self, cluster: &Cluster, mut found: impl FnMut(NodeIndex, usize)) {
        match self {
            Self::Controller(uid) => {
                for (node, count) in cluster.controllers.pods_by_node(uid) {
                    found(node, count);
                }
            }
            Self::Selected { namespace, selectors } => {
                cluster.classes.visit_live(namespace, |class| selects(selectors, class), found);
            }
            Self::Matching(terms) => cluster.classes.visit_matching(
                |namespace| terms.iter().all(|term| term.selects_namespace(namespace, cluster.namespaces())),
                |class| terms.iter().all(|term| term.matches_labels(&class.labels)),
                found,
            ),
            Self::WithTerm(key) => {
                for (node, count) in cluster.terms.pods_by_node(key) {
                    found(node, count);
                }
            }
        }
    }

    /// How often the pod counts once it is assigned.
    pub fn count_of(&self, pod: &PodInfo, cluster: &Cluster) -> i64 {
        match self {
            Self::Controller(uid) => i64::from(!pod.terminating && pod.controller.as_ref() == Some(uid)),
            Self::Selected { namespace, selectors } => {
                i64::from(!pod.terminating && pod.class.namespace == *namespace && selects(selectors, &pod.class))
            }
            Self::Matching(terms) => {
                i64::from(terms.iter().all(|term| term.matches(pod.namespace(), pod.labels(), cluster.namespaces())))
            }
            Self::WithTerm((role, identity)) => {
                terms_of(pod).filter(|(own, term)| own == role && term.identity == *identity).count() as i64
            }
        }
    }
}

fn selects(selectors: &[LabelSelector], class: &PodClass) -> bool {
    selectors.iter().all(|selector| selector.matches(&class.labels))
}
