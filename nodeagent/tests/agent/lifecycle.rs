//! Tests the life of nodes and pods with a fake API server and the hollow runtime.

use std::{sync::Arc, time::Duration};

use serde_json::{Value, json};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpStream,
};
use tokio_rustls::client::TlsStream;
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::{
    Runtime,
    hollow::{HollowConfig, HollowRuntime, Logs},
};
use trireme_controlloop::testing::FakeApi;
use trireme_nodeagent::NodeAgentConfig;
use trireme_primitives::clock::SystemClock;

use crate::support::api_server;

pub struct Cluster {
    pub api: FakeApi,
    runtime: HollowRuntime,
    pub shutdown: CancellationToken,
    agent: tokio::task::JoinHandle<()>,
}

impl Cluster {
    fn start() -> Self {
        let clock = Arc::new(SystemClock);
        Self::start_with(api_server(), HollowRuntime::new(HollowConfig::default(), clock))
    }

    fn start_with(api: FakeApi, runtime: HollowRuntime) -> Self {
        let shutdown = CancellationToken::new();
        let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
        config.second_node_ip = "fd00::1".parse().ok();
        config.zone = "zone-a".to_owned();
        let run =
            trireme_nodeagent::run(api.client(), config, Arc::new(runtime.clone()), Arc::new(SystemClock), shutdown.clone());
        let agent = tokio::spawn(async move { run.await.unwrap() });
        Self { api, runtime, shutdown, agent }
    }

    pub async fn stop(self) -> (FakeApi, HollowRuntime) {
        self.shutdown.cancel();
        tokio::time::timeout(Duration::from_secs(10), self.agent).await.expect("the agent stops in time").unwrap();
        (self.api, self.runtime)
    }
}

pub const POD: &str = "/api/v1/namespaces/default/pods/web";

pub fn pod(spec: Value) -> Value {
    let mut pod = json!({
        "metadata": { "name": "web", "namespace": "default" },
        "spec": { "nodeName": "n1", "containers": [{ "name": "c", "image": "example.com/web:1" }] },
    });
    for (key, value) in spec.as_object().unwrap() {
        pod["spec"][key] = value.clone();
    }
    pod
}

fn condition<'a>(object: &'a Value, kind: &str) -> &'a str {
    let conditions = object["status"]["conditions"].as_array();
    let found = conditions.and_then(|conditions| conditions.iter().find(|condition| condition["type"] == kind));
    found.and_then(|condition| condition["status"].as_str()).unwrap_or_default()
}

pub fn running(pod: &Value) -> bool {
    pod["status"]["phase"] == "Running" && condition(pod, "Ready") == "True"
}

