//! Decides how many pods to create, or which to delete. No I/O.

use std::sync::Arc;

use jiff::Timestamp;
use trireme_placement::pod_summary::PodSummary;

use super::ranking::{Spread, rank_for_deletion};
use crate::{
    common::zones::{lost::is_lost, moving::MoveStep},
    pod_control::BURST_PODS,
};

/// What one reconcile does.
#[derive(Debug)]
pub enum Plan {
    Nothing,
    Create(usize),
    /// The pods to delete, the best candidates first.
    Delete(Vec<Arc<PodSummary>>),
}

/// Compares the desired `replicas` with the `active` pods. `spread` is asked only if some pods go and some stay.
pub fn decide(replicas: i32, active: &[Arc<PodSummary>], spread: impl FnOnce() -> Spread, now: Timestamp) -> Plan {
    let wanted = usize::try_from(replicas).unwrap_or(0);
    let active = if wanted == 0 { active.to_vec() } else { without_replaced(active) };
    match active.len() {
        have if have < wanted => Plan::Create((wanted - have).min(BURST_PODS)),
        have if have > wanted => {
            let count = (have - wanted).min(BURST_PODS);
            // The order does not matter if all pods are deleted.
            let mut candidates = active;
            if wanted > 0 {
                rank_for_deletion(&mut candidates, &spread(), now);
            }
            candidates.truncate(count);
            Plan::Delete(candidates)
        }
        _ => Plan::Nothing,
    }
}

/// A lost pod, and a pod that moves to another zone, exist beside their replacements. Only one pod moves at a time.
fn without_replaced(active: &[Arc<PodSummary>]) -> Vec<Arc<PodSummary>> {
    let present = active.iter().filter(|pod| !is_lost(pod));
    let moving = present.clone().filter(|pod| MoveStep::of(pod).is_some()).min_by_key(|pod| &pod.metadata.name);
    present.filter(|pod| moving.is_none_or(|moving| !Arc::ptr_eq(moving, pod))).cloned().collect()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pods(count: usize) -> Vec<Arc<PodSummary>> {
        (0..count).map(|_| Arc::new(PodSummary::default())).collect()
    }

    #[test]
    fn the_difference_is_limited_to_one_burst() {
        let cases = [
            (3, 0, "create 3"),
            (3, 3, "nothing"),
            (0, 3, "delete 3"),
            (600, 0, "create 500"),
            (1, 700, "delete 500"),
            (-1, 2, "delete 2"),
        ];
        for (replicas, active, expected) in cases {
            let plan = match decide(replicas, &pods(active), Spread::default, Timestamp::UNIX_EPOCH) {
                Plan::Nothing => "nothing".to_owned(),
                Plan::Create(count) => format!("create {count}"),
                Plan::Delete(pods) => format!("delete {}", pods.len()),
            };
            assert_eq!(plan, expected, "{active} of {replicas}");
        }
    }

    proptest! {
        #[test]
        fn repeated_reconciles_reach_the_desired_count(replicas in 0_i32..2_000, start in 0_usize..2_000) {
            let mut have = start;
            for _ in 0..5 {
                match decide(replicas, &pods(have), Spread::default, Timestamp::UNIX_EPOCH) {
                    Plan::Nothing => break,
                    Plan::Create(count) => have += count,
                    Plan::Delete(pods) => have -= pods.len(),
                }
            }
            prop_assert_eq!(have, usize::try_from(replicas).unwrap());
        }
    }
}
