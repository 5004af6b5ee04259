//! Decides what happens to the lost pods of one workload while their replacements start. No I/O and no clock.

use std::{cmp::Reverse, time::Duration};

use super::outages::MachineState;

/// How long a node must be back before a pod on it is deleted. Until then, its Services' rules may know no other pod.
const CATCH_UP_TIME: Duration = Duration::from_secs(5);
/// How long a restarted pod and its replacement both may try to become ready. Then their owner keeps one of them.
const RACE_TIME: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug)]
pub struct LostPod {
    pub machine: MachineState,
    pub is_ready: bool,
}

/// The workload without its lost pods.
#[derive(Clone, Copy, Debug)]
pub struct Replicas {
    pub wanted: usize,
    pub running: usize,
    pub available: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LostPodAction {
    /// It has no available replacement, so it is not even evicted when its toleration ends.
    Keep,
    /// It has an available replacement, but must not be deleted right now.
    Wait,
    Delete,
    /// It counts for its owner again, which then deletes the replacement.
    Restore,
}

/// Returns one step for each pod.
///
/// A lost pod has no replacement of its own: the workload needs as many of its lost pods as it lacks available ones. An owner
/// deletes first the pods that do not run, and then those that are not ready. So a pod is restored only if that order spares it.
pub fn next_steps(pods: &[LostPod], replicas: Replicas) -> Vec<LostPodAction> {
    let mut best_first: Vec<usize> = (0..pods.len()).collect();
    best_first.sort_by_key(|position| Reverse((is_back(&pods[*position]), pods[*position].is_ready)));
    let needed = replicas.wanted.saturating_sub(replicas.available);
    let not_running = replicas.wanted.saturating_sub(replicas.running);
    let mut steps = vec![LostPodAction::Keep; pods.len()];
    for (rank, position) in best_first.into_iter().enumerate() {
        let pod = pods[position];
        let is_needed = rank < needed;
        steps[position] = match pod.machine {
            MachineState::Back(time) if is_needed && (pod.is_ready || rank < not_running || time >= RACE_TIME) => {
                LostPodAction::Restore
            }
            _ if is_needed => LostPodAction::Keep,
            MachineState::Gone { .. } => LostPodAction::Delete,
            MachineState::Back(time) if time >= CATCH_UP_TIME => LostPodAction::Delete,
            MachineState::Back(_) | MachineState::Unconfirmed => LostPodAction::Wait,
        };
    }
    steps
}

fn is_back(pod: &LostPod) -> bool {
    matches!(pod.machine, MachineState::Back(_))
}

#[cfg(test)]
mod tests {
    use super::{LostPodAction::*, *};

    #[test]
    fn a_lost_pod_goes_only_when_the_workload_no_longer_needs_it() {
        let gone = LostPod { machine: MachineState::Gone { is_due: true }, is_ready: true };
        let responding = LostPod { machine: MachineState::Unconfirmed, ..gone };
        let back = |seconds, is_ready| LostPod { machine: MachineState::Back(Duration::from_secs(seconds)), is_ready };
        // Of three wanted replicas, how many of the other pods are running and available.
        let cases: [(&[LostPod], usize, usize, &[LostPodAction]); 12] = [
            (&[gone], 3, 2, &[Keep]),
            (&[gone], 3, 3, &[Delete]),
            (&[gone, gone], 3, 2, &[Keep, Delete]),
            (&[responding], 3, 2, &[Keep]),
            (&[responding], 3, 3, &[Wait]),
            (&[back(0, true)], 3, 2, &[Restore]),
            (&[gone, back(0, true)], 3, 2, &[Delete, Restore]),
            (&[back(0, false)], 2, 2, &[Restore]),
            (&[back(59, false)], 3, 2, &[Keep]),
            (&[back(60, false)], 3, 2, &[Restore]),
            (&[back(4, true)], 3, 3, &[Wait]),
            (&[back(5, true)], 3, 3, &[Delete]),
        ];
        for (pods, running, available, expected) in cases {
            assert_eq!(next_steps(pods, Replicas { wanted: 3, running, available }), expected, "{pods:?} {running} {available}");
        }
    }
}
