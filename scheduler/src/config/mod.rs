//! The settings of the scheduler. [`SchedulerConfig::parse`] reads them from a KubeSchedulerConfiguration.

mod arguments;
mod error;
mod file;
mod plugin_sets;
mod settings;

pub use self::{
    error::{ArgumentsError, ConfigError, ProfileError, SettingError},
    settings::{Backoff, SchedulerConfig},
};
