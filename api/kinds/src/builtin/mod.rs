//! The built-in kinds, one file or directory each. To add a kind, add its lines to the tables in `api/schema/data/` and
//! `api/kinds/data/`, write its file, and name it in `kinds()` of its directory.

pub mod admission;
pub mod auth;
pub mod cluster;
pub mod core;
pub mod devices;
pub mod extensions;
pub mod networking;
pub mod pod;
pub mod quota;
pub mod storage;
pub mod workloads;

use crate::{
    features::FeatureGates,
    kind,
    registry::{Registry, Versions},
    runtime_config::RuntimeConfig,
};

/// The built-in kinds that are served with these settings.
pub fn served(config: &RuntimeConfig, gates: &FeatureGates) -> Vec<Versions> {
    let all = [
        admission::kinds(),
        auth::kinds(),
        cluster::kinds(),
        core::kinds(),
        devices::kinds(),
        extensions::kinds(),
        networking::kinds(),
        pod::kinds(),
        quota::kinds(),
        storage::kinds(),
        workloads::kinds(),
    ];
    kind::build(all.into_iter().flatten().collect(), config, gates)
}

/// The resources that are served by default.
pub fn default_registry() -> Registry {
    Registry::new(&served(&RuntimeConfig::default(), &FeatureGates::default()))
}