#[tokio::test]
async fn the_node_registers_and_renews_its_lease() {
    let cluster = Cluster::start();
    let node = cluster.api.until_at("/api/v1/nodes/n1", "ready", |node| condition(node, "Ready") == "True").await;
    assert_eq!(node["metadata"]["labels"]["topology.kubernetes.io/zone"], "zone-a");
    assert_eq!(node["status"]["addresses"][0], json!({ "type": "InternalIP", "address": "192.0.2.1" }));
    assert_eq!(node["status"]["addresses"][1], json!({ "type": "InternalIP", "address": "fd00::1" }));
    assert_eq!(node["status"]["allocatable"]["pods"], "110");
    assert!(node["status"]["nodeInfo"]["containerRuntimeVersion"].as_str().unwrap().starts_with("hollow://"));
    let lease = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1";
    let lease = cluster.api.until_at(lease, "there", |_| true).await;
    assert_eq!(lease["spec"]["leaseDurationSeconds"], 40);
    assert_eq!(lease["metadata"]["ownerReferences"][0]["uid"], node["metadata"]["uid"]);
    cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn only_a_few_statuses_are_written_at_a_time() {
    let cluster = Cluster::start();
    cluster.api.hang_at(http::Method::PATCH, "/pods/", 4);
    for number in 0..10 {
        let (mut pod, name) = (pod(json!({})), format!("web{number}"));
        pod["metadata"]["name"] = json!(name);
        cluster.api.put_at(&format!("{POD}{number}"), pod);
    }
    let running_pods = || cluster.api.list("pods").into_iter().filter(running).count();
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert_eq!(running_pods(), 0, "the others wait for the four writes");
    tokio::time::sleep(Duration::from_secs(8)).await;
    assert_eq!(running_pods(), 10, "these have timed out");
    cluster.stop().await;
}

#[tokio::test]
async fn a_pod_runs_and_is_deleted_gracefully() {
    let cluster = Cluster::start();
    cluster.api.put_at(POD, pod(json!({})));
    let pod = cluster.api.until_at(POD, "running", running).await;
    let status = &pod["status"];
    assert_eq!(status["hostIPs"], json!([{ "ip": "192.0.2.1" }, { "ip": "fd00::1" }]));
    assert_eq!(status["hostIP"], "192.0.2.1");
    assert!(status["podIP"].as_str().unwrap().starts_with("10.88."));
    assert_eq!(status["qosClass"], "BestEffort");
    assert_eq!(status["containerStatuses"][0]["ready"], true);
    assert_eq!(status["containerStatuses"][0]["restartCount"], 0);
    assert!(status["containerStatuses"][0]["containerID"].as_str().unwrap().starts_with("hollow://"));
    cluster.api.delete_gracefully(POD, 30);
    cluster.api.until_gone(POD).await;
    let (_, runtime) = cluster.stop().await;
    assert!(runtime.list_sandboxes().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_pod_deleted_by_force_is_stopped() {
    let cluster = Cluster::start();
    cluster.api.put_at(POD, pod(json!({})));
    cluster.api.until_at(POD, "running", running).await;
    cluster.api.delete_now(POD);
    for _ in 0..500 {
        if cluster.runtime.list_sandboxes().await.unwrap().is_empty() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    let (_, runtime) = cluster.stop().await;
    assert!(runtime.list_containers().await.unwrap().is_empty());
    assert!(runtime.list_sandboxes().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_pods_phase_follows_its_containers_exit_codes() {
    for (code, phase, reason) in [("0", "Succeeded", "Completed"), ("3", "Failed", "Error")] {
        let cluster = Cluster::start();
        let mut pod = pod(json!({ "restartPolicy": "Never" }));
        pod["metadata"]["annotations"] =
            json!({ "hollow.trireme.io/exit-after-seconds": "0", "hollow.trireme.io/exit-code": code });
        cluster.api.put_at(POD, pod);
        let pod = cluster.api.until_at(POD, phase, |pod| pod["status"]["phase"] == phase).await;
        assert_eq!(pod["status"]["containerStatuses"][0]["state"]["terminated"]["reason"], reason);
        assert_eq!(condition(&pod, "Ready"), "False");
        cluster.stop().await;
    }
}

#[tokio::test]
async fn a_mirror_pod_is_deleted_and_never_runs() {
    let cluster = Cluster::start();
    let mut pod = pod(json!({}));
    pod["metadata"]["annotations"] = json!({ "kubernetes.io/config.mirror": "hash" });
    cluster.api.put_at(POD, pod);
    cluster.api.until_gone(POD).await;
    let (_, runtime) = cluster.stop().await;
    assert!(runtime.list_sandboxes().await.unwrap().is_empty());
}

#[tokio::test]
async fn a_crashed_container_restarts_and_then_backs_off() {
    let cluster = Cluster::start();
    cluster.api.put_at(POD, pod(json!({})));
    cluster.api.until_at(POD, "running", running).await;
    let id = |pod: &Value| pod["status"]["containerStatuses"][0]["containerID"].as_str().unwrap().replace("hollow://", "");
    let first = id(&cluster.api.get_at(POD).unwrap());
    cluster.runtime.exit_container(&first, 1);
    let again = |pod: &Value| running(pod) && pod["status"]["containerStatuses"][0]["restartCount"] == 1;
    let pod = cluster.api.until_at(POD, "running again", again).await;
    assert_eq!(pod["status"]["containerStatuses"][0]["lastState"]["terminated"]["exitCode"], 1);
    cluster.runtime.exit_container(&id(&pod), 1);
    let waits = |pod: &Value| pod["status"]["containerStatuses"][0]["state"]["waiting"]["reason"] == "CrashLoopBackOff";
    let pod = cluster.api.until_at(POD, "backing off", waits).await;
    let waiting = &pod["status"]["containerStatuses"][0]["state"]["waiting"];
    assert_eq!(waiting["message"], "back-off 10s restarting failed container=c pod=web_default(uid-of-web)");
    assert_eq!(pod["status"]["phase"], "Running");
    cluster.stop().await;
}

#[tokio::test]
async fn a_restarted_agent_adopts_running_pods() {
    let cluster = Cluster::start();
    cluster.api.put_at(POD, pod(json!({})));
    let before = cluster.api.until_at(POD, "running", running).await;
    let (api, runtime) = cluster.stop().await;
    let cluster = Cluster::start_with(api, runtime);
    tokio::time::sleep(Duration::from_millis(500)).await;
    let after = cluster.api.until_at(POD, "running", running).await;
    assert_eq!(before["status"], after["status"]);
    assert_eq!(cluster.runtime.list_containers().await.unwrap().len(), 1);
    cluster.stop().await;
}

#[tokio::test]
async fn pods_run_and_restart_without_the_api_server() {
    let cluster = Cluster::start();
    cluster.api.put_at(POD, pod(json!({})));
    let pod = cluster.api.until_at(POD, "running", running).await;
    cluster.api.set_down(true);
    let id = pod["status"]["containerStatuses"][0]["containerID"].as_str().unwrap().replace("hollow://", "");
    cluster.runtime.exit_container(&id, 1);
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!(cluster.runtime.list_containers().await.unwrap().len(), 2, "the container was restarted without the API server");
    cluster.api.set_down(false);
    let again = |pod: &Value| running(pod) && pod["status"]["containerStatuses"][0]["restartCount"] == 1;
    cluster.api.until_at(POD, "reported as running again", again).await;
    cluster.stop().await;
}

/// An agent with a data directory, whose API is served with TLS.
pub struct AgentOnDisk {
    pub cluster: Cluster,
    dir: tempfile::TempDir,
    port: u16,
    ca: TestCa,
}

/// A CA for the agent and its clients.
struct TestCa {
    issuer: rcgen::Issuer<'static, rcgen::KeyPair>,
    certificate: rustls_pki_types::CertificateDer<'static>,
}

impl TestCa {
    fn new() -> Self {
        let mut parameters = rcgen::CertificateParams::default();
        parameters.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = parameters.self_signed(&key).unwrap().der().clone();
        Self { issuer: rcgen::Issuer::new(parameters, key), certificate }
    }

    fn certify(
        &self,
        organization: &str,
    ) -> (Vec<rustls_pki_types::CertificateDer<'static>>, rustls_pki_types::PrivateKeyDer<'static>) {
        let mut parameters = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
        parameters.distinguished_name.push(rcgen::DnType::OrganizationName, organization);
        let key = rcgen::KeyPair::generate().unwrap();
        let certificate = parameters.signed_by(&key, &self.issuer).unwrap();
        let key = rustls_pki_types::PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        (vec![certificate.der().clone()], key)
    }
}

impl AgentOnDisk {
    fn start() -> Self {
        Self::start_with(api_server())
    }

    pub fn start_with(api: FakeApi) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let port = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let ca = TestCa::new();
        let (chain, private) = ca.certify("system:nodes");
        let mut roots = rustls::RootCertStore::empty();
        roots.add(ca.certificate.clone()).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let clients = rustls::server::WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider));
        let tls = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_client_cert_verifier(clients.build().unwrap())
            .with_single_cert(chain, private)
            .unwrap();
        let clock = Arc::new(SystemClock);
        let runtime = HollowRuntime::new(HollowConfig { logs: Logs::Written, ..HollowConfig::default() }, clock);
        let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
        config.data_dir = Some(dir.path().join("data"));
        config.listen = format!("127.0.0.1:{port}").parse().unwrap();
        config.serving_tls = Some(Arc::new(tls));
        config.resync_interval = Duration::from_millis(200);
        config.volume_refresh_interval = Duration::from_millis(200);
        let shutdown = CancellationToken::new();
        let run =
            trireme_nodeagent::run(api.client(), config, Arc::new(runtime.clone()), Arc::new(SystemClock), shutdown.clone());
        let agent = tokio::spawn(async move { run.await.unwrap() });
        Self { cluster: Cluster { api, runtime, shutdown, agent }, dir, port, ca }
    }

    /// Sends a request to the agent's API as an API server.
    async fn get(&self, path: &str) -> String {
        self.get_as(trireme_transport::identity::NODE_CLIENTS, path).await
    }

    /// Sends a request to the agent's API as a member of a group.
    async fn get_as(&self, organization: &str, path: &str) -> String {
        self.request(organization, path, "connection: close\r\n").await
    }

    /// Sends a request with these headers, and returns everything that the agent sends back.
    pub async fn request(&self, organization: &str, path: &str, headers: &str) -> String {
        let mut response = Vec::new();
        // The server may close the connection without a TLS close message.
        let _ = self.open(organization, path, headers).await.read_to_end(&mut response).await;
        String::from_utf8_lossy(&response).into_owned()
    }

    /// Sends a request with these headers, and returns the connection.
    pub async fn open(&self, organization: &str, path: &str, headers: &str) -> TlsStream<TcpStream> {
        let (chain, private) = self.ca.certify(organization);
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let tls = rustls::ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .dangerous()
            .with_custom_certificate_verifier(trireme_transport::unverified_tls::verifier())
            .with_client_auth_cert(chain, private)
            .unwrap();
        let stream = TcpStream::connect(("127.0.0.1", self.port)).await.unwrap();
        let connector = tokio_rustls::TlsConnector::from(Arc::new(tls));
        let mut stream = connector.connect("localhost".try_into().unwrap(), stream).await.unwrap();
        let request = format!("GET {path} HTTP/1.1\r\nhost: localhost\r\n{headers}\r\n");
        stream.write_all(request.as_bytes()).await.unwrap();
        stream
    }
}

#[tokio::test]
async fn a_pod_with_a_user_namespace_that_cannot_start_is_counted() {
    let node = AgentOnDisk::start();
    let api = &node.cluster.api;
    api.put_at(POD, pod(json!({ "hostUsers": false })));
    api.until("the failure", |api| api.list("events").iter().any(|event| event["reason"] == "FailedCreatePodSandBox")).await;
    let metrics = node.get("/metrics").await;
    for name in ["pods", "pods_errors", "user_namespaced_pods", "user_namespaced_pods_errors"] {
        let count = metrics.lines().find_map(|line| line.strip_prefix(&format!("kubelet_started_{name}_total ")));
        assert!(count.is_some_and(|count| count != "0"), "{name}: {count:?}");
    }
}

#[tokio::test]
async fn a_pods_volumes_and_logs_exist_as_long_as_the_pod() {
    let node = AgentOnDisk::start();
    let api = &node.cluster.api;
    let config_map = "/api/v1/namespaces/default/configmaps/settings";
    let data = |value: &str| json!({ "metadata": { "name": "settings", "namespace": "default" }, "data": { "key": value } });
    let volumes = json!([{ "name": "v", "configMap": { "name": "settings" } }, { "name": "e", "emptyDir": {} }]);
    let containers = json!([{ "name": "c", "image": "i:1", "volumeMounts": [{ "name": "v", "mountPath": "/etc/settings" }],
        "env": [{ "name": "KEY", "valueFrom": { "configMapKeyRef": { "name": "settings", "key": "key" } } }] }]);
    api.put_at(POD, pod(json!({ "volumes": volumes, "containers": containers })));
    // No container can start before the ConfigMap exists, and an event shows the reason.
    let why = "MountVolume.SetUp failed for volume \"v\" : configmap \"settings\" not found";
    for _ in 0..500 {
        if api.list("events").iter().any(|event| event["message"] == why) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(api.list("events").iter().any(|event| event["reason"] == "FailedMount" && event["message"] == why));
    api.put_at(config_map, data("1"));
    api.until_at(POD, "running", running).await;
    let dir = node.dir.path().join("data/pods/uid-of-web");
    let file = dir.join("volumes/kubernetes.io~configmap/v/key");
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "1");
    assert!(std::fs::read_to_string(dir.join("etc-hosts")).unwrap().contains("\tweb\n"));
    // The running pod sees a change of the ConfigMap.
    api.put_at(config_map, data("2"));
    for _ in 0..500 {
        if std::fs::read_to_string(&file).unwrap() == "2" {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert_eq!(std::fs::read_to_string(&file).unwrap(), "2");
    let log = node.get("/containerLogs/default/web/c?tailLines=1").await;
    assert!(log.starts_with("HTTP/1.1 200") && log.contains("a hollow container has started\n"), "{log}");
    let none = node.get("/containerLogs/default/web/c?previous=true").await;
    assert!(
        none.starts_with("HTTP/1.1 400") && none.ends_with("previous terminated container \"c\" in pod \"web\" not found"),
        "{none}"
    );
    assert!(node.get("/containerLogs/default/none/c").await.starts_with("HTTP/1.1 404"));
    assert!(node.get("/healthz").await.ends_with("ok"));
    assert!(node.get("/metrics").await.contains("kubelet_running_pods 1"));
    assert!(node.get("/pods").await.contains("uid-of-web"));
    assert!(node.get_as("system:masters", "/pods").await.contains("uid-of-web"));
    for path in ["/healthz", "/pods", "/metrics", "/containerLogs/default/web/c"] {
        let refused = node.get_as("system:nodes", path).await;
        assert!(refused.starts_with("HTTP/1.1 403") && !refused.contains("uid-of-web"), "{path}: {refused}");
    }
    api.delete_gracefully(POD, 1);
    api.until_gone(POD).await;
    for _ in 0..500 {
        if !dir.exists() && std::fs::read_dir(node.dir.path().join("data/logs/pods")).unwrap().next().is_none() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(!dir.exists());
    assert_eq!(std::fs::read_dir(node.dir.path().join("data/logs/pods")).unwrap().count(), 0);
    node.cluster.stop().await;
}

#[tokio::test]
async fn a_missing_reference_is_shown_in_the_containers_status() {
    let node = AgentOnDisk::start();
    let env = json!([{ "name": "K", "valueFrom": { "secretKeyRef": { "name": "s", "key": "k" } } }]);
    node.cluster.api.put_at(POD, pod(json!({ "containers": [{ "name": "c", "image": "i:1", "env": env }] })));
    let waits = |pod: &Value| !pod["status"]["containerStatuses"][0]["state"]["waiting"]["message"].is_null();
    let pod = node.cluster.api.until_at(POD, "refused", waits).await;
    let waiting = &pod["status"]["containerStatuses"][0]["state"]["waiting"];
    assert_eq!(*waiting, json!({ "reason": "CreateContainerConfigError", "message": "secret \"s\" not found" }));
    node.cluster.api.put_at(
        "/api/v1/namespaces/default/secrets/s",
        json!({ "metadata": { "name": "s", "namespace": "default" }, "data": { "k": "dg==" } }),
    );
    node.cluster.api.until_at(POD, "running", running).await;
    node.cluster.stop().await;
}

#[tokio::test(start_paused = true)]
async fn pods_that_were_deleted_without_the_agent_are_cleaned_up() {
    let cluster = Cluster::start();
    cluster.api.put_at(POD, pod(json!({})));
    cluster.api.until_at(POD, "running", running).await;
    let (api, runtime) = cluster.stop().await;
    api.delete_now(POD);
    let dir = tempfile::tempdir().unwrap();
    let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
    config.data_dir = Some(dir.path().to_owned());
    std::fs::create_dir_all(dir.path().join("pods/uid-of-web/volumes")).unwrap();
    std::fs::create_dir_all(dir.path().join("logs/pods/default_web_uid-of-web")).unwrap();
    let shutdown = CancellationToken::new();
    // Nothing is removed as long as the API server does not respond.
    api.set_down(true);
    let run = trireme_nodeagent::run(api.client(), config, Arc::new(runtime.clone()), Arc::new(SystemClock), shutdown.clone());
    let agent = tokio::spawn(async move { run.await.unwrap() });
    tokio::time::sleep(Duration::from_secs(11)).await;
    assert_eq!(runtime.list_sandboxes().await.unwrap().len(), 1);
    api.set_down(false);
    for _ in 0..3000 {
        if runtime.list_sandboxes().await.unwrap().is_empty() && !dir.path().join("pods/uid-of-web").exists() {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(runtime.list_sandboxes().await.unwrap().is_empty());
    assert!(!dir.path().join("pods/uid-of-web").exists());
    assert_eq!(std::fs::read_dir(dir.path().join("logs/pods")).unwrap().count(), 0);
    shutdown.cancel();
    agent.await.unwrap();
}

#[tokio::test]
async fn a_fleet_runs_many_nodes_and_their_pods_on_separate_threads() {
    let api = api_server();
    let pod_threads = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let fleet = trireme_nodeagent::FleetConfig {
        zone: "a".to_owned(),
        heartbeat: Duration::from_secs(10),
        pause: Duration::ZERO,
        sends_events: true,
        pod_threads: pod_threads.handle().clone(),
    };
    let client = api.client();
    let connect = move |_: &str| Ok::<_, trireme_nodeagent::NodeAgentError>(client.clone());
    let running_fleet =
        tokio::spawn(async move { trireme_nodeagent::run_hollow_fleet(0..20, &fleet, connect, Arc::new(SystemClock)).await });
    for number in 0..20 {
        let node = format!("/api/v1/nodes/hollow-{number}");
        api.until_at(&node, "ready", |node| condition(node, "Ready") == "True").await;
    }
    let mut pod = pod(json!({}));
    pod["spec"]["nodeName"] = json!("hollow-7");
    api.put_at(POD, pod);
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(!running(&api.get_at(POD).unwrap()), "the thread of the pods has not started");

    let (_stop_on_drop, stopped) = tokio::sync::oneshot::channel::<()>();
    std::thread::spawn(move || pod_threads.block_on(stopped));
    let pod = api.until_at(POD, "running", running).await;
    assert!(pod["status"]["podIP"].as_str().unwrap().starts_with("10.88."));
    running_fleet.abort();
    assert!(running_fleet.await.unwrap_err().is_cancelled());
}
