//! The settings of the scheduler. [`SchedulerConfig::parse`] reads them from a KubeSchedulerConfiguration.

mod arguments;
mod file;
mod plugin_sets;
mod settings;

pub use self::settings::{Backoff, SchedulerConfig};
