//! An API server with a store in memory, and clients for it.

mod controllers;
pub mod examples;
pub mod http;
pub mod program;
pub mod roles;
pub mod store;
pub mod webhook;

use std::{
    net::SocketAddr,
    sync::{
        Arc,
        atomic::{AtomicI64, Ordering},
    },
    time::Duration,
};

use ::http::{HeaderMap, Method, Request};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use rcgen::{BasicConstraints, CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};
use serde_json::{Value, json};
use tokio::{net::TcpListener, runtime::Handle};
use tokio_util::sync::CancellationToken;
use tower::ServiceExt;
use trireme_apiserver::{ApiServer, ApiServerConfig, NodeClientConfig, NodeReach, RequestContext, ServiceCidrs, VersionInfo};
use trireme_primitives::clock::{Clock, SystemClock};
use trireme_schema::protobuf;
use trireme_storage::{local::LocalStore, store::Store};

/// The maximum age of connections.
pub const CONNECTION_AGE: Duration = Duration::from_secs(1);

/// Turns off what Trireme has from Kubernetes 1.37.
const GATES_OF_1_36: &str =
    "ClusterTrustBundle=false,ClusterTrustBundleProjection=false,PodCertificateRequest=false,StorageVersionMigrator=false";
const VERSIONS_OF_1_36: &str = "api/all=true,certificates.k8s.io/v1/clustertrustbundles=false,\
    certificates.k8s.io/v1/podcertificaterequests=false,storagemigration.k8s.io/v1=false";

pub fn empty_store() -> Arc<LocalStore> {
    Arc::new(LocalStore::in_memory().expect("a store in memory"))
}

/// The machine's clock, which tests can move forward.
#[derive(Default)]
pub struct MovedClock {
    seconds: AtomicI64,
    moved: tokio::sync::Notify,
}

impl MovedClock {
    pub fn advance(&self, seconds: i64) {
        self.seconds.fetch_add(seconds, Ordering::Relaxed);
        self.moved.notify_waiters();
    }
}

impl Clock for MovedClock {
    fn now(&self) -> jiff::Timestamp {
        SystemClock.now() + jiff::SignedDuration::from_secs(self.seconds.load(Ordering::Relaxed))
    }
}

/// A running server. It stops when this is dropped.
pub struct TestServer {
    pub api: Arc<ApiServer>,
    pub store: Arc<LocalStore>,
    pub clock: Arc<MovedClock>,
    shutdown: CancellationToken,
}

impl Drop for TestServer {
    fn drop(&mut self) {
        self.shutdown.cancel();
    }
}

/// The response of a server.
pub struct Reply {
    pub code: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Reply {
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body).unwrap_or_else(|error| panic!("{error}: {}", String::from_utf8_lossy(&self.body)))
    }

    pub fn message(&self) -> String {
        self.json()["message"].as_str().unwrap_or_default().to_owned()
    }
}

impl TestServer {
    /// A server with all built-in kinds and the initial objects of a cluster.
    pub async fn start() -> Self {
        Self::over(empty_store()).await
    }

    pub async fn over(store: Arc<LocalStore>) -> Self {
        Self::configured(store, |_| {}).await
    }

    pub async fn with(store: Arc<LocalStore>, watch_history: usize, bookmark_period: Duration) -> Self {
        Self::configured(store, |config| (config.watch_history, config.bookmark_period) = (watch_history, bookmark_period)).await
    }

    /// A server that connects to node agents.
    pub async fn reaching_nodes(client: NodeClientConfig) -> Self {
        Self::configured(empty_store(), |config| config.node_client = Some(client)).await
    }

    /// A server with other ranges of Service addresses.
    pub async fn with_service_cidrs(ranges: &str) -> Self {
        Self::configured(empty_store(), |config| config.service_cidrs = ranges.parse().expect("ranges of addresses")).await
    }

    /// A server that uses the store through a wrapper.
    pub async fn with_wrapper(store: Arc<LocalStore>, wrapper: Arc<dyn Store>) -> Self {
        Self::configured(store, |config| config.store = wrapper).await
    }

    /// A server that also serves all alpha and beta kinds.
    pub async fn with_all_kinds() -> Self {
        Self::with_switches("api/all=true", "GenericWorkload=true").await
    }

    /// A server with the defaults of kube-apiserver 1.36, for comparisons with it.
    pub async fn as_in_1_36() -> Self {
        Self::with_switches("", GATES_OF_1_36).await
    }

    /// A server with all versions of all kinds that kube-apiserver 1.36 has.
    pub async fn with_all_kinds_of_1_36() -> Self {
        Self::with_switches(VERSIONS_OF_1_36, "GenericWorkload=true,ClusterTrustBundleProjection=false").await
    }

