//! The states of a zone, and what leads from one to the next. No I/O.

use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use trireme_placement::zones::{ZoneState, ZoneStatus};

/// A zone that goes down again within this time of its last loss has to wait longer for its pods.
const RECENT: SignedDuration = SignedDuration::from_hours(1);
const MAX_DOUBLINGS: u32 = 5;

#[derive(Clone, Copy, Debug, Default)]
pub struct Observed {
    pub nodes: u32,
    pub ready: u32,
    /// The nodes without heartbeats.
    pub unknown: u32,
    /// The witnesses agree that the zone is gone.
    pub is_confirmed_lost: bool,
    /// Nothing is left to move there.
    pub is_spread: bool,
}

pub fn next(before: &ZoneStatus, observed: Observed, now: Timestamp) -> ZoneStatus {
    let Observed { nodes, ready, unknown, is_confirmed_lost, is_spread } = observed;
    let is_down = ready == 0 && unknown > 0;
    let awaits_pods = is_down || unknown * 2 > nodes || (before.awaits_pods && !is_spread && nodes > 0);
    let state = if is_down {
        // Witnesses forget what they saw when their agents restart.
        if is_confirmed_lost || before.state == ZoneState::Lost { ZoneState::Lost } else { ZoneState::Unreachable }
    } else if awaits_pods && ready * 2 > nodes {
        ZoneState::Recovering
    } else if ready < nodes {
        ZoneState::Degraded
    } else {
        ZoneState::Healthy
    };
    let mut status = ZoneStatus { state, nodes, ready_nodes: ready, awaits_pods, ..before.clone() };
    let continues = state == before.state || (is_down && before.state.is_down());
    // A time in the future is from a clock that was ahead.
    if !continues || status.since.as_ref().is_none_or(|since| since.0 > now) {
        status.since = Some(Time(now));
    }
    if is_down && !continues {
        let is_recent = before.last_loss.as_ref().is_some_and(|loss| now.duration_since(loss.0) < RECENT);
        status.recent_losses = if is_recent { before.recent_losses.saturating_add(1) } else { 1 };
        status.last_loss = Some(Time(now));
    }
    status
}

/// For how long the zone has been in its state.
fn age(zone: &ZoneStatus, now: Timestamp) -> Duration {
    let age = zone.since.as_ref().map(|since| now.duration_since(since.0));
    age.and_then(|age| Duration::try_from(age).ok()).unwrap_or_default()
}

/// Whether a zone has been back for long enough to get pods. `settle` is the time after its first loss.
pub fn has_settled(zone: &ZoneStatus, settle: Duration, now: Timestamp) -> bool {
    let doublings = zone.recent_losses.saturating_sub(1).min(MAX_DOUBLINGS);
    zone.state == ZoneState::Recovering && age(zone, now) >= settle * (1 << doublings)
}

/// Then the masters may be the ones that are cut off, and the rest could not take the pods anyway.
pub fn are_most_down<'a>(zones: impl Iterator<Item = &'a ZoneStatus> + Clone) -> bool {
    let with_nodes = zones.filter(|zone| !zone.label.is_empty() && zone.nodes > 0);
    with_nodes.clone().filter(|zone| zone.state.is_down()).count() * 2 > with_nodes.count()
}

#[cfg(test)]
mod tests {
    use ZoneState::*;

    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_zone_is_lost_returns_and_waits_longer_each_time() {
        let of = |ready, unknown| Observed { nodes: 3, ready, unknown, ..Observed::default() };
        let lost = Observed { is_confirmed_lost: true, ..of(0, 3) };
        let spread = Observed { is_spread: true, ..of(3, 0) };
        // The second, what is observed, and then the state, its start, and whether pods may move there.
        let steps = [
            (0, of(0, 0), Degraded, 0, false),
            (1, of(3, 0), Healthy, 1, false),
            (2, of(2, 1), Degraded, 2, false),
            (3, of(3, 0), Healthy, 3, false),
            (10, of(0, 3), Unreachable, 10, false),
            (11, lost, Lost, 10, false),
            (12, of(0, 3), Lost, 10, false),
            (20, of(1, 2), Degraded, 20, false),
            (21, of(2, 1), Recovering, 21, false),
            (51, of(3, 0), Recovering, 21, true),
            (60, spread, Healthy, 60, false),
            (100, lost, Lost, 100, false),
            (110, of(3, 0), Recovering, 110, false),
            (169, of(3, 0), Recovering, 110, false),
            (170, of(3, 0), Recovering, 110, true),
            (5000, lost, Lost, 5000, false),
            (5010, of(3, 0), Recovering, 5010, false),
            (5040, of(3, 0), Recovering, 5010, true),
            // The clock is set back.
            (200, of(3, 0), Recovering, 200, false),
            (230, of(3, 0), Recovering, 200, true),
        ];
        let mut zone = ZoneStatus::default();
        for (second, observed, state, since, is_settled) in steps {
            zone = next(&zone, observed, at(second));
            let actual = (zone.state, zone.since.clone(), has_settled(&zone, Duration::from_secs(30), at(second)));
            assert_eq!(actual, (state, Some(Time(at(since))), is_settled), "at {second}");
        }
    }

    #[test]
    fn most_zones_are_more_than_half() {
        for (states, expected) in [
            (&[Lost, Healthy, Healthy][..], false),
            (&[Lost, Unreachable, Healthy], true),
            (&[Lost, Healthy], false),
            (&[], false),
        ] {
            let zone = |state: &ZoneState| ZoneStatus { label: "z".to_owned(), nodes: 1, state: *state, ..ZoneStatus::default() };
            assert_eq!(are_most_down(states.iter().map(zone).collect::<Vec<_>>().iter()), expected, "{states:?}");
        }
    }
}
