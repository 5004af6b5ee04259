//! When a node evicts pods and removes images. The flags are those of the kubelet.

use std::{collections::BTreeMap, time::Duration};

use anyhow::{Context, Error, Result, bail, ensure};
use clap::{Args, value_parser};
use jiff::SignedDuration;
use serde::Serialize;
use trireme_nodeagent::{
    NodeAgentConfig,
    capacity::eviction_thresholds::{EvictionPolicy, EvictionThresholds, Signal},
    config::Machine,
    image_collection::policy::ImagePolicy,
};

use super::duration_flag;

#[derive(Clone, Debug, Args, Serialize)]
#[serde(rename_all = "kebab-case")]
pub struct EvictionSettings {
    /// Hard eviction thresholds: the node evicts pods immediately when the available memory, disk space or other resource falls
    /// below them. Signals that are not listed have no threshold.
    #[arg(long, env = "TRIREME_EVICTION_HARD", value_name = "SIGNAL<QUANTITY,...", default_value_t)]
    eviction_hard: EvictionThresholds,
    /// Soft eviction thresholds, which lead to evictions only after their grace period.
    #[arg(long, env = "TRIREME_EVICTION_SOFT", value_name = "SIGNAL<QUANTITY,...")]
    eviction_soft: Option<EvictionThresholds>,
    /// How long each soft threshold must stay crossed, such as `memory.available=90s`.
    #[arg(long, env = "TRIREME_EVICTION_SOFT_GRACE_PERIOD", value_name = "SIGNAL=DURATION,...", value_delimiter = ',')]
    eviction_soft_grace_period: Vec<String>,
    /// The maximum termination grace period of a pod that is evicted for a soft threshold, in seconds.
    #[arg(long, env = "TRIREME_EVICTION_MAX_POD_GRACE_PERIOD", value_name = "SECONDS", default_value_t = 0)]
    eviction_max_pod_grace_period: u32,
    /// How much to reclaim beyond a threshold before evictions stop, such as `nodefs.available=1Gi`.
    #[arg(long, env = "TRIREME_EVICTION_MINIMUM_RECLAIM", value_name = "SIGNAL=QUANTITY,...", value_delimiter = ',')]
    eviction_minimum_reclaim: Vec<String>,
    /// How long the node keeps reporting a pressure condition after its cause is gone.
    #[arg(long, env = "TRIREME_EVICTION_PRESSURE_TRANSITION_PERIOD", value_name = "DURATION", default_value = "5m",
          value_parser = duration_flag::parse)]
    eviction_pressure_transition_period: SignedDuration,
    /// The disk usage, in percent, at which image garbage collection starts. 100 disables it.
    #[arg(long, env = "TRIREME_IMAGE_GC_HIGH_THRESHOLD", value_name = "PERCENT", value_parser = value_parser!(u8).range(..=100),
          default_value_t = ImagePolicy::default().high_percent)]
    image_gc_high_threshold: u8,
    /// The disk usage, in percent, at which image garbage collection stops.
    #[arg(long, env = "TRIREME_IMAGE_GC_LOW_THRESHOLD", value_name = "PERCENT",
          default_value_t = ImagePolicy::default().low_percent)]
    image_gc_low_threshold: u8,
    /// The minimum time after its pull before an unused image can be removed.
    #[arg(long, env = "TRIREME_MINIMUM_IMAGE_TTL_DURATION", value_name = "DURATION", default_value = "2m",
          value_parser = duration_flag::parse)]
    minimum_image_ttl_duration: SignedDuration,
    /// Remove an image that has been unused for this long, even if the disk has room [default: no limit].
    #[arg(long, env = "TRIREME_IMAGE_MAXIMUM_GC_AGE", value_name = "DURATION", value_parser = duration_flag::parse)]
    image_maximum_gc_age: Option<SignedDuration>,
    /// Declare that other nodes or programs use this machine too. The node then reports only its own usage, has its own
    /// `/var/log`, and does not evict small pods because of what others use.
    #[arg(long, env = "TRIREME_SHARED_MACHINE")]
    shared_machine: bool,
}

impl EvictionSettings {
    pub fn machine(&self) -> Machine {
        if self.shared_machine { Machine::Shared } else { Machine::Own }
    }

    /// # Errors
    /// When a value is invalid, or two flags contradict each other.
    pub fn apply(&self, config: &mut NodeAgentConfig) -> Result<()> {
        config.eviction_hard = self.eviction_hard.clone();
        config.eviction = self.eviction_policy()?;
        config.image_policy = self.image_policy()?;
        config.machine = self.machine();
        Ok(())
    }

