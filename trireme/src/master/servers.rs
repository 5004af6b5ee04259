//! The servers of a master: the Kubernetes API and the etcd API, both over the replicated store.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use axum::{Router, extract::State, routing::get};
use rustls::ServerConfig;
use serde::Serialize;
use tokio::{runtime::Handle, task::JoinHandle};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tracing::error;
use trireme_apiserver::{
    ApiServer, ApiServerConfig, Console, IngressReview, NodeClientConfig, NodeReach, SecurityConfig, ServiceCidrs, VersionInfo,
};
use trireme_consensus::{Consensus, MemberStatus};
use trireme_console::server::MasterConsole;
use trireme_controllers::gateway::INGRESS_PART;
use trireme_etcd::{EtcdServer, EtcdServerConfig};
use trireme_kinds::{features::FeatureGates, runtime_config::RuntimeConfig};
use trireme_machine::{joining::revocations, managed::ManagedMember, snapshots::Schedule};
use trireme_placement::traffic::GATEWAY_PART;
use trireme_primitives::{clock::SystemClock, ip_cidr::IpCidr};
use trireme_transport::{
    certificates::renew,
    tasks::TaskPanic,
    tcp::Listener,
    tls::{ClientCertificates, reload_changed},
};

use super::{certificates::MasterCertificates, etcd_group::EtcdGroup, master_leases, quorum::QuorumMonitor, signer};
use crate::{
    parts::{CONSOLE, SCHEDULER, is_enabled},
    process_metrics::ProcessCollector,
    random_seed::random_seed,
    settings::{MasterSettings, parse_api_switches},
    threads::MasterThreads,
    version::KUBERNETES_MINOR,
};

/// How many events of each resource are kept for watches that resume.
const WATCH_HISTORY_EVENTS: usize = 10_000;
const BOOKMARK_INTERVAL: Duration = Duration::from_secs(60);
/// The minimum age at which a connection to the Kubernetes API is closed. Its watches continue until they end.
const MIN_CONNECTION_AGE: Duration = Duration::from_secs(600);
/// How often an idle watch of the etcd API gets a progress notification, if it asks for them (etcd's default).
const PROGRESS_INTERVAL: Duration = Duration::from_secs(600);
const CONSOLE_MASTERS_INTERVAL: Duration = Duration::from_secs(1);

/// What the servers need besides the store. Created before the master joins the cluster, so that a wrong setting changes nothing.
pub struct ServersConfig {
    advertise_api: SocketAddr,
    cluster_id: String,
    api_settings: ApiSettings,
    api_tls: Arc<ServerConfig>,
    etcd_tls: Arc<ServerConfig>,
    /// The name of this master, unless it has no console.
    console_name: Option<String>,
}

/// The part of [`ApiServerConfig`] that comes from the settings.
struct ApiSettings {
    service_cidrs: ServiceCidrs,
    pod_cidrs: Vec<IpCidr>,
    cluster_domain: String,
    served: (RuntimeConfig, FeatureGates),
    components: Vec<&'static str>,
    node_client: NodeClientConfig,
    security: SecurityConfig,
    event_ttl: Duration,
}

impl ServersConfig {
    pub fn new(settings: &MasterSettings, certificates: &MasterCertificates) -> Result<Self> {
        // Nodes are on loopback only if the whole cluster shares this machine.
        let reach = if settings.advertise_api.ip().is_loopback() { NodeReach::Loopback } else { NodeReach::Network };
        let scheduler = is_enabled(&settings.disable, SCHEDULER).then_some("scheduler");
        let service_cidrs: ServiceCidrs = settings.service_cidr.parse().context("--service-cidr")?;
        certificates.warn_unless_valid_for_pods(service_cidrs.kubernetes_service());
        let mut security = settings.security.load()?;
        if is_enabled(&settings.disable, GATEWAY_PART) && is_enabled(&settings.disable, INGRESS_PART) {
            security.admission.ingress_reviewer = Some(review_ingress);
        }
        security.admission.node_ports = settings.service_node_port_range.parse().context("--service-node-port-range")?;
        security.service_accounts.root_ca = Some(certificates.ca_pem.clone());
        if let Some(auditor) = &mut security.auditor {
            settings.security.audit.start_backends(auditor, &security.files, &settings.name)?;
        }
        Ok(Self {
            console_name: is_enabled(&settings.disable, CONSOLE).then(|| settings.name.clone()),
            advertise_api: settings.advertise_api,
            cluster_id: settings.cluster_id.clone(),
            api_settings: ApiSettings {
                cluster_domain: settings.cluster_domain.clone(),
                service_cidrs,
                served: parse_api_switches(&settings.api_switches)?,
                components: ["controller-manager", "etcd-0"].into_iter().chain(scheduler).collect(),
                pod_cidrs: settings.pod_cidrs()?,
                node_client: NodeClientConfig { tls: certificates.node_client_tls()?, reach, tunnels: Arc::default() },
                security,
                event_ttl: settings.event_ttl.unsigned_abs(),
            },
            api_tls: certificates.server_tls(ClientCertificates::Optional)?,
            etcd_tls: certificates.server_tls(ClientCertificates::Required)?,
        })
    }
}

