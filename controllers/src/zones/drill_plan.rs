//! Decides whether a drill may start, and when it ends. No I/O.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use trireme_placement::zones::{DrillPhase, DrillSpec, DrillStatus, DrillTarget, MAX_DRILL_DURATION, Observation};

use super::controller::Zones;

/// For how many seconds the observer goes on after the cut. By then the nodes use the zone again.
const RETURN_SECONDS: u32 = 15;
/// A drill that nobody has observed for this many seconds cannot notice an outage.
const MAX_UNOBSERVED_SECONDS: u32 = 30;

/// What a new drill finds.
pub struct Situation<'a> {
    pub zones: &'a Zones,
    /// The name of a drill that is not over.
    pub other_drill: Option<String>,
    /// A node of the spec that is no ready node of its zone.
    pub unknown_node: Option<String>,
    /// A ready node of the zone that would not cut itself off.
    pub absent_node: Option<String>,
    /// A node that would have to delay its packets, and cannot.
    pub node_without_delay: Option<String>,
    pub observer: Option<String>,
    /// The Services that the observer will call. Fails if a Service of the spec cannot be called.
    pub targets: Result<Vec<DrillTarget>, Refusal>,
}

/// Why a drill may not start. The text becomes the message in its status.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("No node is in the zone {zone}; `kubectl get zones` lists the zones")]
    EmptyZone { zone: String },
    #[error("The duration must be between 1s and {}m", MAX_DRILL_DURATION.as_secs() / 60)]
    InvalidDuration,
    #[error("The zone {zone} has {masters_in_zone} of {masters} masters, so the others would have no quorum")]
    NeededForQuorum { zone: String, masters_in_zone: usize, masters: usize },
    #[error("The drill {drill} has not finished; stop it or wait")]
    OtherDrill { drill: String },
    #[error("The zone {zone} is already down")]
    ZoneDown { zone: String },
    #[error("The zone {zone} has no ready node {node}")]
    UnknownNode { zone: String, node: String },
    #[error("The node {node} cannot isolate itself; drills need up-to-date Trireme agents with real pods, and two zones")]
    CannotIsolate { node: String },
    #[error("The node {node} cannot delay packets; that needs Linux 5.16 or later, and an Ethernet interface")]
    CannotDelay { node: String },
    #[error("No node in another zone can act as the client")]
    NoObserver,
    #[error("There is no Service {service} with a cluster IP and a TCP port")]
    UnusableService { service: String },
}

/// The first status of a drill.
pub fn begin(spec: &DrillSpec, situation: Situation<'_>, now: Timestamp) -> DrillStatus {
    match check(spec, situation) {
        Err(refusal) => DrillStatus { phase: DrillPhase::Refused, message: refusal.to_string(), ..DrillStatus::default() },
        Ok(_) if spec.stop => DrillStatus {
            phase: DrillPhase::Stopped,
            message: "The drill was stopped before it began".to_owned(),
            ..DrillStatus::default()
        },
        Ok(status) if spec.dry_run => {
            DrillStatus { phase: DrillPhase::Checked, message: "The drill could run now".to_owned(), ..status }
        }
        Ok(status) => {
            let message = describe(spec, "is");
            DrillStatus { phase: DrillPhase::Running, message, started_at: Some(Time(now)), ..status }
        }
    }
}

/// Such as "The zone b is cut off". `verb` is "is" or "was".
fn describe(spec: &DrillSpec, verb: &str) -> String {
    let subject = match spec.nodes.as_slice() {
        [] => format!("The zone {}", spec.zone),
        [node] => format!("The node {node}"),
        nodes => format!("A group of {} nodes in the zone {}", nodes.len(), spec.zone),
    };
    let fault = match (spec.loss_percent, spec.delay_millis) {
        (_, Some(millis)) => format!("delaying its packets by {millis} ms"),
        (Some(percent), None) => format!("losing {percent}% of its packets"),
        (None, None) => "cut off".to_owned(),
    };
    let rhythm = spec.flap_seconds.map(|seconds| format!(", {seconds} s on and {seconds} s off")).unwrap_or_default();
    format!("{subject} {verb} {fault}{rhythm}")
}