    async fn with_switches(versions: &str, gates: &str) -> Self {
        Self::configured(empty_store(), |config| {
            config.runtime_config = versions.parse().expect("versions");
            config.feature_gates = gates.parse().expect("gates");
        })
        .await
    }

    /// Also runs the control loops that keep the API's own objects, as the leader does.
    pub fn leading(self) -> Self {
        let loops = self.api.clone().run_loops(RequestContext::master("leader"), |_| true);
        tokio::spawn(self.shutdown.clone().run_until_cancelled_owned(loops));
        tokio::spawn(self.shutdown.clone().run_until_cancelled_owned(controllers::run(self.api.clone(), self.clock.clone())));
        self
    }

    /// Runs only the loops that a kube-apiserver without controllers has.
    pub fn leading_without_controllers(self) -> Self {
        let is_of_server = |name: &str| ["api-object-controller", "customresourcedefinition-controller"].contains(&name);
        let loops = self.api.clone().run_loops(RequestContext::master("leader"), is_of_server);
        tokio::spawn(self.shutdown.clone().run_until_cancelled_owned(loops));
        self
    }

    pub async fn configured(store: Arc<LocalStore>, configure: impl FnOnce(&mut ApiServerConfig)) -> Self {
        Self::with_cache_thread(store, &Handle::current(), configure).await
    }

    pub async fn with_cache_thread(
        store: Arc<LocalStore>,
        thread: &Handle,
        configure: impl FnOnce(&mut ApiServerConfig),
    ) -> Self {
        let server = Self::without_first_objects(store, thread, configure);
        let masters = [SocketAddr::from(([192, 0, 2, 101], 6443))];
        server.api.bootstrap(&RequestContext::master("bootstrap"), &masters).await.expect("the first objects");
        server
    }

    pub fn without_first_objects(store: Arc<LocalStore>, thread: &Handle, configure: impl FnOnce(&mut ApiServerConfig)) -> Self {
        let clock = Arc::new(MovedClock::default());
        let mut config = ApiServerConfig {
            store: store.clone(),
            runtime_config: Default::default(),
            feature_gates: Default::default(),
            clock: clock.clone(),
            service_cidrs: ServiceCidrs::default(),
            pod_cidrs: vec![trireme_primitives::ip_cidr::IpCidr::PODS],
            node_client: None,
            security: Default::default(),
            components: vec!["etcd-0", "scheduler"],
            version: VersionInfo {
                minor: 36,
                trireme: "0.1.0".into(),
                git_commit: "test".into(),
                build_date: "2026-01-01T00:00:00Z".into(),
            },
            random_seed: [7; 32],
            watch_history: 1000,
            cluster_domain: "cluster.local".to_owned(),
            event_ttl: Duration::from_secs(3600),
            bookmark_period: Duration::from_secs(60),
            connection_age: CONNECTION_AGE,
            extra: axum::Router::new(),
            console: None,
        };
        configure(&mut config);
        let api = ApiServer::new(config);
        let shutdown = CancellationToken::new();
        tokio::spawn(api.clone().run(thread.clone(), shutdown.clone()));
        Self { api, store, clock, shutdown }
    }

    pub fn client(&self) -> kube::Client {
        kube::Client::new(self.api.service(RequestContext::master("test")), "default")
    }

    /// Sends a request as a member of `system:masters`.
    pub async fn send(&self, method: Method, path: &str, headers: &[(&str, &str)], body: impl Into<Bytes>) -> Reply {
        self.send_as(RequestContext::master("test"), method, path, headers, body).await
    }

