//! Decides the next step in the fencing of one node. No I/O.

use std::time::Duration;

use trireme_controlloop::ObjectKey;
use trireme_placement::self_fencing::{SelfFencing, TAINT_VALUE as BY_ITSELF};

use super::{
    limits::{Census, Obstacle, check_numbers},
    pods::NodePods,
};
use crate::objects::Fencing;

/// What is known about a node that is silent or has the fencing taint.
pub struct NodeFacts<'a> {
    pub is_ready: bool,
    pub is_silent: bool,
    /// How long this leader has seen the node silent.
    pub silent_for: Duration,
    /// The value of the fencing taint: the name of a provider, or [`BY_ITSELF`].
    pub fenced_by: Option<&'a str>,
    /// Whether this leader has added the fencing taint, and the cache does not show it yet.
    pub is_just_marked: bool,
    pub is_out_of_service: bool,
    /// For a node without the fencing taint, the provider that would power it off and the provider's settings.
    pub policy: Option<(String, Fencing)>,
    pub self_fencing: Option<SelfFencing>,
    /// Whether the provider that the fencing taint names exists and has fencing enabled.
    pub provider_has_fencing: bool,
    /// Whether the provider should start the machine again, and this leader has not asked for that yet.
    pub needs_power_on: bool,
    pub pods: &'a NodePods,
    pub census: Census,
}

#[derive(Debug, PartialEq, Eq)]
pub enum FencingStep<'a> {
    Wait,
    /// No pod waits for a kind of fencing that the node has, so any problem reported for the node is obsolete.
    ClearProblem,
    /// Report that a pod waits, but that the node must not be fenced.
    Refuse {
        fenced_by: &'a str,
        obstacle: Obstacle,
    },
    /// Add the fencing taint for a provider. The caller must first check that the masters keep their quorum, which needs I/O.
    MarkForPowerOff {
        provider: &'a str,
        pod: &'a ObjectKey,
    },
    /// Add the fencing taint for a node that stops its own pods.
    MarkForSelfFencing {
        pod: &'a ObjectKey,
    },
    /// Start an attempt to fence the node, or collect the result of the running attempt.
    Fence {
        fenced_by: &'a str,
    },
    PowerOn,
    /// Remove the fencing taint and the taint `out-of-service`.
    Release,
}

/// The node's taints record how far its fencing has come, so a new leader continues at the same stage.
///
/// A node that is out of service is neither released nor started while it has terminating pods, because the machine could run
/// them again. Before that stage, the node is released as soon as it sends heartbeats or its kind of fencing is disabled.
pub fn next_step<'a>(facts: &'a NodeFacts<'_>) -> FencingStep<'a> {
    let Some(fenced_by) = facts.fenced_by else { return step_when_unmarked(facts) };
    if facts.is_out_of_service {
        return step_when_out_of_service(facts);
    }
    let is_enabled = match fenced_by {
        BY_ITSELF => facts.self_fencing.is_some(),
        _ => facts.provider_has_fencing,
    };
    if facts.is_silent && is_enabled { FencingStep::Fence { fenced_by } } else { FencingStep::Release }
}

/// Fencing begins only if a pod waits for it. A provider takes precedence over self-fencing, even when a limit stops the
/// provider.
fn step_when_unmarked<'a>(facts: &'a NodeFacts<'_>) -> FencingStep<'a> {
    if facts.is_just_marked {
        return FencingStep::Wait;
    }
    if let Some((provider, fencing)) = &facts.policy
        && let Some(pod) = &facts.pods.waiting
    {
        if facts.silent_for.as_secs() < fencing.after_seconds.into() {
            return FencingStep::Wait;
        }
        return match check_numbers(facts.census, fencing.max_percent) {
            Ok(()) => FencingStep::MarkForPowerOff { provider, pod },
            Err(obstacle) => FencingStep::Refuse { fenced_by: provider, obstacle },
        };
    }
    if let Some(fencing) = &facts.self_fencing
        && let Some(pod) = &facts.pods.waiting_stateful
    {
        if fencing.peers.is_empty() {
            return FencingStep::Refuse { fenced_by: BY_ITSELF, obstacle: Obstacle::NoPeers };
        }
        // No limit applies, because a node that is cut off stops its pods in any case. Its lease carries it through short
        // outages.
        return FencingStep::MarkForSelfFencing { pod };
    }
    FencingStep::ClearProblem
}

