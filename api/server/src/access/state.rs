//! What the checks of all requests share.

use std::sync::Arc;

use parking_lot::Mutex;
use tokio::time::Instant;
use trireme_transport::certificates::Certificate;

use super::{
    authorization::rbac::RbacIndex,
    config::AccessConfig,
    service_account::{key_ring::KeyRing, verified::VerifiedToken},
    timer::AccessTimer,
};
use crate::{expiring_cache::ExpiringCache, objects::Objects};

pub struct Access {
    pub(super) config: AccessConfig,
    pub(super) objects: Arc<Objects>,
    pub(super) rbac: Arc<RbacIndex>,
    /// `rbac` has all changes that were acknowledged before this time.
    pub(super) policy_confirmed_at: Mutex<Option<Instant>>,
    pub(super) key_ring: KeyRing,
    pub(super) verified_tokens: ExpiringCache<Arc<VerifiedToken>>,
    pub(super) timer: AccessTimer,
    /// The cluster's CAs. A master restarts when they change.
    pub(super) trusted_cas: Vec<Certificate>,
}

impl Access {
    /// `rbac` must follow the caches of `objects`.
    pub fn new(mut config: AccessConfig, objects: Arc<Objects>, rbac: Arc<RbacIndex>, timer: AccessTimer) -> Self {
        if config.api_audiences.is_empty() {
            config.api_audiences = config.service_accounts.issuers().cloned().collect();
        }
        let root_ca = config.service_accounts.root_ca.as_deref().unwrap_or_default();
        let trusted_cas = Certificate::parse_all(root_ca).unwrap_or_default();
        Self {
            config,
            objects,
            rbac,
            policy_confirmed_at: Mutex::default(),
            key_ring: KeyRing::default(),
            verified_tokens: ExpiringCache::default(),
            timer,
            trusted_cas,
        }
    }

    pub fn config(&self) -> &AccessConfig {
        &self.config
    }

    pub fn rbac(&self) -> &RbacIndex {
        &self.rbac
    }
}
