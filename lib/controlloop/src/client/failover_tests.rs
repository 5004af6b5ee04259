//! The cases of the failover state machine.

use std::time::Duration;

use tokio::time::Instant;

use super::failover::{Decision, Failover, Generation, Observation, RequestResult};

/// What a client that is connected to `a` observes, and then the master that it tries first and its ping timeout in seconds.
/// `+N` lets N seconds pass.
const CASES: &[(&str, &str, u64)] = &[
    ("failed, failed", "a", 3),
    ("failed, failed, failed", "b", 3),
    ("failed, failed, written, failed, failed", "a", 3),
    ("failed, inconclusive, failed, inconclusive, failed", "b", 3),
    // Requests that were sent to `a` do not count for `b`.
    ("failed, failed, failed, failed-on-a, failed-on-a, failed-on-a", "b", 3),
    ("failed, failed, failed, failed, failed, failed", "c", 3),
    // Requests without a response count once if they waited together, and not at all if their caller gave up early.
    ("+5, unanswered 5, unanswered 5, unanswered 5", "a", 3),
    ("+5, unanswered 5, +5, unanswered 5, +5, unanswered 5", "b", 3),
    ("+5, unanswered 4, +5, unanswered 4, +5, unanswered 4", "a", 3),
    ("connecting, +5, unanswered 5, +5, unanswered 5, +5, unanswered 5", "a", 3),
    ("+5, throttled, +5, throttled, +5, throttled", "b", 3),
    // A busy master gets two minutes.
    ("ping 1000, +30, unanswered 30, +30, unanswered 30, +30, unanswered 30", "a", 12),
    ("+40, ping 1000, throttled, +40, throttled, +39, throttled", "a", 12),
    ("+40, ping 1000, throttled, +40, throttled, +40, throttled", "b", 12),
    ("ping 1000, failed, failed, failed", "b", 12),
    // Slow pings and timeouts raise the load, and it is normal again after two minutes.
    ("ping 300", "a", 3),
    ("ping 301", "a", 6),
    ("ping 5000, ping 1", "a", 12),
    ("ping 5000, +119, ping 1", "a", 12),
    ("ping 5000, +119, ping 500, +1", "a", 3),
    ("ping 500, +119, ping 500, +119", "a", 6),
    ("handshakes-timed-out", "a", 6),
    ("handshakes-timed-out, handshakes-timed-out, handshakes-timed-out", "a", 12),
    ("ping-timed-out a", "b", 6),
    ("ping-timed-out a, ping-timed-out b", "c", 12),
    ("connected c, ping-timed-out a", "c", 6),
    ("unreachable a", "b", 3),
    ("unreachable a, unreachable a", "b", 3),
    // Clients return to their first master, so that they stay distributed.
    ("connected c, +299", "c", 3),
    ("connected c, +300", "a", 3),
];

fn names(masters: &[&str]) -> Vec<String> {
    masters.iter().map(|name| (*name).to_owned()).collect()
}

/// Returns the state, the time, and the masters that were left.
fn run(masters: &[&str], steps: &str) -> (Failover, Instant, Vec<String>) {
    let mut now = Instant::now();
    let mut failover = Failover::new(names(masters), now);
    let mut left = Vec::new();
    for step in ["connected a"].into_iter().chain(steps.split(", ")) {
        if let Some(seconds) = step.strip_prefix('+') {
            now += Duration::from_secs(seconds.parse().unwrap());
            continue;
        }
        let request = |result| Observation::Request(failover.generation(), result);
        let observation = match step.split_once(' ').unwrap_or((step, "")) {
            ("connecting", _) => Observation::Connecting,
            ("connected", master) => Observation::Connected(master),
            ("handshakes-timed-out", _) => Observation::HandshakesTimedOut,
            ("ping", millis) => Observation::PingAnswered { round_trip: Duration::from_millis(millis.parse().unwrap()) },
            ("ping-timed-out", master) => Observation::PingTimedOut(master),
            ("unreachable", master) => Observation::Unreachable(master),
            ("written", _) => request(RequestResult::Written),
            ("inconclusive", _) => request(RequestResult::Inconclusive),
            ("throttled", _) => request(RequestResult::HeartbeatThrottled),
            ("failed", _) => request(RequestResult::Failed),
            ("failed-on-a", _) => Observation::Request(Generation::default(), RequestResult::Failed),
            ("unanswered", seconds) => {
                request(RequestResult::Unanswered { waited: Duration::from_secs(seconds.parse().unwrap()) })
            }
            _ => panic!("unknown step: {step}"),
        };
        if let Decision::Leave(master) = failover.observe(observation, now) {
            left.push(master);
        }
    }
    (failover, now, left)
}

#[test]
fn each_case_ends_with_the_expected_master_and_timeout() {
    for (steps, master, ping_seconds) in CASES {
        let (failover, now, _) = run(&["a", "b", "c"], steps);
        assert_eq!(
            (failover.candidates(now)[0].as_str(), failover.timeouts(now).ping.as_secs()),
            (*master, *ping_seconds),
            "{steps}"
        );
    }
}

#[test]
fn the_only_master_is_never_left() {
    for (steps, ..) in CASES {
        assert_eq!(run(&["a"], steps).2, names(&[]), "{steps}");
    }
}

#[test]
fn a_master_that_was_left_is_avoided_for_a_while() {
    for (steps, expected) in [("unreachable a, +29", [true, false]), ("unreachable a, +30", [false, false])] {
        let (failover, now, left) = run(&["a", "b"], steps);
        assert_eq!(left, ["a"]);
        assert_eq!(["a", "b"].map(|master| failover.was_left_recently(master, now)), expected, "{steps}");
    }
}

#[test]
fn a_new_list_keeps_the_current_master_unless_it_lacks_it() {
    let (mut failover, now, _) = run(&["a", "b", "c"], "connected c");
    failover.replace_masters(names(&["d", "c"]));
    assert_eq!(failover.candidates(now), ["c", "d"]);
    failover.replace_masters(names(&["e"]));
    failover.replace_masters(Vec::new());
    assert_eq!(failover.candidates(now), ["e"]);
}
