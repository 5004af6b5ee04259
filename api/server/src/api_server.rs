//! Builds the parts of a server, and runs their background tasks.

use std::{sync::Arc, time::Duration};

use futures::future::BoxFuture;
use tokio::runtime::Handle;
use tokio_util::sync::CancellationToken;
use trireme_kinds::{builtin, status::Status};
use trireme_primitives::ip_cidr::IpCidr;
use trireme_transport::tasks::{NamedTasks, TaskPanic};

use crate::{
    access::{
        Access,
        audit::Audit,
        authentication::{oidc::AuthenticationFile, revoked_nodes::RevokedNodes},
        authorization::rbac::RbacIndex,
        config::AccessConfig,
        timer::AccessTimer,
    },
    admission::{
        Admission, AdmissionConfig,
        dynamic::{Configurations, Dynamic, DynamicMetrics},
        service::cidrs::ServiceCidrs,
    },
    aggregation::{Aggregation, ApiServices},
    caller::context::CONTROLLER_MANAGER,
    config::ApiServerConfig,
    console::{Console, ConsoleView},
    conversion::Conversions,
    disconnects::Disconnects,
    discovery::Discovery,
    first_catch_up::FirstCatchUp,
    flow_schemas::FlowSchemas,
    limits::Limits,
    metrics::Metrics,
    metrics_api::{
        resources::{custom_resources, usage_kinds},
        state::MetricsApi,
    },
    node_feed::NodeFeed,
    objects::{Objects, ObjectsConfig},
    outbound::Outbound,
    watched_file::WatchedFiles,
    write::Writer,
};

/// The Kubernetes API over a store. Only the code that handles requests sees all parts; no part knows the server.
pub struct ApiServer {
    pub(crate) objects: Arc<Objects>,
    pub(crate) limits: Arc<Limits>,
    pub(crate) flow_schemas: Arc<FlowSchemas>,
    pub(crate) outbound: Arc<Outbound>,
    pub(crate) aggregation: Arc<Aggregation>,
    pub(crate) access: Arc<Access>,
    /// `None` without an audit policy.
    pub(crate) audit: Option<Arc<Audit>>,
    pub(crate) conversions: Arc<Conversions>,
    pub(crate) writer: Writer,
    pub(crate) discovery: Discovery,
    pub(crate) metrics_api: Arc<MetricsApi>,
    pub(crate) node_feed: Arc<NodeFeed>,
    pub(crate) metrics: Metrics,
    pub(crate) settings: Settings,
    pub(crate) revoked_nodes: RevokedNodes,
    pub(crate) first_catch_up: FirstCatchUp,
    pub(crate) disconnects: Disconnects,
    /// Ends the watches. Cancelled when the server stops.
    pub(crate) shutdown: CancellationToken,
    files: WatchedFiles,
}

/// The fields of [`ApiServerConfig`] that belong to no part.
pub(crate) struct Settings {
    pub service_cidrs: ServiceCidrs,
    pub cluster_domain: String,
    pub event_ttl: Duration,
    pub bookmark_period: Duration,
    pub connection_age: Duration,
    pub components: Vec<&'static str>,
    pub extra: axum::Router,
    pub console: Option<Arc<dyn Console>>,
}