fn step_when_out_of_service(facts: &NodeFacts<'_>) -> FencingStep<'static> {
    if facts.pods.has_terminating {
        FencingStep::Wait
    } else if facts.is_ready {
        FencingStep::Release
    } else if facts.is_silent && facts.pods.waiting.is_none() && facts.needs_power_on {
        FencingStep::PowerOn
    } else {
        FencingStep::Wait
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::{FencingStep::*, *};

    /// Each word of `case` makes one fact true. The provider `p` waits 10 s, and may power off 4 of the 10 nodes.
    fn assert_step(case: &str, expected: FencingStep<'_>) {
        let has = |word: &str| case.split(' ').any(|given| given == word);
        let pod = ObjectKey::new("shop", "db");
        let pods = NodePods {
            waiting: (has("pod") || has("stateful-pod")).then(|| pod.clone()),
            waiting_stateful: has("stateful-pod").then_some(pod),
            has_terminating: has("terminating"),
        };
        let fencing = Fencing { after_seconds: 10, max_percent: 40, ..Fencing::default() };
        let peers = if has("no-peers") { BTreeSet::new() } else { BTreeSet::from(["b".to_owned()]) };
        let self_fencing = SelfFencing { stops_within_seconds: 30, peers, seen_taints: BTreeMap::new() };
        let facts = NodeFacts {
            is_ready: has("ready"),
            is_silent: has("silent"),
            silent_for: Duration::from_millis(if has("early") { 9_999 } else { 10_000 }),
            fenced_by: if has("marked-by-itself") { Some(BY_ITSELF) } else { has("marked").then_some("p") },
            is_just_marked: has("just-marked"),
            is_out_of_service: has("out-of-service"),
            policy: has("provider").then_some(("p".to_owned(), fencing)),
            self_fencing: has("self-fencing").then_some(self_fencing),
            provider_has_fencing: has("provider"),
            needs_power_on: has("power-on"),
            pods: &pods,
            census: Census {
                nodes: 10,
                silent: if has("most-silent") { 6 } else { 5 },
                fenced: if has("four-off") { 4 } else { 3 },
            },
        };
        assert_eq!(next_step(&facts), expected, "{case}");
    }

    #[test]
    fn a_node_is_marked_only_for_a_waiting_pod_and_within_the_limits() {
        let pod = &ObjectKey::new("shop", "db");
        for (case, expected) in [
            ("silent provider pod", MarkForPowerOff { provider: "p", pod }),
            ("silent provider", ClearProblem),
            ("silent stateful-pod", ClearProblem),
            ("silent provider pod early", Wait),
            ("silent provider pod early most-silent", Wait),
            ("silent provider pod just-marked", Wait),
            ("silent provider pod most-silent", Refuse { fenced_by: "p", obstacle: Obstacle::MostAreSilent }),
            ("silent provider pod four-off", Refuse { fenced_by: "p", obstacle: Obstacle::TooMany(4) }),
            ("silent provider self-fencing stateful-pod", MarkForPowerOff { provider: "p", pod }),
            ("silent provider self-fencing stateful-pod early", Wait),
            ("silent provider self-fencing stateful-pod four-off", Refuse { fenced_by: "p", obstacle: Obstacle::TooMany(4) }),
            ("silent self-fencing stateful-pod early most-silent four-off", MarkForSelfFencing { pod }),
            ("silent self-fencing stateful-pod just-marked", Wait),
            ("silent self-fencing stateful-pod no-peers", Refuse { fenced_by: BY_ITSELF, obstacle: Obstacle::NoPeers }),
            ("silent self-fencing pod", ClearProblem),
        ] {
            assert_step(case, expected);
        }
    }

    #[test]
    fn a_marked_node_is_fenced_while_it_is_silent_and_fencing_is_enabled() {
        for (case, expected) in [
            ("marked silent provider", Fence { fenced_by: "p" }),
            ("marked ready provider pod", Release),
            ("marked provider pod", Release),
            ("marked silent self-fencing", Release),
            ("marked-by-itself silent self-fencing", Fence { fenced_by: BY_ITSELF }),
            ("marked-by-itself ready self-fencing", Release),
            ("marked-by-itself silent provider", Release),
        ] {
            assert_step(case, expected);
        }
    }

    #[test]
    fn a_node_that_is_out_of_service_returns_only_without_its_old_pods() {
        for (case, expected) in [
            ("marked out-of-service silent", Wait),
            ("marked out-of-service silent power-on", PowerOn),
            ("marked out-of-service silent power-on pod", Wait),
            ("marked out-of-service silent power-on terminating", Wait),
            ("marked out-of-service power-on", Wait),
            ("marked out-of-service ready terminating", Wait),
            ("marked out-of-service ready", Release),
        ] {
            assert_step(case, expected);
        }
    }
}
