//! What pods refer to, fetched from the API: ConfigMaps, Secrets, tokens, certificates and Services.

pub mod objects;
pub mod pod_certificates;
pub mod services;
pub mod tokens;
pub mod trust_bundles;
