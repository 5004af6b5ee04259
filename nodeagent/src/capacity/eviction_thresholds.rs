//! The kubelet's eviction thresholds, which decide when a node is under pressure.

use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

use serde::{Serialize, Serializer};
use trireme_primitives::quantity::{Format, Quantity, QuantityError};

/// A resource that a node can run out of. The names are the kubelet's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Signal {
    MemoryAvailable,
    NodefsAvailable,
    NodefsInodesFree,
    ImagefsAvailable,
    ImagefsInodesFree,
    PidAvailable,
}

const SIGNALS: [Signal; 6] = [
    Signal::MemoryAvailable,
    Signal::NodefsAvailable,
    Signal::NodefsInodesFree,
    Signal::ImagefsAvailable,
    Signal::ImagefsInodesFree,
    Signal::PidAvailable,
];

impl Signal {
    pub fn name(self) -> &'static str {
        match self {
            Self::MemoryAvailable => "memory.available",
            Self::NodefsAvailable => "nodefs.available",
            Self::NodefsInodesFree => "nodefs.inodesFree",
            Self::ImagefsAvailable => "imagefs.available",
            Self::ImagefsInodesFree => "imagefs.inodesFree",
            Self::PidAvailable => "pid.available",
        }
    }

    /// The name in requests and messages.
    pub fn resource(self) -> &'static str {
        match self {
            Self::MemoryAvailable => "memory",
            Self::NodefsAvailable | Self::ImagefsAvailable => "ephemeral-storage",
            Self::NodefsInodesFree | Self::ImagefsInodesFree => "inodes",
            Self::PidAvailable => "pids",
        }
    }

    pub fn pressure(self) -> Pressure {
        match self {
            Self::MemoryAvailable => Pressure::Memory,
            Self::NodefsAvailable | Self::NodefsInodesFree | Self::ImagefsAvailable | Self::ImagefsInodesFree => Pressure::Disk,
            Self::PidAvailable => Pressure::Pid,
        }
    }
}

#[derive(Debug, PartialEq, thiserror::Error)]
pub enum ParseThresholdsError {
    #[error("`{statement}` is not of the form signal<quantity")]
    NotAComparison { statement: String },
    #[error("unknown signal `{name}`; valid signals are {}", SIGNALS.map(Signal::name).join(", "))]
    UnknownSignal { name: String },
    #[error("{} has two thresholds", .0.name())]
    Repeated(Signal),
    #[error("`{threshold}` is not a percentage from 0% to 100%")]
    InvalidPercentage { threshold: String },
    #[error("`{threshold}`: {cause}")]
    InvalidQuantity { threshold: String, cause: QuantityError },
    #[error("`{threshold}` is not greater than zero")]
    NotPositive { threshold: String },
}

impl FromStr for Signal {
    type Err = ParseThresholdsError;

    fn from_str(name: &str) -> Result<Self, ParseThresholdsError> {
        let known = SIGNALS.into_iter().find(|known| known.name() == name);
        known.ok_or_else(|| ParseThresholdsError::UnknownSignal { name: name.to_owned() })
    }
}

/// The conditions `MemoryPressure`, `DiskPressure` and `PIDPressure`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Pressure {
    Memory,
    Disk,
    Pid,
}

/// The settings of eviction other than the hard thresholds.
#[derive(Clone, Debug)]
pub struct EvictionPolicy {
    pub soft: EvictionThresholds,
    /// How long a soft threshold must stay crossed before pods are evicted.
    pub soft_grace_periods: BTreeMap<Signal, Duration>,
    /// How long a pod may take to stop after a soft threshold.
    pub max_pod_grace_period: Duration,
    /// A shortage ends only when this much more than its threshold is available.
    pub minimum_reclaim: EvictionThresholds,
    /// How long a condition stays after its cause, so that it does not flap.
    pub transition_period: Duration,
}

impl Default for EvictionPolicy {
    fn default() -> Self {
        Self {
            soft: EvictionThresholds::NONE,
            soft_grace_periods: BTreeMap::new(),
            max_pod_grace_period: Duration::ZERO,
            minimum_reclaim: EvictionThresholds::NONE,
            transition_period: Duration::from_secs(300),
        }
    }
}

/// The least amount that must be available.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Threshold {
    /// More than zero.
    Amount(Quantity),
    /// A share of the total; more than 0 and less than 100.
    Percent(f64),
}

/// The available and the total amount of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Availability {
    pub available: u64,
    pub total: u64,
}

/// At most one threshold for each signal, in the notation of the kubelet's `--eviction-hard`:
/// `nodefs.available<10%,memory.available<100Mi`. A signal that is not named, or has 0% or 100%, has no threshold. The defaults
/// match the kubelet's, except that `pid.available` has a threshold of 5%.
#[derive(Clone, Debug, PartialEq)]
pub struct EvictionThresholds(Vec<(Signal, Threshold)>);

impl Default for EvictionThresholds {
    fn default() -> Self {
        Self(vec![
            (Signal::MemoryAvailable, Threshold::Amount(Quantity::from_units(100 << 20, Format::BinarySi))),
            percent_threshold(Signal::NodefsAvailable, 10.0),
            percent_threshold(Signal::NodefsInodesFree, 5.0),
            percent_threshold(Signal::ImagefsAvailable, 15.0),
            percent_threshold(Signal::ImagefsInodesFree, 5.0),
            percent_threshold(Signal::PidAvailable, 5.0),
        ])
    }
}

fn percent_threshold(signal: Signal, percent: f64) -> (Signal, Threshold) {
    (signal, Threshold::Percent(percent))
}

impl EvictionThresholds {
    pub const NONE: Self = Self(Vec::new());

