//! The next phase of a group's machine. No I/O and no clock.

use std::time::Duration;

use crate::objects::Phase;

/// After this many failures in a row, a machine is given up, so that another zone can be tried.
const MAX_ADD_FAILURES: u32 = 3;
/// How long a machine may take to register again after its Node was deleted.
const MISSING_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a node must be silent before another machine takes its place. Clouds pause machines for up to 30 s.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(45);
/// How long an unreachable machine may take to return, as in Kubernetes' cluster autoscaler.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(20 * 60);
/// A drain that takes longer is undone.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(600);
/// Bindings that were decided before the taint arrive within this time.
const MIN_DRAIN_TIME: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NodeState {
    Absent,
    /// It has registered, and takes no pods.
    NotReady,
    /// For how long it has sent no heartbeats.
    Silent(Duration),
    Ready,
    /// It has the taint of a drain, and only pods that belong to the node.
    Drained,
}

/// How the calls of the machine's current phase have gone.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallState {
    pub has_succeeded: bool,
    pub failures: u32,
}

#[derive(Clone, Copy, Debug)]
pub struct Observed {
    pub phase: Phase,
    /// Since the phase began.
    pub age: Duration,
    pub node: NodeState,
    pub call: CallState,
    pub join_timeout: Duration,
    /// False while the group is being deleted.
    pub is_wanted: bool,
    /// Whether something would be lost with the machine, such as a volume on its disk.
    pub must_stay: bool,
}

pub fn next_phase(Observed { phase, age, node, call, join_timeout, is_wanted, must_stay }: Observed) -> Phase {
    let exists = node != NodeState::Absent;
    let next = match phase {
        Phase::Requested | Phase::Joining if node == NodeState::Ready => Phase::Running,
        Phase::Requested | Phase::Joining if !is_wanted => Phase::Removing,
        Phase::Requested if exists || call.has_succeeded => Phase::Joining,
        Phase::Requested if call.failures >= MAX_ADD_FAILURES => Phase::Removing,
        Phase::Requested | Phase::Joining if age > join_timeout => Phase::Removing,
        Phase::Running | Phase::Unreachable | Phase::Draining if !exists => Phase::Missing,
        Phase::Running if matches!(node, NodeState::Silent(time) if time >= SILENCE_TIMEOUT) => Phase::Unreachable,
        Phase::Unreachable if !matches!(node, NodeState::Silent(_)) => Phase::Running,
        Phase::Unreachable if age > UNREACHABLE_TIMEOUT || !is_wanted => Phase::Removing,
        Phase::Missing if exists => Phase::Running,
        Phase::Missing if age > MISSING_TIMEOUT => Phase::Removing,
        Phase::Draining if node == NodeState::Drained && age >= MIN_DRAIN_TIME => Phase::Removing,
        Phase::Draining if age > DRAIN_TIMEOUT => Phase::Running,
        unchanged => unchanged,
    };
    match (phase, next) {
        (Phase::Draining, Phase::Draining | Phase::Removing) if must_stay => Phase::Running,
        (_, Phase::Removing) if must_stay => phase,
        _ => next,
    }
}

#[cfg(test)]
mod tests {
    use super::{NodeState::*, *};
    use crate::objects::Phase::*;

    #[test]
    fn each_phase_ends_for_its_own_reasons() {
        let waiting = CallState::default();
        let succeeded = CallState { has_succeeded: true, failures: 0 };
        let failed = |failures| CallState { has_succeeded: false, failures };
        let silent = |seconds| Silent(Duration::from_secs(seconds));
        let cases = [
            (Requested, 1, Absent, failed(2), Requested),
            (Requested, 1, Absent, succeeded, Joining),
            (Requested, 1, Absent, failed(3), Removing),
            (Requested, 301, Absent, waiting, Removing),
            // The call has failed or hung, and the machine has come all the same.
            (Requested, 301, NotReady, failed(3), Joining),
            (Requested, 301, Ready, failed(3), Running),
            (Joining, 300, NotReady, waiting, Joining),
            (Joining, 301, NotReady, waiting, Removing),
            (Joining, 301, Ready, waiting, Running),
            (Running, 9999, NotReady, waiting, Running),
            (Running, 1, Absent, waiting, Missing),
            (Running, 9999, silent(44), waiting, Running),
            (Running, 9999, silent(45), waiting, Unreachable),
            (Unreachable, 1200, silent(1245), waiting, Unreachable),
            (Unreachable, 1201, silent(1246), waiting, Removing),
            (Unreachable, 1201, NotReady, waiting, Running),
            (Unreachable, 1, Absent, waiting, Missing),
            (Missing, 61, NotReady, waiting, Running),
            (Missing, 61, Absent, waiting, Removing),
            (Draining, 1, Drained, waiting, Draining),
            (Draining, 2, Drained, waiting, Removing),
            (Draining, 600, Ready, waiting, Draining),
            (Draining, 601, Ready, waiting, Running),
            (Removing, 1, Ready, failed(9), Removing),
        ];
        for (phase, seconds, node, call, expected) in cases {
            let [age, join_timeout] = [seconds, 300].map(Duration::from_secs);
            let observed = Observed { phase, age, node, call, join_timeout, is_wanted: true, must_stay: false };
            assert_eq!(next_phase(observed), expected, "{observed:?}");
        }
    }

    #[test]
    fn a_machine_with_data_is_removed_in_no_phase() {
        for (phase, node, expected) in [
            (Missing, Absent, Missing),
            (Unreachable, Silent(Duration::MAX), Unreachable),
            (Draining, Drained, Running),
            (Joining, NotReady, Joining),
            (Requested, Absent, Requested),
        ] {
            let [age, join_timeout] = [9999, 300].map(Duration::from_secs);
            let observed =
                Observed { phase, age, node, call: CallState::default(), join_timeout, is_wanted: true, must_stay: true };
            assert_eq!(next_phase(observed), expected, "{observed:?}");
            assert_eq!(next_phase(Observed { must_stay: false, ..observed }), Removing, "{observed:?}");
        }
    }
}