    fn eviction_policy(&self) -> Result<EvictionPolicy> {
        let soft = self.eviction_soft.clone().unwrap_or(EvictionThresholds::NONE);
        let periods = self.eviction_soft_grace_period.iter().map(|entry| grace_period(entry));
        let soft_grace_periods: BTreeMap<_, _> = periods.collect::<Result<_>>().context("--eviction-soft-grace-period")?;
        if let Some(signal) = soft.signals().find(|signal| !soft_grace_periods.contains_key(signal)) {
            bail!("--eviction-soft needs a grace period for each signal: add --eviction-soft-grace-period {}=90s", signal.name());
        }
        let reclaim = self.eviction_minimum_reclaim.join(",").replace('=', "<").parse();
        Ok(EvictionPolicy {
            soft,
            soft_grace_periods,
            max_pod_grace_period: Duration::from_secs(self.eviction_max_pod_grace_period.into()),
            minimum_reclaim: reclaim.map_err(Error::msg).context("--eviction-minimum-reclaim")?,
            transition_period: self.eviction_pressure_transition_period.unsigned_abs(),
        })
    }

    fn image_policy(&self) -> Result<ImagePolicy> {
        let policy = ImagePolicy {
            high_percent: self.image_gc_high_threshold,
            low_percent: self.image_gc_low_threshold,
            minimum_age: self.minimum_image_ttl_duration.unsigned_abs(),
            maximum_age: self.image_maximum_gc_age.filter(|age| !age.is_zero()).map(SignedDuration::unsigned_abs),
        };
        ensure!(policy.low_percent < policy.high_percent, "--image-gc-low-threshold must be below --image-gc-high-threshold");
        ensure!(
            policy.maximum_age.is_none_or(|age| age > policy.minimum_age),
            "--image-maximum-gc-age must be longer than --minimum-image-ttl-duration"
        );
        Ok(policy)
    }
}

fn grace_period(entry: &str) -> Result<(Signal, Duration)> {
    let (signal, period) = entry.split_once('=').with_context(|| format!("`{entry}` is not of the form signal=duration"))?;
    Ok((signal.parse().map_err(Error::msg)?, duration_flag::parse(period).map_err(Error::msg)?.unsigned_abs()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct NodeCommand {
        #[command(flatten)]
        settings: EvictionSettings,
    }

    fn config(flags: &str) -> Result<NodeAgentConfig> {
        let mut config = NodeAgentConfig::new("node", [127, 0, 0, 1].into());
        NodeCommand::try_parse_from(["node"].into_iter().chain(flags.split_whitespace()))?.settings.apply(&mut config)?;
        Ok(config)
    }

    #[test]
    fn the_flags_reach_the_agent() {
        assert_eq!(config("").unwrap().machine, Machine::Own);
        let config = config(
            "--eviction-soft memory.available<1Gi --eviction-soft-grace-period memory.available=90s --shared-machine \
             --eviction-minimum-reclaim nodefs.available=1Ki --image-gc-high-threshold 90 --image-maximum-gc-age 1h",
        )
        .unwrap();
        assert_eq!(config.machine, Machine::Shared);
        assert_eq!(config.eviction.soft.reserved(Signal::MemoryAvailable, 0), 1 << 30);
        assert_eq!(config.eviction.soft_grace_periods[&Signal::MemoryAvailable], Duration::from_secs(90));
        assert_eq!(config.eviction.minimum_reclaim.reserved(Signal::NodefsAvailable, 0), 1024);
        assert_eq!((config.image_policy.high_percent, config.image_policy.maximum_age), (90, Some(Duration::from_secs(3600))));
    }

    #[test]
    fn errors_name_the_flag() {
        for (flags, expected) in [
            ("--eviction-soft memory.available<1Gi", "add --eviction-soft-grace-period memory.available=90s"),
            ("--eviction-soft-grace-period memory=1s", "--eviction-soft-grace-period: unknown signal `memory`"),
            ("--eviction-minimum-reclaim pid.available=many", "--eviction-minimum-reclaim: `many`"),
            ("--image-gc-high-threshold 50", "--image-gc-low-threshold must be below"),
            ("--image-maximum-gc-age 1m", "--image-maximum-gc-age must be longer"),
        ] {
            let error = format!("{:#}", config(flags).map(drop).unwrap_err());
            assert!(error.contains(expected), "{flags}: {error}");
        }
    }
}