/// The running servers of a master.
pub struct Servers {
    pub api_server: Arc<ApiServer>,
    background: JoinHandle<Result<(), TaskPanic>>,
    tasks: TaskTracker,
    shutdown: CancellationToken,
    /// The listeners of the Kubernetes API, which stop first.
    api_tasks: TaskTracker,
    api_shutdown: CancellationToken,
}

impl Servers {
    /// Serves both APIs over the store of `consensus`.
    pub fn start(
        config: ServersConfig,
        api: Vec<Listener>,
        etcd: Listener,
        consensus: &Arc<Consensus>,
        managed: Option<&ManagedMember>,
        threads: &MasterThreads,
    ) -> Self {
        let ServersConfig { advertise_api, cluster_id, api_settings, api_tls, etcd_tls, console_name } = config;
        let mut routes = status_route(consensus.clone(), advertise_api);
        if let Some(managed) = managed {
            routes = routes.merge(managed.routes(consensus, api_settings.node_client.tunnels.clone()));
        }
        let console =
            console_name.map(|name| Arc::new(MasterConsole::new(&name, &cluster_id, consensus.clone(), Arc::new(SystemClock))));
        let added = (routes, console.clone());
        let api_server = create_api_server(consensus, added, api_settings);
        let tasks = TaskTracker::new();
        let shutdown = CancellationToken::new();
        let background = tasks.spawn(api_server.clone().run(threads.watch_cache.handle().clone(), shutdown.clone()));
        tasks.spawn(shutdown.clone().run_until_cancelled_owned(api_server.clone().catch_up_first()));
        let quorum = Arc::new(QuorumMonitor::default());
        tasks.spawn(shutdown.clone().run_until_cancelled_owned(quorum.clone().run(consensus.clone(), api_server.clone())));
        if let Some(console) = console {
            tasks.spawn(shutdown.clone().run_until_cancelled_owned(run_console(console, api_server.clone(), consensus.clone())));
        }
        let api_shutdown = shutdown.child_token();
        let servers = Self { api_server, background, tasks, shutdown, api_tasks: TaskTracker::new(), api_shutdown };
        servers.serve_kubernetes_api(api, &api_tls, threads.node_api.handle());
        let group = EtcdGroup::new(consensus.clone(), quorum, &cluster_id, servers.shutdown.clone());
        servers.serve_etcd_api(etcd, etcd_tls, consensus, group);
        servers
    }

    fn serve_kubernetes_api(&self, listeners: Vec<Listener>, tls: &Arc<ServerConfig>, node_threads: &Handle) {
        for listener in listeners {
            let serving = self.api_server.clone().serve(listener, tls.clone(), node_threads.clone(), self.api_shutdown.clone());
            self.api_tasks.spawn(async move {
                if let Err(error) = serving.await {
                    error!(%error, "Kubernetes API server stopped");
                }
            });
        }
    }

    fn serve_etcd_api(&self, listener: Listener, tls: Arc<ServerConfig>, consensus: &Arc<Consensus>, group: EtcdGroup) {
        let api_server = self.api_server.clone();
        let server = EtcdServer::new(EtcdServerConfig {
            store: consensus.clone(),
            leases: consensus.clone(),
            group: Arc::new(group),
            random_seed: random_seed(),
            progress_period: PROGRESS_INTERVAL,
            metrics: Arc::new(move || api_server.metrics_text()),
        });
        let serving = server.serve(listener, tls, self.shutdown.clone());
        self.tasks.spawn(async move {
            if let Err(error) = serving.await {
                error!(%error, "etcd API server stopped");
            }
        });
    }

    /// Puts new certificates into use. If the CA's key is on this machine, also renews them and signs requests.
    pub fn update_certificates(&self, settings: &MasterSettings, certificates: &MasterCertificates, consensus: Arc<Consensus>) {
        if let Some(config) = signer::config(settings, consensus.clone())
            && is_enabled(&settings.disable, trireme_apiserver::SIGNER)
        {
            self.tasks.spawn(self.shutdown.clone().run_until_cancelled_owned(self.api_server.clone().sign_certificates(config)));
        }
        self.tasks.spawn(reload_changed(certificates.watched(consensus), self.shutdown.clone()));
        if let Some(ca) = settings.authority_dir.clone() {
            let renewing = renew::renew_when_due(ca, settings.pki_dir.clone(), Arc::new(SystemClock), self.shutdown.clone());
            self.tasks.spawn(renewing);
        }
    }

