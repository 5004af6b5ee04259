//! Decides from the results of probes whether a member is lost. No I/O and no clock.

use std::time::Duration;

use tokio::time::Instant;

/// One failure may be a master that restarts.
const FAILURES_UNTIL_SILENT: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Health {
    /// It has never responded.
    New,
    Ready,
    /// It gets no traffic of imported Services, and keeps its replicas.
    Silent,
    /// Its replicas run elsewhere.
    Lost,
}

impl Health {
    /// The reason of the condition `Ready`.
    pub fn name(self) -> &'static str {
        match self {
            Self::New => "Unreachable",
            Self::Ready => "Ready",
            Self::Silent => "Silent",
            Self::Lost => "Lost",
        }
    }

    pub fn named(name: &str) -> Self {
        [Self::Ready, Self::Silent, Self::Lost].into_iter().find(|health| health.name() == name).unwrap_or(Self::New)
    }

    pub fn takes_objects(self) -> bool {
        matches!(self, Self::Ready | Self::Silent)
    }
}

#[derive(Clone, Copy, Debug)]
pub struct Tracker {
    pub health: Health,
    lost_after: Duration,
    back_after: Duration,
    last_response: Instant,
    last_failure: Instant,
    failures: u32,
}

impl Tracker {
    /// A new leader starts with the health that the last one has written, and gives the member the whole time.
    pub fn new(health: Health, [lost_after, back_after]: [Duration; 2], now: Instant) -> Self {
        Self { health, lost_after, back_after, last_response: now, last_failure: now, failures: 0 }
    }

    pub fn on_response(&mut self, now: Instant) {
        self.last_response = now;
        self.failures = 0;
        if self.health != Health::Lost || now - self.last_failure >= self.back_after {
            self.health = Health::Ready;
        }
    }

    pub fn on_failure(&mut self, now: Instant) {
        self.last_failure = now;
        self.failures = self.failures.saturating_add(1);
        if self.health.takes_objects() && self.failures >= FAILURES_UNTIL_SILENT {
            self.health = if now - self.last_response >= self.lost_after { Health::Lost } else { Health::Silent };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One probe each second: `+` is a response. Returns the first letter of the health after each.
    fn follow(health: Health, probes: &str) -> String {
        let start = Instant::now();
        let mut tracker = Tracker::new(health, [4, 3].map(Duration::from_secs), start);
        let after = |(probe, second): (char, u64)| {
            let now = start + Duration::from_secs(second);
            if probe == '+' {
                tracker.on_response(now)
            } else {
                tracker.on_failure(now)
            }
            &tracker.health.name()[..1]
        };
        probes.chars().zip(1..).map(after).collect()
    }

    #[test]
    fn a_member_is_lost_slowly_and_must_stay_back() {
        assert_eq!(follow(Health::New, "-----+"), "UUUUUR");
        assert_eq!(follow(Health::Ready, "-+-+--+"), "RRRRRSR");
        assert_eq!(follow(Health::Ready, "----++-+++"), "RSSLLLLLLR");
        assert_eq!(follow(Health::Lost, "+++"), "LLR");
    }
}
