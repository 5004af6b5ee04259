//! Decides which master a client uses, and how long it waits for that master. This is a pure state machine: [`Failover::observe`]
//! takes an [`Observation`] and the time, and does no I/O.
//!
//! | Observation | Effect |
//! | --- | --- |
//! | a write succeeds, or gets 404 or 409 | the count of failures returns to zero |
//! | a request fails | one failure; the third one makes the client leave the master |
//! | a request gets no response, or a heartbeat gets 429 | one failure, at most once in [`Timeouts::failure_interval`] |
//! | [`super::Masters::leave_if_unreachable`] finds that the master accepts no connection | the client leaves the master |
//! | a ping times out | the client leaves the master, and [`Load`] rises by one level |
//! | no master finishes a handshake in time | `Load` rises by one level |
//! | a ping is slow | `Load` rises until the ping timeout is ten times that ping's round trip, or to its highest level |
//!
//! Only writes show that a master works. A master without a quorum still accepts connections, responds to pings, and serves reads
//! from its cache.

use std::time::Duration;

use tokio::time::Instant;

/// After this many failures without a successful write in between, the client leaves the master.
const MAX_FAILURES: u32 = 3;
/// The ping timeout is at least this many times as long as a recent ping took, up to the timeout of [`Load::Overloaded`].
const PING_TIMEOUT_FACTOR: u32 = 10;
/// The load is normal again when nothing has confirmed it for this long.
const LOAD_LIFETIME: Duration = Duration::from_secs(120);
/// For this time, the client prefers waiting for a busy master to returning to the master that it has left.
const AVOID_FOR: Duration = Duration::from_secs(30);
/// After this time, new connections try the first master of the list again, so that clients stay distributed over the masters.
const RETURN_TO_FIRST_AFTER: Duration = Duration::from_secs(300);

/// How busy the masters seem to be. Short timeouts find a dead master quickly. But when the masters are only overloaded, thousands
/// of nodes would reconnect, and their handshakes alone would keep the masters overloaded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Load {
    Normal,
    High,
    Overloaded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeouts {
    /// For accepting a connection and finishing the TLS handshake.
    pub handshake: Duration,
    pub ping: Duration,
    /// For the start of the response to a node's heartbeat.
    pub heartbeat: Duration,
    /// Requests without a response count as one failure in this time.
    pub failure_interval: Duration,
}

impl Load {
    const fn timeouts(self) -> Timeouts {
        let [handshake, ping, heartbeat, failure_interval] = match self {
            Self::Normal => [2, 3, 10, 5],
            Self::High => [4, 6, 30, 40],
            Self::Overloaded => [8, 12, 30, 40],
        };
        Timeouts {
            handshake: Duration::from_secs(handshake),
            ping: Duration::from_secs(ping),
            heartbeat: Duration::from_secs(heartbeat),
            failure_interval: Duration::from_secs(failure_interval),
        }
    }

    fn raised(self) -> Self {
        if self == Self::Normal { Self::High } else { Self::Overloaded }
    }

    fn shown_by_ping(round_trip: Duration) -> Self {
        let is_enough = |load: &Self| load.timeouts().ping >= round_trip * PING_TIMEOUT_FACTOR;
        [Self::Normal, Self::High].into_iter().find(is_enough).unwrap_or(Self::Overloaded)
    }
}

/// The timeouts while the masters are not busy.
pub const NORMAL_TIMEOUTS: Timeouts = Load::Normal.timeouts();

/// Increases each time the client leaves a master. A request of an earlier generation says nothing about the current master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Generation(u64);