fn check(spec: &DrillSpec, situation: Situation<'_>) -> Result<DrillStatus, Refusal> {
    let Situation { zones, other_drill, unknown_node, absent_node, node_without_delay, observer, targets } = situation;
    let name = &spec.zone;
    let Some(zone) = zones.get(name).filter(|zone| zone.nodes > 0) else {
        return Err(Refusal::EmptyZone { zone: name.clone() });
    };
    let masters = zones.values().map(|zone| zone.masters.len()).sum();
    if spec.duration().is_none() {
        return Err(Refusal::InvalidDuration);
    }
    if zone.is_needed_for_quorum(masters) {
        return Err(Refusal::NeededForQuorum { zone: name.clone(), masters_in_zone: zone.masters.len(), masters });
    }
    if let Some(drill) = other_drill {
        return Err(Refusal::OtherDrill { drill });
    }
    if let Some(down) = zones.values().find(|zone| zone.state.is_down()) {
        return Err(Refusal::ZoneDown { zone: down.label.clone() });
    }
    if let Some(node) = unknown_node {
        return Err(Refusal::UnknownNode { zone: name.clone(), node });
    }
    if let Some(node) = absent_node {
        return Err(Refusal::CannotIsolate { node });
    }
    if let Some(node) = node_without_delay {
        return Err(Refusal::CannotDelay { node });
    }
    let observer = observer.ok_or(Refusal::NoObserver)?;
    let targets = targets?;
    Ok(DrillStatus { observer, targets, ..DrillStatus::default() })
}

/// The next status of a drill that is being observed.
pub fn advance(
    spec: &DrillSpec,
    mut status: DrillStatus,
    seen: Option<Observation>,
    zones: &Zones,
    now: Timestamp,
) -> DrillStatus {
    let elapsed = status.started_at.as_ref().map(|start| now.duration_since(start.0).as_secs());
    let elapsed = elapsed.and_then(|seconds| u32::try_from(seconds).ok()).unwrap_or(0);
    if let Some(seen) = seen {
        add_observation(&mut status, seen, elapsed);
    }
    match status.ended_at_second {
        None => {
            if let Some((outcome, message)) = reason_to_end(spec, &status, zones, elapsed) {
                let ended_at_second = Some(elapsed);
                status = DrillStatus { phase: DrillPhase::Ending, outcome: Some(outcome), message, ended_at_second, ..status };
            }
        }
        Some(end) if elapsed >= end.saturating_add(RETURN_SECONDS) => {
            status.phase = status.outcome.unwrap_or(DrillPhase::Completed)
        }
        Some(_) => {}
    }
    status
}

/// The observer is a node, so what it says is kept within bounds: each second once, and none in the future.
fn add_observation(status: &mut DrillStatus, seen: Observation, elapsed: u32) {
    let until = seen.observed_seconds.min(elapsed.saturating_add(1));
    for mut failure in seen.failures {
        if (status.observed_seconds..until).contains(&failure.second) {
            failure.targets.truncate(status.targets.len());
            status.observed_seconds = failure.second + 1;
            status.failures.push(failure);
        }
    }
    status.observed_seconds = status.observed_seconds.max(until);
}

