//! The state that all requests share.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng, rngs::StdRng};
use tokio::{runtime::Handle, task::JoinHandle, time::Instant};
use tokio_util::sync::CancellationToken;
use trireme_api::{clock::Clock, ip_cidr::IpCidr};
use trireme_kinds::{
    builtin,
    features::FeatureGates,
    registry::{Registry, Resource},
    status::Status,
};
use trireme_storage::store::Store;
use uuid::Uuid;

use crate::{
    authentication::oidc::AuthenticationFile,
    authorization::rbac::RbacIndex,
    cache::{CachedObject, Caches, ResourceCache},
    config::{ApiServerConfig, VersionInfo},
    discovery::aggregated::AggregatedDiscovery,
    encryption::EncryptedStore,
    expiring_cache::ExpiringCache,
    flow_control::FlowControl,
    metrics::Metrics,
    metrics_api::{
        resources::{custom_resources, usage_kinds},
        state::MetricsState,
    },
    node_client::NodeClient,
    openapi::documents::Documents,
    read_barrier::ReadBarrier,
    security_config::SecurityConfig,
    service_account::{key_ring::KeyRing, verified::VerifiedToken},
    service_cidr::ServiceCidrs,
    store_error::status_of,
    stream_limit::{OpenStreams, STREAMS, WATCHES},
    webhook_connections::WebhookClients,
    work_pool::WorkPool,
    write::queues::WriteQueues,
};

/// The Kubernetes API over a [`Store`].
pub struct ApiServer {
    pub(crate) store: Arc<dyn Store>,
    /// The same store, for questions about its keys.
    pub(crate) encrypted: EncryptedStore,
    pub(crate) read_barrier: Arc<ReadBarrier>,
    /// The built-in resources. The catalogue of the caches also has the custom ones.
    pub(crate) builtin: Registry,
    pub(crate) feature_gates: FeatureGates,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) caches: Caches,
    pub(crate) rbac: Arc<RbacIndex>,
    /// `rbac` has all changes that were acknowledged before this time.
    pub(crate) policy_confirmed_at: Mutex<Option<Instant>>,
    pub(crate) write_queues: WriteQueues,
    /// By namespace.
    pub(crate) quota_queues: WriteQueues,
    pub(crate) metrics: Metrics,
    pub(crate) metrics_api: MetricsState,
    pub(crate) random: Mutex<StdRng>,
    pub(crate) key_ring: KeyRing,
    pub(crate) verified_tokens: ExpiringCache<Arc<VerifiedToken>>,
    pub(crate) service_cidrs: ServiceCidrs,
    pub(crate) pod_cidrs: Vec<IpCidr>,
    pub(crate) bookmark_period: Duration,
    pub(crate) connection_age: Duration,
    pub(crate) components: Vec<&'static str>,
    pub(crate) version: VersionInfo,
    pub(crate) node_client: Option<NodeClient>,
    pub(crate) security: SecurityConfig,
    pub(crate) webhooks: WebhookClients,
    pub(crate) extra: axum::Router,
    pub(crate) discovery: Mutex<AggregatedDiscovery>,
    pub(crate) openapi: Mutex<Documents>,
    pub(crate) flow_control: FlowControl,
    pub(crate) streams: Arc<OpenStreams>,
    pub(crate) watches: Arc<OpenStreams>,
    pub(crate) work_pool: Arc<WorkPool>,
    /// Ends the watches. Cancelled when the server stops.
    pub(crate) shutdown: CancellationToken,
}

impl ApiServer {
    pub fn new(mut config: ApiServerConfig) -> Arc<Self> {
        if config.security.api_audiences.is_empty() {
            config.security.api_audiences = config.security.service_accounts.issuers().cloned().collect();
        }
        let mut kinds = builtin::served(&config.runtime_config, &config.feature_gates);
        kinds.extend(config.node_client.iter().flat_map(|_| usage_kinds()));
        let rbac = Arc::new(RbacIndex::default());
        let encrypted = EncryptedStore::new(config.store, config.security.encryption.clone());
        let store: Arc<dyn Store> = Arc::new(encrypted.clone());
        Arc::new(Self {
            builtin: Registry::new(&kinds),
            caches: Caches::new(kinds, config.watch_history, vec![rbac.clone()]),
            rbac,
            policy_confirmed_at: Mutex::default(),
            write_queues: WriteQueues::default(),
            quota_queues: WriteQueues::default(),
            metrics: Metrics::default(),
            metrics_api: MetricsState::new(config.node_client.iter().flat_map(|_| custom_resources()).collect()),
            random: Mutex::new(StdRng::from_seed(config.random_seed)),
            read_barrier: ReadBarrier::new(store.clone()),
            store,
            encrypted,
            feature_gates: config.feature_gates,
            clock: config.clock,
            key_ring: KeyRing::default(),
            verified_tokens: ExpiringCache::default(),
            service_cidrs: config.service_cidrs,
            pod_cidrs: config.pod_cidrs,
            bookmark_period: config.bookmark_period,
            connection_age: config.connection_age,
            components: config.components,
            version: config.version,
            node_client: config.node_client.map(NodeClient::new),
            security: config.security,
            webhooks: WebhookClients::default(),
            extra: config.extra,
            discovery: Mutex::default(),
            openapi: Mutex::default(),
            flow_control: FlowControl::default(),
            streams: OpenStreams::new(STREAMS),
            watches: OpenStreams::new(WATCHES),
            work_pool: Arc::default(),
            shutdown: CancellationToken::new(),
        })
    }