    pub async fn send_as(
        &self,
        who: RequestContext,
        method: Method,
        path: &str,
        headers: &[(&str, &str)],
        body: impl Into<Bytes>,
    ) -> Reply {
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Full::new(body.into())).expect("a request");
        let Ok(response) = self.api.service(who).oneshot(request).await;
        let (parts, body) = response.into_parts();
        let body = body.collect().await.expect("a whole body").to_bytes();
        Reply { code: parts.status.as_u16(), headers: parts.headers, body }
    }

    pub async fn get(&self, path: &str) -> Reply {
        self.send(Method::GET, path, &[], "").await
    }

    pub async fn post(&self, path: &str, object: &Value) -> Reply {
        self.send(Method::POST, path, &[("content-type", "application/json")], object.to_string()).await
    }

    pub async fn put(&self, path: &str, object: &Value) -> Reply {
        self.send(Method::PUT, path, &[("content-type", "application/json")], object.to_string()).await
    }

    pub async fn patch(&self, path: &str, kind: &str, patch: &Value) -> Reply {
        let content_type = format!("application/{kind}-patch+json");
        self.send(Method::PATCH, path, &[("content-type", &content_type)], patch.to_string()).await
    }

    pub async fn delete(&self, path: &str) -> Reply {
        self.send(Method::DELETE, path, &[], "").await
    }

    /// Reads a path until the response meets a condition.
    pub async fn until(&self, path: &str, condition: impl Fn(&Value) -> bool) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(60);
        while let Some(response) = Some(self.get(path).await.json()).filter(|response| !condition(response)) {
            assert!(tokio::time::Instant::now() < deadline, "{path} is still {response}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Waits until the metrics have this line.
    pub async fn until_metric(&self, line: &str) {
        let deadline = tokio::time::Instant::now() + Duration::from_secs(10);
        while let Some(text) = Some(self.api.metrics_text()).filter(|text| text.lines().all(|found| found != line)) {
            let name = line.split([' ', '{']).next().unwrap_or_default();
            let similar: Vec<_> = text.lines().filter(|found| found.starts_with(name)).collect();
            assert!(tokio::time::Instant::now() < deadline, "{line} is not in {similar:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Defines `widgets.example.com` on a leading server, and waits until it is served. Returns the path of the CRD.
    pub async fn define_widgets(&self, schema: Value, versions: &[&str]) -> String {
        let version = |name: &&str| json!({ "name": name, "served": true, "storage": *name == versions[0], "schema": { "openAPIV3Schema": schema } });
        let (names, versions) =
            (json!({ "plural": "widgets", "kind": "Widget" }), Value::from_iter(versions.iter().map(version)));
        let spec = json!({ "group": "example.com", "scope": "Namespaced", "names": names, "versions": versions });
        let path = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
        let created = self.post(path, &json!({ "metadata": { "name": "widgets.example.com" }, "spec": spec })).await;
        assert_eq!(created.code, 201, "{}", created.message());
        self.until("/apis/example.com", |group| group["kind"] == "APIGroup").await;
        format!("{path}/widgets.example.com")
    }

    /// Starts a watch.
    pub async fn watch(&self, path: &str) -> WatchStream {
        self.watch_accepting(path, "application/json").await
    }

    pub async fn watch_accepting(&self, path: &str, accept: &str) -> WatchStream {
        let request = Request::get(path).header("accept", accept).body(Full::new(Bytes::new())).expect("a request");
        let Ok(response) = self.api.service(RequestContext::master("test")).oneshot(request).await;
        assert_eq!(response.status(), 200, "the watch starts");
        WatchStream { body: response.into_body(), rest: Vec::new() }
    }
}

/// The events of a running watch.
pub struct WatchStream {
    body: trireme_apiserver::ResponseBody,
    rest: Vec<u8>,
}

impl WatchStream {
    /// The next event; `None` when the stream has ended.
    pub async fn next(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.rest.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.rest.drain(..=end).collect();
                return Some(serde_json::from_slice(&line).expect("an event"));
            }
            self.receive().await?;
        }
    }

    /// The same for a watch in protobuf.
    pub async fn next_protobuf(&mut self) -> Option<Value> {
        loop {
            if let Some((length, rest)) = self.rest.split_first_chunk()
                && let Some((event, rest)) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)
            {
                let (event_type, body) = protobuf::split_watch_event(event).expect("an event");
                let object = protobuf::decode(body, ("", "")).expect("an object");
                let event = json!({ "type": String::from_utf8_lossy(event_type), "object": object });
                self.rest = rest.to_vec();
                return Some(event);
            }
            self.receive().await?;
        }
    }

    async fn receive(&mut self) -> Option<()> {
        let frame = tokio::time::timeout(Duration::from_secs(10), self.body.frame()).await.expect("an event in time")?;
        self.rest.extend_from_slice(frame.expect("a frame").data_ref().expect("data"));
        Some(())
    }

    /// The type and the name of the next event.
    pub async fn summary(&mut self) -> (String, String) {
        let event = self.next().await.expect("an event");
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        (text(&event["type"]), text(&event["object"]["metadata"]["name"]))
    }
}

/// The CA of a test cluster.
pub struct CertificateAuthority {
    pub certificate: String,
    pub issuer: Issuer<'static, KeyPair>,
}

impl CertificateAuthority {
    pub fn new() -> Self {
        let key = KeyPair::generate().expect("a key");
        let mut params = CertificateParams::new(Vec::new()).expect("parameters");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "test-ca");
        let certificate = params.self_signed(&key).expect("a certificate").pem();
        Self { certificate, issuer: Issuer::new(params, key) }
    }

    /// A certificate and its key, in PEM.
    pub fn issue(&self, user: &str, group: Option<&str>, names: &[&str], usage: ExtendedKeyUsagePurpose) -> (String, String) {
        let key = KeyPair::generate().expect("a key");
        let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
        let mut params = CertificateParams::new(names).expect("parameters");
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, user);
        if let Some(group) = group {
            params.distinguished_name.push(DnType::OrganizationName, group);
        }
        params.extended_key_usages = vec![usage];
        let certificate = params.signed_by(&key, &self.issuer).expect("a certificate").pem();
        (certificate, key.serialize_pem())
    }

    /// The TLS configuration of a client, with a certificate for `user`.
    pub fn client_config(&self, user: &str, group: Option<&str>) -> rustls::ClientConfig {
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.certificate.as_bytes()).expect("PEM")).expect("a root");
        let (certificate, key) = self.issue(user, group, &[], ExtendedKeyUsagePurpose::ClientAuth);
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).expect("PEM")];
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("PEM");
        rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .expect("protocol versions")
            .with_root_certificates(roots)
            .with_client_auth_cert(chain, key)
            .expect("a certificate")
    }

    /// The TLS configuration of a server, with optional client certificates.
    pub fn server_config(&self) -> Arc<rustls::ServerConfig> {
        self.server_config_of("server", None)
    }

    /// The same, with a certificate for `user`.
    pub fn server_config_of(&self, user: &str, group: Option<&str>) -> Arc<rustls::ServerConfig> {
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let (certificate, key) =
            self.issue(user, group, &["127.0.0.1", "localhost", "s.default.svc"], ExtendedKeyUsagePurpose::ServerAuth);
        let mut roots = rustls::RootCertStore::empty();
        roots.add(CertificateDer::from_pem_slice(self.certificate.as_bytes()).expect("PEM")).expect("a root");
        let verifier = rustls::server::WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider.clone())
            .allow_unauthenticated()
            .build()
            .expect("a verifier");
        let chain = vec![CertificateDer::from_pem_slice(certificate.as_bytes()).expect("PEM")];
        let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).expect("PEM");
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .expect("protocol versions")
            .with_client_cert_verifier(verifier)
            .with_single_cert(chain, key)
            .expect("a certificate");
        Arc::new(config)
    }
}