#[derive(Clone, Copy, Debug)]
pub enum Observation<'a> {
    Connecting,
    Connected(&'a str),
    /// No master took the connection, and at least one of them ran out of time.
    HandshakesTimedOut,
    PingAnswered {
        round_trip: Duration,
    },
    PingTimedOut(&'a str),
    /// The machine of this master accepts no connection.
    Unreachable(&'a str),
    Request(Generation, RequestResult),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestResult {
    Written,
    /// A successful read, a request that no master took, or a rejection that needs no quorum, such as 403 or 429.
    Inconclusive,
    /// A 429 for a heartbeat. The master may have more than its share of the nodes.
    HeartbeatThrottled,
    /// A server error, or a broken connection.
    Failed,
    /// The request timed out, or its caller cancelled it.
    Unanswered {
        waited: Duration,
    },
}

#[must_use]
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    Stay,
    /// The caller must close the connections to this master.
    Leave(String),
}

pub struct Failover {
    /// In order of preference. Never empty.
    masters: Vec<String>,
    /// The index of the master to try first, and since when.
    current: usize,
    current_since: Instant,
    generation: Generation,
    failures: u32,
    /// The start of the current failure interval. `None` while requests wait for a connection, which is not the master's fault.
    interval_start: Option<Instant>,
    load: Load,
    load_seen_at: Instant,
    last_left: Option<(String, Instant)>,
}

impl Failover {
    pub fn new(masters: Vec<String>, now: Instant) -> Self {
        Self {
            masters,
            current: 0,
            current_since: now,
            generation: Generation::default(),
            failures: 0,
            interval_start: None,
            load: Load::Normal,
            load_seen_at: now,
            last_left: None,
        }
    }

    pub fn current(&self) -> &str {
        &self.masters[self.current]
    }

    pub fn generation(&self) -> Generation {
        self.generation
    }

    pub fn timeouts(&self, now: Instant) -> Timeouts {
        self.load(now).timeouts()
    }

    /// The masters to try for a new connection, in order.
    pub fn candidates(&self, now: Instant) -> Vec<String> {
        let mut masters = self.masters.clone();
        if now - self.current_since < RETURN_TO_FIRST_AFTER {
            masters.rotate_left(self.current);
        }
        masters
    }

    pub fn was_left_recently(&self, master: &str, now: Instant) -> bool {
        self.last_left.as_ref().is_some_and(|(left, at)| left == master && now - *at < AVOID_FOR)
    }

    /// Changes the list, unless the new one is empty.
    pub fn replace_masters(&mut self, masters: Vec<String>) {
        if !masters.is_empty() {
            self.current = masters.iter().position(|master| master == self.current()).unwrap_or(0);
            self.masters = masters;
        }
    }

    pub fn observe(&mut self, observation: Observation<'_>, now: Instant) -> Decision {
        let mut has_failed = false;
        match observation {
            Observation::Connecting => self.interval_start = None,
            Observation::Connected(master) => self.on_connected(master, now),
            Observation::HandshakesTimedOut => self.confirm_load(self.load(now).raised(), now),
            Observation::PingAnswered { round_trip } => self.confirm_load(Load::shown_by_ping(round_trip), now),
            Observation::PingTimedOut(master) => {
                self.confirm_load(self.load(now).raised(), now);
                has_failed = master == self.current();
            }
            Observation::Unreachable(master) => has_failed = master == self.current(),
            Observation::Request(generation, _) if generation != self.generation => {}
            Observation::Request(_, result) => {
                self.on_request(result, now);
                has_failed = self.failures >= MAX_FAILURES;
            }
        }
        if has_failed && self.masters.len() > 1 { self.leave(now) } else { Decision::Stay }
    }

    fn load(&self, now: Instant) -> Load {
        if now - self.load_seen_at < LOAD_LIFETIME { self.load } else { Load::Normal }
    }

    fn confirm_load(&mut self, load: Load, now: Instant) {
        if load >= self.load(now) {
            self.load = load;
            self.load_seen_at = now;
        }
    }

    fn on_connected(&mut self, master: &str, now: Instant) {
        self.interval_start = Some(now);
        if let Some(index) = self.masters.iter().position(|known| known == master)
            && index != self.current
        {
            self.current = index;
            self.current_since = now;
        }
    }

    fn on_request(&mut self, result: RequestResult, now: Instant) {
        match result {
            RequestResult::Written => self.failures = 0,
            RequestResult::Inconclusive => {}
            RequestResult::Failed => self.failures += 1,
            RequestResult::Unanswered { waited } if waited < NORMAL_TIMEOUTS.failure_interval => {}
            RequestResult::Unanswered { .. } | RequestResult::HeartbeatThrottled => {
                if self.interval_start.is_some_and(|start| now - start >= self.timeouts(now).failure_interval) {
                    self.failures += 1;
                    self.interval_start = Some(now);
                }
            }
        }
    }

    fn leave(&mut self, now: Instant) -> Decision {
        let left = self.current().to_owned();
        self.last_left = Some((left.clone(), now));
        self.current = (self.current + 1) % self.masters.len();
        self.current_since = now;
        self.generation.0 += 1;
        self.failures = 0;
        Decision::Leave(left)
    }
}