fn reason_to_end(spec: &DrillSpec, status: &DrillStatus, zones: &Zones, elapsed: u32) -> Option<(DrillPhase, String)> {
    let latest_first = status.failures.iter().rev().zip((0..status.observed_seconds).rev());
    let failing_seconds = latest_first.take_while(|(failure, second)| failure.second == *second).count();
    let other_down = zones.values().find(|zone| zone.label != spec.zone && zone.state.is_down());
    if spec.stop {
        Some((DrillPhase::Stopped, "The drill was stopped".to_owned()))
    } else if Some(Duration::from_secs(elapsed.into())) >= spec.duration() {
        Some((DrillPhase::Completed, format!("{} for {}", describe(spec, "was"), spec.duration)))
    } else if let Some(other) = other_down {
        Some((DrillPhase::Aborted, format!("The zone {} went down too", other.label)))
    } else if failing_seconds > 0 && failing_seconds >= spec.abort_after_failing_seconds as usize {
        Some((DrillPhase::Aborted, format!("Calls failed for {failing_seconds} s in a row")))
    } else if elapsed.saturating_sub(status.observed_seconds) > MAX_UNOBSERVED_SECONDS {
        Some((DrillPhase::Aborted, format!("The node {} no longer reports what clients see", status.observer)))
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use trireme_placement::zones::{FailedSecond, ZoneState, ZoneStatus};

    use super::*;

    fn zones(masters_in_b: usize, state_of_c: ZoneState) -> Zones {
        let zone = |(label, masters, state): (&str, usize, ZoneState)| {
            let masters = vec![String::new(); masters];
            (label.to_owned(), ZoneStatus { label: label.to_owned(), nodes: 1, masters, state, ..ZoneStatus::default() })
        };
        [("a", 1, ZoneState::Healthy), ("b", masters_in_b, ZoneState::Healthy), ("c", 1, state_of_c)].map(zone).into()
    }

    fn spec() -> DrillSpec {
        DrillSpec { zone: "b".to_owned(), duration: "1m".to_owned(), abort_after_failing_seconds: 3, ..DrillSpec::default() }
    }

    fn begun(spec: &DrillSpec, zones: &Zones) -> DrillStatus {
        let situation = Situation {
            zones,
            other_drill: None,
            unknown_node: None,
            absent_node: None,
            node_without_delay: None,
            observer: Some("n".to_owned()),
            targets: Ok(Vec::new()),
        };
        begin(spec, situation, Timestamp::UNIX_EPOCH)
    }

    #[test]
    fn a_drill_starts_only_if_the_cluster_can_bear_it() {
        let healthy = zones(1, ZoneState::Healthy);
        let lossy = DrillSpec { nodes: vec!["n".to_owned()], loss_percent: Some(30), flap_seconds: Some(5), ..spec() };
        for (spec, zones, phase, message) in [
            (spec(), &healthy, DrillPhase::Running, "is cut off"),
            (lossy, &healthy, DrillPhase::Running, "The node n is losing 30% of its packets, 5 s on and 5 s off"),
            (DrillSpec { dry_run: true, ..spec() }, &healthy, DrillPhase::Checked, "could run"),
            (DrillSpec { stop: true, ..spec() }, &healthy, DrillPhase::Stopped, "before it began"),
            (DrillSpec { zone: "z".to_owned(), ..spec() }, &healthy, DrillPhase::Refused, "No node is in"),
            (DrillSpec { duration: "61m".to_owned(), ..spec() }, &healthy, DrillPhase::Refused, "between 1s and 60m"),
            (spec(), &zones(2, ZoneState::Healthy), DrillPhase::Refused, "2 of 4 masters"),
            (spec(), &zones(1, ZoneState::Lost), DrillPhase::Refused, "c is already down"),
        ] {
            let status = begun(&spec, zones);
            assert!(status.phase == phase && status.message.contains(message), "{status:?}");
        }
    }

    #[test]
    fn a_drill_ends_for_each_of_its_reasons_and_then_watches_the_return() {
        let healthy = zones(1, ZoneState::Healthy);
        let at = |second: u32| Timestamp::from_second(second.into()).unwrap();
        // The second, until when the observer has reported, and the seconds in which calls failed.
        for (spec, zones, second, observed_seconds, failing, expected) in [
            (spec(), &healthy, 10, 10, &[0, 1, 2, 8, 9][..], None),
            (spec(), &healthy, 10, 10, &[9, 9, 9, 500, 501, 502], None),
            (spec(), &healthy, 10, 10, &[7, 8, 9], Some(DrillPhase::Aborted)),
            (spec(), &zones(1, ZoneState::Unreachable), 10, 10, &[], Some(DrillPhase::Aborted)),
            (spec(), &healthy, 41, 10, &[], Some(DrillPhase::Aborted)),
            (spec(), &healthy, 60, 60, &[], Some(DrillPhase::Completed)),
            (DrillSpec { stop: true, ..spec() }, &healthy, 1, 0, &[], Some(DrillPhase::Stopped)),
        ] {
            let failures = failing.iter().map(|second| FailedSecond { second: *second, failed: 1, targets: vec![0] }).collect();
            let seen = Observation { observed_seconds, failures, ..Observation::default() };
            let status = advance(&spec, begun(&self::spec(), &healthy), Some(seen), zones, at(second));
            assert_eq!(status.outcome, expected, "{status:?}");
            if let Some(outcome) = expected {
                let later = |seconds| advance(&spec, status.clone(), None, zones, at(second + seconds)).phase;
                assert_eq!([later(RETURN_SECONDS - 1), later(RETURN_SECONDS)], [DrillPhase::Ending, outcome]);
            }
        }
    }
}