impl ApiServer {
    pub fn new(config: ApiServerConfig) -> Arc<Self> {
        let security = config.security;
        let shutdown = CancellationToken::new();
        let metrics = Metrics::new(&config.version);
        let timer = metrics.register(|registry| {
            security.files.register_metrics(registry);
            if let Some(auditor) = &security.auditor {
                auditor.register_metrics(registry);
            }
            registry.register_collector(Box::new(security.encryption.clone()));
            AccessTimer::new(registry)
        });

        let mut kinds = builtin::served(&config.runtime_config, &config.feature_gates);
        let mut custom_metrics = Vec::new();
        if config.node_client.is_some() {
            kinds.extend(usage_kinds());
            custom_metrics.extend(custom_resources());
        }
        let rbac = Arc::new(RbacIndex::default());
        let configurations = Arc::new(Configurations::new(security.admission.switches.clone()));
        let flow_schemas = Arc::new(metrics.register(FlowSchemas::new));
        let api_services = Arc::new(metrics.register(|registry| ApiServices::new(&kinds, registry)));
        let node_feed = Arc::new(NodeFeed::default());
        let objects = Arc::new(Objects::new(ObjectsConfig {
            store: config.store,
            encryption: security.encryption,
            kinds,
            feature_gates: config.feature_gates,
            watch_history: config.watch_history,
            observers: vec![rbac.clone(), configurations.clone(), flow_schemas.clone(), api_services.clone(), node_feed.clone()],
            clock: config.clock,
            random_seed: config.random_seed,
        }));
        let limits = Arc::new(Limits::default());
        let outbound = Arc::new(Outbound::new(objects.clone(), config.node_client, security.kubelets, shutdown.clone()));

        let access = AccessConfig {
            authentication: security.authentication,
            authorization_webhook: security.authorization_webhook,
            api_audiences: security.api_audiences,
            service_accounts: security.service_accounts,
            has_console: config.console.is_some(),
        };
        let access = Arc::new(Access::new(access, objects.clone(), rbac, timer));
        let audit =
            security.auditor.map(|auditor| Audit { auditor, objects: objects.clone(), work_pool: limits.work_pool().clone() });

        let conversions = Arc::new(Conversions::new(objects.clone(), outbound.clone(), limits.work_pool().clone()));
        let dynamic = Dynamic {
            configurations,
            objects: objects.clone(),
            access: access.clone(),
            outbound: outbound.clone(),
            conversions: conversions.clone(),
            work_pool: limits.work_pool().clone(),
            metrics: metrics.register(DynamicMetrics::new),
        };
        let admission = AdmissionConfig {
            service_cidrs: config.service_cidrs.clone(),
            pod_cidrs: config.pod_cidrs,
            settings: security.admission,
        };
        let admission = Admission::new(admission, Arc::new(dynamic));
        let aggregation = Aggregation {
            services: api_services.clone(),
            front_proxy: security.front_proxy,
            objects: objects.clone(),
            outbound: outbound.clone(),
            limits: limits.clone(),
            shutdown: shutdown.clone(),
        };

        Arc::new(Self {
            writer: Writer::new(objects.clone(), access.clone(), conversions.clone(), admission),
            discovery: Discovery::new(objects.clone(), api_services, config.version, custom_metrics),
            metrics_api: Arc::new(MetricsApi::new(objects.clone(), outbound.clone(), limits.clone(), shutdown.clone())),
            objects,
            limits,
            flow_schemas,
            outbound,
            aggregation: Arc::new(aggregation),
            access,
            audit: audit.map(Arc::new),
            conversions,
            node_feed,
            metrics,
            revoked_nodes: RevokedNodes::default(),
            settings: Settings {
                service_cidrs: config.service_cidrs,
                cluster_domain: config.cluster_domain,
                event_ttl: config.event_ttl,
                bookmark_period: config.bookmark_period,
                connection_age: config.connection_age,
                components: config.components,
                extra: config.extra,
                console: config.console,
            },
            first_catch_up: FirstCatchUp::default(),
            disconnects: Disconnects::default(),
            shutdown,
            files: security.files,
        })
    }

