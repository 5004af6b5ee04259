//! DefaultPreemption: finds a node where a pod fits once pods of lower priority are deleted.

use std::{cmp::Reverse, sync::Arc};

use jiff::Timestamp;

use crate::{
    cluster::Cluster,
    diagnosis::{Diagnosis, ReasonCounts},
    node::NodeIndex,
    plugins::{Filters, Rejection},
    pod::PodInfo,
};

/// The search stops after this many nodes with possible victims, or after a tenth of all nodes if that is more (Kubernetes'
/// `minCandidateNodesAbsolute`). It goes on while all of them violate a disruption budget.
const MIN_CANDIDATES: usize = 100;

/// A node, and the pods to delete there.
#[derive(Clone, Debug)]
pub struct PreemptionPlan {
    pub node: Arc<str>,
    /// Never empty.
    pub victims: Vec<Arc<PodInfo>>,
}

/// The order of plans, with the best one first: see [`cost`].
type Cost = (i32, i64, usize, Reverse<Timestamp>);

/// Finds the plan that violates disruption budgets least, and among those the one with the lowest [`cost`].
/// The search changes the cluster temporarily and restores it.
///
/// # Errors
/// The reason why there is no plan. It follows `preemption:` in the pod's message.
pub fn find_plan(pod: &PodInfo, cluster: &mut Cluster, diagnosis: &Diagnosis) -> Result<PreemptionPlan, String> {
    if !pod.may_preempt {
        return Err("not eligible due to preemptionPolicy=Never.".to_owned());
    }
    if waits_for_victims(pod, cluster, diagnosis) {
        return Err("not eligible due to a terminating pod on the nominated node.".to_owned());
    }
    let mut reasons = ReasonCounts::default();
    reasons.add_times("Preemption is not helpful for scheduling", diagnosis.nodes - diagnosis.preemptible.len());
    let enough = MIN_CANDIDATES.max(diagnosis.nodes / 10);
    let mut candidates: Vec<(usize, NodeIndex, Vec<Arc<PodInfo>>)> = Vec::new();
    let mut keeps_budgets = false;
    for &index in &diagnosis.preemptible {
        match find_victims(pod, cluster, index) {
            Ok(victims) => {
                let mut exceeds_budget = cluster.budgets.trial();
                let violations = victims.iter().filter(|victim| exceeds_budget(victim)).count();
                keeps_budgets |= violations == 0;
                candidates.push((violations, index, victims));
            }
            Err(texts) => texts.into_iter().for_each(|text| reasons.add(text)),
        }
        if candidates.len() >= enough && keeps_budgets {
            break;
        }
    }
    let best = candidates.into_iter().min_by_key(|(violations, _, victims)| (*violations, cost(victims)));
    let plan = best.and_then(|(_, index, victims)| {
        let (node, _) = cluster.node(index)?;
        Some(PreemptionPlan { node: Arc::clone(&node.name), victims })
    });
    plan.ok_or_else(|| reasons.message(diagnosis.nodes))
}

/// Whether pods of lower priority are already terminating on the pod's nominated node.
fn waits_for_victims(pod: &PodInfo, cluster: &Cluster, diagnosis: &Diagnosis) -> bool {
    let nominated = cluster.nominated_node(&pod.uid).filter(|index| diagnosis.preemptible.contains(index));
    let node = nominated.and_then(|index| cluster.node(index));
    node.is_some_and(|(node, _)| node.pods.values().any(|other| other.terminating && other.priority < pod.priority))
}

/// Compares plans as Kubernetes does. Less is better, in this order: the highest priority among the victims, the sum of their
/// priorities, their number, and how long the most important ones have run.
fn cost(victims: &[Arc<PodInfo>]) -> Cost {
    let highest = victims.iter().map(|victim| victim.priority).max().unwrap_or(i32::MIN);
    // The offset makes every term positive, so that each additional pod increases the sum even if its priority is negative.
    let sum = victims.iter().map(|victim| i64::from(victim.priority) + i64::from(i32::MAX) + 1).sum();
    let of_highest = victims.iter().filter(|victim| victim.priority == highest);
    let earliest = of_highest.map(|victim| victim.started).min().unwrap_or(Timestamp::MAX);
    (highest, sum, victims.len(), Reverse(earliest))
}

/// The fewest pods to delete on a node so that `pod` fits, or the reasons why it cannot fit.
fn find_victims(
    pod: &PodInfo,
    cluster: &mut Cluster,
    index: NodeIndex,
) -> Result<Vec<Arc<PodInfo>>, Vec<std::borrow::Cow<'static, str>>> {
    let Some((node, _)) = cluster.node(index) else { return Err(Vec::new()) };
    let mut lower: Vec<Arc<PodInfo>> = node.pods.values().filter(|other| other.priority < pod.priority).cloned().collect();
    if lower.is_empty() {
        return Err(vec!["No preemption victims found for incoming pod".into()]);
    }
    // The most important pod comes first: higher priority, then earlier start.
    lower.sort_by(|left, right| {
        (Reverse(left.priority), left.started, &left.uid).cmp(&(Reverse(right.priority), right.started, &right.uid))
    });
    // Pods that a budget protects are the first to be spared.
    let mut exceeds_budget = cluster.budgets.trial();
    let (mut lower, unprotected): (Vec<_>, Vec<_>) = lower.into_iter().partition(move |other| exceeds_budget(other));
    lower.extend(unprotected);
    for other in &lower {
        let removed = cluster.unassign(&other.uid);
        assert!(removed.is_some(), "the pods of a node are assigned to it");
    }
    let result = check_filters(pod, cluster, index);
    let mut victims = Vec::new();
    for other in lower {
        cluster.assign_at(&other, index);
        if result.is_ok() && check_filters(pod, cluster, index).is_err() {
            cluster.unassign(&other.uid);
            victims.push(other);
        }
    }
    victims.iter().for_each(|victim| cluster.assign_at(victim, index));
    match result {
        Ok(()) if victims.is_empty() => Err(vec!["No preemption victims found for incoming pod".into()]),
        Ok(()) => Ok(victims),
        Err(rejection) => Err(rejection.reasons),
    }
}

fn check_filters(pod: &PodInfo, cluster: &Cluster, index: NodeIndex) -> Result<(), Rejection> {
    match cluster.node(index) {
        Some((node, spec)) => Filters::new(pod, cluster).check(node, spec),
        None => unreachable!("a candidate node exists during the search"),
    }
}