impl TestServer {
    /// A server with the pod `p` on the node `n1`, whose agent is at `agent`.
    pub async fn with_pod_on_node(ca: &CertificateAuthority, agent: SocketAddr) -> Self {
        let tls = ca.client_config("kube-apiserver-kubelet-client", None);
        let server =
            Self::reaching_nodes(NodeClientConfig { tls, reach: NodeReach::Loopback, tunnels: Default::default() }).await;
        server.add_pod_on_node(agent).await;
        server
    }

    pub async fn add_pod_on_node(&self, agent: SocketAddr) {
        self.post("/api/v1/nodes", &json!({ "metadata": { "name": "n1" } })).await;
        self.set_agent_address(agent).await;
        let containers = json!([{ "name": "a", "image": "i" }, { "name": "b", "image": "i" }]);
        let pod = json!({ "metadata": { "name": "p" }, "spec": { "nodeName": "n1", "containers": containers } });
        assert_eq!(self.post("/api/v1/namespaces/default/pods", &pod).await.code, 201);
        let status = json!({ "status": { "phase": "Running", "podIP": "10.1.0.7" } });
        assert_eq!(self.patch("/api/v1/namespaces/default/pods/p/status", "merge", &status).await.code, 200);
    }

    /// Writes the address of its agent to the Node `n1`, as the agent itself does.
    pub async fn set_agent_address(&self, address: SocketAddr) {
        let status = json!({ "status": {
            "addresses": [{ "type": "InternalIP", "address": address.ip().to_string() }],
            "daemonEndpoints": { "kubeletEndpoint": { "Port": address.port() } },
        } });
        let patched = self.patch("/api/v1/nodes/n1/status", "merge", &status).await;
        assert_eq!(patched.code, 200, "{}", patched.message());
    }

    /// Serves over TLS on a free port. Returns its address.
    pub async fn listen(&self, ca: &CertificateAuthority) -> SocketAddr {
        self.listen_with(ca, tokio::runtime::Handle::current()).await
    }

    pub async fn listen_with(&self, ca: &CertificateAuthority, node_threads: tokio::runtime::Handle) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (api, tls, shutdown) = (self.api.clone(), ca.server_config(), self.shutdown.clone());
        tokio::spawn(async move { api.serve(listener.into(), tls, node_threads, shutdown).await.expect("it serves") });
        address
    }
}
