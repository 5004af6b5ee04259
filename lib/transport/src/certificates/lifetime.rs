//! How long certificates are valid, and when to renew them.

use std::time::Duration;

const DAY_SECONDS: u64 = 24 * 3600;
const DEFAULT_DAYS: u64 = 365;
/// How far the clocks of new machines can be behind. For short lifetimes, it is a tenth of the lifetime.
const MAX_SKEW_SECONDS: u64 = 600;

/// How long a certificate is valid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize)]
#[serde(transparent)]
pub struct Lifetime {
    seconds: u64,
}

impl Default for Lifetime {
    fn default() -> Self {
        Self::days(DEFAULT_DAYS)
    }
}

impl Lifetime {
    pub const fn days(days: u64) -> Self {
        Self { seconds: days * DAY_SECONDS }
    }

    pub const fn seconds(seconds: u64) -> Self {
        Self { seconds }
    }

    /// How long before its creation a certificate is already valid.
    pub fn skew(self) -> Duration {
        Duration::from_secs((self.seconds / 10).min(MAX_SKEW_SECONDS))
    }

    pub fn as_duration(self) -> Duration {
        Duration::from_secs(self.seconds)
    }

    /// Computes the lifetime from the time between the dates of a certificate.
    pub fn of_span(seconds: u64) -> Self {
        // That time is the lifetime plus the skew: 1.1 times the lifetime, or the lifetime plus the maximum skew.
        Self { seconds: (seconds - seconds / 11).max(seconds.saturating_sub(MAX_SKEW_SECONDS)) }
    }

    /// Whether a certificate with this lifetime should be renewed if it expires in `left_seconds`: less than a third of its
    /// lifetime.
    pub fn is_due(self, left_seconds: i64) -> bool {
        u64::try_from(left_seconds).map_or(true, |left| left < self.seconds / 3)
    }

    /// The seconds until a certificate that expires in `left_seconds` should be renewed.
    pub fn until_due(self, left_seconds: i64) -> u64 {
        u64::try_from(left_seconds).map_or(0, |left| left.saturating_sub(self.seconds / 3))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lifetime_follows_from_the_dates() {
        for lifetime in [Lifetime::seconds(20), Lifetime::seconds(3600), Lifetime::days(1), Lifetime::days(365)] {
            let span = lifetime.seconds + lifetime.skew().as_secs();
            let found = Lifetime::of_span(span);
            assert!(found.seconds.abs_diff(lifetime.seconds) <= 1, "{lifetime:?} {found:?}");
        }
    }

    #[test]
    fn a_certificate_is_due_in_the_last_third_of_its_lifetime() {
        let lifetime = Lifetime::seconds(30);
        for (left, due, until) in [(30, false, 20), (10, false, 0), (9, true, 0), (0, true, 0), (-5, true, 0)] {
            assert_eq!((lifetime.is_due(left), lifetime.until_due(left)), (due, until), "{left} s left");
        }
    }
}
