//! Private registries: the credentials of a pod for an image, and which pods may use an image that is on the disk.

pub mod login;
mod pattern;
pub mod provider;
mod provider_config;
pub mod pull_records;
pub mod pull_secrets;