    pub fn signals(&self) -> impl Iterator<Item = Signal> {
        self.0.iter().map(|(signal, _)| *signal)
    }

    /// How much of `total` must stay available.
    pub fn reserved(&self, signal: Signal, total: u64) -> u64 {
        self.0.iter().find(|(known, _)| *known == signal).map_or(0, |(_, least)| match least {
            Threshold::Amount(amount) => amount.value().unsigned_abs(),
            Threshold::Percent(percent) => (total as f64 * percent / 100.0) as u64,
        })
    }

    /// Whether less is available than the signal's threshold.
    pub fn is_short(&self, signal: Signal, availability: Availability) -> bool {
        let threshold = self.0.iter().find(|(known, _)| *known == signal);
        // Some file systems report no inodes at all.
        availability.total > 0
            && threshold.is_some_and(|(_, least)| match least {
                Threshold::Amount(amount) => i128::from(availability.available) < i128::from(amount.value()),
                Threshold::Percent(percent) => (availability.available as f64) * 100.0 < percent * (availability.total as f64),
            })
    }
}

impl FromStr for EvictionThresholds {
    type Err = ParseThresholdsError;

    fn from_str(text: &str) -> Result<Self, ParseThresholdsError> {
        let mut thresholds: Vec<(Signal, Threshold)> = Vec::new();
        for statement in text.split(',').map(str::trim).filter(|statement| !statement.is_empty()) {
            let (name, least) = statement
                .split_once('<')
                .ok_or_else(|| ParseThresholdsError::NotAComparison { statement: statement.to_owned() })?;
            let signal: Signal = name.trim().parse()?;
            if thresholds.iter().any(|(other, _)| *other == signal) {
                return Err(ParseThresholdsError::Repeated(signal));
            }
            thresholds.extend(parse_threshold(least.trim())?.map(|least| (signal, least)));
        }
        Ok(Self(thresholds))
    }
}

/// Returns `None` for 0% and 100%, which mean "no threshold" to the kubelet.
fn parse_threshold(text: &str) -> Result<Option<Threshold>, ParseThresholdsError> {
    if let Some(number) = text.strip_suffix('%') {
        let percent = number.parse::<f64>().ok().filter(|percent| (0.0..=100.0).contains(percent));
        let percent = percent.ok_or_else(|| ParseThresholdsError::InvalidPercentage { threshold: text.to_owned() })?;
        return Ok((percent > 0.0 && percent < 100.0).then_some(Threshold::Percent(percent)));
    }
    let quantity =
        Quantity::parse(text).map_err(|cause| ParseThresholdsError::InvalidQuantity { threshold: text.to_owned(), cause })?;
    if quantity.sign() > 0 {
        Ok(Some(Threshold::Amount(quantity)))
    } else {
        Err(ParseThresholdsError::NotPositive { threshold: text.to_owned() })
    }
}

impl fmt::Display for EvictionThresholds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (signal, least)) in self.0.iter().enumerate() {
            let separator = if position == 0 { "" } else { "," };
            match least {
                Threshold::Amount(amount) => write!(f, "{separator}{}<{amount}", signal.name())?,
                Threshold::Percent(percent) => write!(f, "{separator}{}<{percent}%", signal.name())?,
            }
        }
        Ok(())
    }
}

impl Serialize for EvictionThresholds {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_are_parsed_and_printed() {
        let text = "memory.available<100Mi,nodefs.available<10%,nodefs.inodesFree<5%,\
                    imagefs.available<15%,imagefs.inodesFree<5%,pid.available<5%";
        assert_eq!(text.parse(), Ok(EvictionThresholds::default()));
        assert_eq!(EvictionThresholds::default().to_string(), text);
    }

    #[test]
    fn a_signal_is_short_only_below_its_threshold() {
        let thresholds: EvictionThresholds = "nodefs.available<1Ki, nodefs.inodesFree<12.5%".parse().unwrap();
        let is_short = |signal, available| thresholds.is_short(signal, Availability { available, total: 1000 });
        assert!(is_short(Signal::NodefsAvailable, 1023) && !is_short(Signal::NodefsAvailable, 1024));
        assert!(is_short(Signal::NodefsInodesFree, 124) && !is_short(Signal::NodefsInodesFree, 125));
        assert!(!is_short(Signal::MemoryAvailable, 0), "a signal that is not named has no threshold");
        for off in ["nodefs.available<0%", "nodefs.available<100%", ""] {
            let off: EvictionThresholds = off.parse().unwrap();
            assert!(!off.is_short(Signal::NodefsAvailable, Availability { available: 0, total: 1000 }));
        }
        let inodes: EvictionThresholds = "nodefs.inodesFree<10k".parse().unwrap();
        assert!(
            !inodes.is_short(Signal::NodefsInodesFree, Availability { available: 0, total: 0 }),
            "the file system reports no inodes"
        );
    }

    #[test]
    fn invalid_thresholds_are_refused() {
        for (text, reason) in [
            ("nodefs.available", "is not of the form signal<quantity"),
            ("nodefs.available>5%", "is not of the form signal<quantity"),
            ("swap.available<5%", "unknown signal `swap.available`; valid signals are memory.available, "),
            ("nodefs.available<5%,nodefs.available<1Gi", "nodefs.available has two thresholds"),
            ("nodefs.available<101%", "is not a percentage from 0% to 100%"),
            ("nodefs.available<NaN%", "is not a percentage from 0% to 100%"),
            ("nodefs.available<much", "`much`: "),
            ("nodefs.available<-1Gi", "`-1Gi` is not greater than zero"),
            ("nodefs.available<0", "`0` is not greater than zero"),
        ] {
            let refused = text.parse::<EvictionThresholds>().expect_err(text).to_string();
            assert!(refused.contains(reason), "{refused}");
        }
    }
}
