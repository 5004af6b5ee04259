//! The Secrets that hold bootstrap tokens.

use std::sync::Arc;

use k8s_openapi::api::core::v1::Secret;
use serde_json::json;
use trireme_controlloop::{Informer, Informers};
use trireme_kinds::builtin::auth::bootstrap_token::{BootstrapSecret, NAMESPACE, SECRET_TYPE};

/// It caches no other Secrets.
pub fn informer(informers: &Informers) -> Arc<Informer<Secret>> {
    informers.selected(&format!("type={SECRET_TYPE},metadata.namespace={NAMESPACE}"))
}

pub fn read(secret: &Secret) -> BootstrapSecret {
    BootstrapSecret(json!(secret))
}