    /// Waits until a background task of the API server has panicked. Call it once.
    pub async fn failure(&mut self) -> TaskPanic {
        match (&mut self.background).await {
            Ok(Ok(())) => std::future::pending().await,
            Ok(Err(panic)) => panic,
            Err(_) => TaskPanic("API server"),
        }
    }

    /// Makes the API server refuse the nodes of removed machines.
    pub fn enforce_revocations(&self, consensus: Arc<Consensus>) {
        let api_server = self.api_server.clone();
        let following = async move { revocations::follow(consensus.as_ref(), |nodes| api_server.set_revoked_nodes(nodes)).await };
        self.tasks.spawn(self.shutdown.clone().run_until_cancelled_owned(following));
    }

    pub fn save_snapshots(&self, schedule: Schedule, consensus: Arc<Consensus>) {
        self.api_server.register_metrics(|registry| schedule.metrics.register(registry));
        self.tasks.spawn(self.shutdown.clone().run_until_cancelled_owned(schedule.run(consensus)));
    }

    /// Stops the Kubernetes API when its running requests have ended.
    pub async fn finish_api_requests(&self) {
        self.api_shutdown.cancel();
        self.api_tasks.close();
        self.api_tasks.wait().await;
    }

    /// Stops the servers when their running requests have ended.
    pub async fn stop(self) {
        self.shutdown.cancel();
        self.finish_api_requests().await;
        self.tasks.close();
        self.tasks.wait().await;
        self.api_server.flush_audit_events().await;
    }
}

/// Lets the console record incidents, and tells it where the masters are.
async fn run_console(console: Arc<MasterConsole>, api_server: Arc<ApiServer>, consensus: Arc<Consensus>) {
    let following = async {
        loop {
            console.learn_masters(&master_leases::addresses(consensus.as_ref()).await.unwrap_or_default());
            tokio::time::sleep(CONSOLE_MASTERS_INTERVAL).await;
        }
    };
    let view = api_server.console_view();
    tokio::select! {
        () = console.record(&view) => {}
        never = following => never,
    }
}

fn create_api_server(
    consensus: &Arc<Consensus>,
    (extra, console): (Router, Option<Arc<MasterConsole>>),
    settings: ApiSettings,
) -> Arc<ApiServer> {
    let ApiSettings { service_cidrs, pod_cidrs, cluster_domain, served, components, node_client, security, event_ttl } = settings;
    let (runtime_config, feature_gates) = served;
    let api_server = ApiServer::new(ApiServerConfig {
        store: consensus.clone(),
        runtime_config,
        feature_gates,
        clock: Arc::new(SystemClock),
        service_cidrs,
        pod_cidrs,
        cluster_domain,
        node_client: Some(node_client),
        security,
        components,
        version: VersionInfo {
            minor: KUBERNETES_MINOR,
            trireme: env!("CARGO_PKG_VERSION").to_owned(),
            git_commit: String::new(),
            build_date: "1970-01-01T00:00:00Z".to_owned(),
        },
        random_seed: random_seed(),
        watch_history: WATCH_HISTORY_EVENTS,
        event_ttl,
        bookmark_period: BOOKMARK_INTERVAL,
        connection_age: MIN_CONNECTION_AGE,
        extra,
        console: console.map(|console| console as Arc<dyn Console>),
    });
    api_server.register_metrics(|metrics| {
        consensus.register_metrics(metrics);
        metrics.register_collector(Box::new(ProcessCollector));
    });
    api_server
}

/// The response of `/trireme/v1/status`.
#[derive(Serialize)]
struct MasterStatus {
    #[serde(flatten)]
    member: MemberStatus,
    api: SocketAddr,
    pid: u32,
}

/// `/trireme/v1/status`: this member's view of itself and its group.
fn status_route(consensus: Arc<Consensus>, api: SocketAddr) -> Router {
    let status = move |State(consensus): State<Arc<Consensus>>| async move {
        let status = MasterStatus { member: consensus.status(), api, pid: std::process::id() };
        ([("content-type", "application/json")], serde_json::to_string(&status).unwrap_or_default())
    };
    Router::new().route("/trireme/v1/status", get(status)).with_state(consensus)
}

fn review_ingress(objects: &[serde_json::Value]) -> IngressReview {
    let review = trireme_gateway_rules::review::review(objects);
    let references = review.references.into_iter().map(|(kind, key)| (kind, key.to_string()));
    IngressReview { warnings: review.warnings, references: references.collect() }
}