    /// Fills the watch caches, keeps them up to date and reloads files, until `shutdown` is cancelled or a task panics. All
    /// watches end then.
    ///
    /// The caches are fed on `cache_threads`. Among requests that work would get only a few revisions each time it runs, and
    /// under load fall ever further behind.
    ///
    /// # Errors
    /// After a panic. The server must then stop, because its objects, keys or policies would grow stale.
    pub fn run(self: Arc<Self>, cache_threads: Handle, shutdown: CancellationToken) -> BoxFuture<'static, Result<(), TaskPanic>> {
        Box::pin(self.run_tasks(cache_threads, shutdown))
    }

    async fn run_tasks(self: Arc<Self>, cache_threads: Handle, shutdown: CancellationToken) -> Result<(), TaskPanic> {
        let mut tasks = NamedTasks::default();
        let objects = self.objects.clone();
        let stop = shutdown.clone();
        let watches = self.shutdown.clone();
        let feeding = async move {
            objects.feed_caches(stop).await;
            // It also ends when the store has stopped serving.
            watches.cancel();
        };
        tasks.spawn_on("watch caches", feeding, &cache_threads);
        tasks.spawn("node feed", self.node_feed.clone().publish());
        tasks.spawn("reloading of files", self.files.clone().reload_periodically());
        tasks.spawn("count of encrypted objects", self.objects.encrypted().clone().count_objects());
        tasks.spawn("first check of webhooks", self.writer.admission().dynamic().clone().check_webhooks());
        tasks.spawn("probes of aggregated APIs", self.aggregation.clone().probe_all());
        if let Some(file) = self.access.config().authentication.file.clone() {
            tasks.spawn(
                "keys of identity providers",
                AuthenticationFile::refresh_keys_periodically(file, self.objects.clock().clone()),
            );
        }
        let panic = shutdown.run_until_cancelled(tasks.first_panic()).await;
        tasks.stop().await;
        self.shutdown.cancel();
        panic.map_or(Ok(()), Err)
    }

    /// Sends clients to other masters while this one is far behind. The returned future ends that, once the server has caught up.
    pub fn catch_up_first(self: Arc<Self>) -> impl Future<Output = ()> {
        self.first_catch_up.begin();
        async move { self.first_catch_up.follow(|| self.objects.catch_up()).await }
    }

    /// Ends the current watches, and lets the current connections accept no more requests, so that clients connect again and can
    /// reach another master. Nodes and control loops are not affected.
    pub fn disconnect_clients(&self) {
        self.disconnects.request();
    }

    /// Whether the watch caches have been filled.
    pub fn is_ready(&self) -> bool {
        self.objects.caches().is_filled()
    }

    /// Whether the server serves requests for objects. It does not while its data is corrupt or cannot be decrypted.
    pub fn is_serving(&self) -> bool {
        self.is_ready() && self.first_catch_up.is_done() && self.objects.store().check_serving().is_ok()
    }

    /// True while the server does not serve, because it cannot read a stored object.
    pub fn stalled(&self) -> tokio::sync::watch::Receiver<bool> {
        self.objects.stalled()
    }

    /// Waits, for a few seconds at most, until the audit events are written.
    pub async fn flush_audit_events(&self) {
        if let Some(audit) = &self.audit {
            audit.auditor.flush().await;
        }
    }

    /// Lets other parts of the process add metrics to `/metrics`.
    pub fn register_metrics(&self, register: impl FnOnce(&mut prometheus_client::registry::Registry)) {
        self.metrics.register(register);
    }

    /// The text of `/metrics`, in the OpenMetrics format.
    pub fn metrics_text(&self) -> String {
        self.metrics.encode(self.objects.caches(), self.limits.stream_count(), self.node_feed.reader_count())
    }

    /// Waits until the caches have every acknowledged write. Returns a resourceVersion that includes them all.
    ///
    /// # Errors
    /// When this master cannot reach a quorum.
    pub async fn newest_version(&self) -> Result<u64, Status> {
        self.objects.catch_up().await?;
        Ok(self.objects.caches().applied().0)
    }

    /// The ranges of `--service-cidr`.
    pub fn service_ranges(&self) -> Vec<IpCidr> {
        self.settings.service_cidrs.all().map(|cidr| cidr.range()).collect()
    }

    pub fn console_view(&self) -> ConsoleView {
        ConsoleView { access: self.access.clone(), objects: self.objects.clone() }
    }

    pub fn accepts_bootstrap_tokens(&self) -> bool {
        self.access.config().authentication.bootstrap_tokens.is_some()
    }

    /// Whether a leader has written the role with which the control loops read objects.
    pub fn has_role_of_informers(&self) -> bool {
        self.is_serving() && self.access.rbac().has_cluster_role_and_binding(CONTROLLER_MANAGER)
    }
}