    /// Fills the watch caches and keeps them up to date until `shutdown` is cancelled. All watches end then.
    ///
    /// That work runs on `threads`. Among requests it would get only a few revisions in each turn, and under load fall ever further
    /// behind.
    pub fn start_caches(self: &Arc<Self>, threads: &Handle, shutdown: CancellationToken) -> JoinHandle<()> {
        self.register_metrics(|registry| self.security.files.register_metrics(registry));
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(self.security.files.clone().reload_periodically()));
        if let Some(file) = self.security.authentication.file.clone() {
            let refreshing = AuthenticationFile::refresh_keys_periodically(file, self.clock.clone());
            tokio::spawn(shutdown.clone().run_until_cancelled_owned(refreshing));
        }
        self.security.auditor.iter().for_each(|auditor| self.register_metrics(|registry| auditor.register_metrics(registry)));
        self.register_metrics(|registry| registry.register_collector(Box::new(self.security.encryption.clone())));
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(self.encrypted.clone().count_objects()));
        let server = self.clone();
        threads.spawn(async move {
            server.caches.run(server.store.clone(), &server.security.encryption.is_stalled, shutdown).await;
            server.shutdown.cancel();
        })
    }

    /// Whether the watch caches have been filled.
    pub fn is_ready(&self) -> bool {
        self.caches.is_filled()
    }

    /// Whether the server answers requests for objects. It does not while its data is corrupt or cannot be decrypted.
    pub fn is_serving(&self) -> bool {
        self.is_ready() && self.store.check_serving().is_ok()
    }

    /// True while the server does not serve, because it cannot read a stored object.
    pub fn stalled(&self) -> tokio::sync::watch::Receiver<bool> {
        self.security.encryption.is_stalled.subscribe()
    }

    /// Waits, for a few seconds at most, until the audit events are written.
    pub async fn flush_audit_events(&self) {
        if let Some(auditor) = &self.security.auditor {
            auditor.flush().await;
        }
    }

    /// Lets other parts of the process add metrics to `/metrics`.
    pub fn register_metrics(&self, register: impl FnOnce(&mut prometheus_client::registry::Registry)) {
        self.metrics.register(register);
    }

    /// The text of `/metrics`, in the OpenMetrics format.
    pub fn metrics_text(&self) -> String {
        self.metrics.streams.set(i64::try_from(self.streams.count()).unwrap_or(i64::MAX));
        self.metrics.encode(&self.caches)
    }

    /// A custom kind gets a new cache when its definition changes, so call this after waiting for a revision, not before.
    pub(crate) fn cache(&self, resource: &Resource) -> Result<Arc<ResourceCache>, Status> {
        self.caches.get(resource).ok_or_else(Status::unknown_path)
    }

    /// Waits until this master and its caches have every write that was acknowledged before the call.
    pub(crate) async fn catch_up(&self) -> Result<(), Status> {
        self.caches.read_barrier(&self.read_barrier).await.map(drop).map_err(|error| status_of(&error))
    }

    /// Waits until the caches have every acknowledged write. Returns a resourceVersion that includes them all.
    ///
    /// # Errors
    /// When this master cannot reach a quorum.
    pub async fn newest_version(&self) -> Result<u64, Status> {
        self.catch_up().await.map(|()| self.caches.applied().0)
    }

    /// Whether a leader has written the role with which the control loops read objects.
    pub fn has_role_of_informers(&self) -> bool {
        self.is_serving() && self.rbac.has_cluster_role_and_binding(crate::context::CONTROLLER_MANAGER)
    }

    /// A random (version 4) UID.
    pub(crate) fn new_uid(&self) -> Uuid {
        let bytes: [u8; 16] = self.random.lock().random();
        uuid::Builder::from_random_bytes(bytes).into_uuid()
    }

    /// The cached objects of a built-in kind with the version `v1`, in one namespace or in all.
    pub(crate) fn all_cached(&self, group: &str, plural: &str, namespace: Option<&str>) -> Vec<Arc<CachedObject>> {
        match self.builtin.get(group, "v1", plural).and_then(|resource| self.caches.get(resource)) {
            Some(cache) if cache.object_count() > 0 => {
                cache.snapshot(self.caches.applied()).iter(namespace, None).cloned().collect()
            }
            _ => Vec::new(),
        }
    }

    /// An object of a built-in kind, if the caches have it.
    pub(crate) fn cached(&self, group: &str, version: &str, plural: &str, path: &str) -> Option<Arc<CachedObject>> {
        let resource = self.builtin.get(group, version, plural)?;
        self.caches.get(resource)?.object(path)
    }
}
