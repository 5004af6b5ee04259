//! The audit log.

mod parity;

use std::{
    fs,
    os::fd::AsRawFd,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use http::{Method, Request};
use http_body_util::BodyExt;
use serde_json::{Value, json};
use tempfile::TempDir;
use trireme_apiserver::{
    ApiServerConfig, AuditLogSettings, Auditor, KubeconfigWebhook, NodeClientConfig, NodeReach, RequestContext, WatchedFiles,
};
use trireme_schema::json::Json;

use crate::support::{
    CertificateAuthority, TestServer, empty_store,
    http::{respond, serve, start_agent},
    webhook::Webhook,
};

const MAPS: &str = "/api/v1/namespaces/default/configmaps";

struct Audited {
    server: TestServer,
    dir: TempDir,
    files: WatchedFiles,
}

impl Audited {
    async fn start(policy: &str, configure: impl FnOnce(&mut ApiServerConfig)) -> Self {
        Self::logging_to("audit.log", policy, configure).await
    }

    async fn logging_to(path: &str, policy: &str, configure: impl FnOnce(&mut ApiServerConfig)) -> Self {
        let (dir, files) = (TempDir::new().expect("a directory"), WatchedFiles::default());
        fs::write(dir.path().join("policy"), policy).expect("a file");
        let mut auditor = Auditor::load(&files, &dir.path().join("policy")).expect("a policy");
        let log = AuditLogSettings { path: dir.path().join(path), ..AuditLogSettings::default() };
        let server = TestServer::configured(empty_store(), |config| {
            auditor.start_log(log, config.clock.clone()).expect("a log");
            (config.security.files, config.security.auditor) = (files.clone(), Some(auditor));
            configure(config);
        });
        Self { server: server.await, dir, files }
    }

    /// Waits until there are exactly this many events.
    async fn events(&self, count: usize) -> Vec<Value> {
        self.server.until_metric(&format!("apiserver_audit_event_total {count}")).await;
        self.server.api.flush_audit_events().await;
        let events = read_events(&self.dir.path().join("audit.log"));
        assert_eq!(events.len(), count);
        events
    }
}

fn file(name: &str) -> PathBuf {
    std::env::current_dir().unwrap().join("tests/api/audit").join(name)
}

fn read_events(log: &Path) -> Vec<Value> {
    fs::read_to_string(log).expect("a log").lines().map(|line| serde_json::from_str(line).expect("an event")).collect()
}

fn policy(rule: &str) -> String {
    format!("{{apiVersion: audit.k8s.io/v1, kind: Policy, omitStages: [RequestReceived], rules: [{{{rule}}}]}}")
}

fn stage_and_code(event: &Value) -> (&str, i64) {
    (event["stage"].text(), event.at("responseStatus.code").int())
}

fn large_map(name: &str) -> Value {
    json!({ "metadata": { "name": name }, "data": { "a": "x".repeat(1_000_000) } })
}

#[tokio::test]
async fn an_exec_is_complete_when_its_connection_ends() {
    let ca = CertificateAuthority::new();
    let client =
        NodeClientConfig { tls: ca.client_config("client", None), reach: NodeReach::Loopback, tunnels: Default::default() };
    let policy = policy("level: RequestResponse, resources: [{resources: [pods/exec]}]");
    let audited = Audited::start(&policy, |config| config.node_client = Some(client)).await;
    audited.server.add_pod_on_node(start_agent(&ca, "n1").await).await;
    let request = Request::post("/api/v1/namespaces/default/pods/p/exec?container=a&command=ls&stdout=1");
    let request = request.header("connection", "Upgrade").header("upgrade", "SPDY/3.1");
    let mut connection = audited.server.upgrade(&ca, request).await.expect("an upgrade");
    connection.read().await;
    let started = audited.events(1).await.remove(0);
    assert_eq!(stage_and_code(&started), ("ResponseStarted", 101));
    assert_eq!(connection.headers["audit-id"], started["auditID"].text());
    drop(connection);
    assert_eq!(stage_and_code(&audited.events(2).await[1]), ("ResponseComplete", 101));
}

#[tokio::test]
async fn an_abandoned_request_and_a_panic_are_recorded() {
    async fn fail() {
        panic!("on purpose");
    }
    let extra = axum::Router::new().route("/fail", axum::routing::get(fail));
    let audited = Audited::start(&policy("level: Metadata"), |config| config.extra = extra).await;
    let waiting = format!("{MAPS}?resourceVersion=1000000");
    assert!(tokio::time::timeout(Duration::from_millis(20), audited.server.get(&waiting)).await.is_err());
    audited.server.get("/fail").await;
    let events = audited.events(2).await;
    assert_eq!(events.iter().map(stage_and_code).collect::<Vec<_>>(), [("ResponseComplete", 504), ("Panic", 500)]);
}

#[tokio::test]
async fn events_have_a_limited_size() {
    let audited = Audited::start(&policy("level: RequestResponse, verbs: [list]"), |_| {}).await;
    for name in ["a", "b", "c", "d"] {
        audited.server.post(MAPS, &large_map(name)).await;
    }
    audited.server.send(Method::GET, &format!("{MAPS}?limit=1"), &[("accept-encoding", "gzip")], "").await;
    assert!(audited.server.get(MAPS).await.body.len() > 4_000_000);
    audited.server.send_as(RequestContext::anonymous(), Method::GET, &format!("/api/v1/{}", "x".repeat(60_000)), &[], "").await;
    let events = audited.events(3).await;
    assert_eq!(events[0].at("responseObject.items")[0].at("metadata.name"), "a");
    for event in &events[1..] {
        assert!(event["annotations"]["audit.k8s.io/truncated"] == "true" && event.to_string().len() < 8000);
    }
}

#[tokio::test]
async fn a_full_or_stuck_disk_delays_no_request() {
    let full = Audited::logging_to("/dev/full", &policy("level: Metadata"), |_| {}).await;
    assert_eq!(full.server.get(MAPS).await.code, 200);
    full.server.until_metric("apiserver_audit_error_total{plugin=\"log\"} 1").await;

    let (_unread, pipe) = std::io::pipe().expect("a pipe");
    let stuck = Audited::logging_to(&format!("/proc/self/fd/{}", pipe.as_raw_fd()), &policy("level: Request"), |_| {}).await;
    for name in ["a", "b"] {
        assert_eq!(stuck.server.post(MAPS, &large_map(name)).await.code, 201);
    }
    assert!(tokio::time::timeout(Duration::from_millis(50), stuck.server.api.flush_audit_events()).await.is_err());
}

#[tokio::test]
async fn a_policy_is_reloaded_unless_it_is_broken() {
    let audited = Audited::start(&policy("level: None"), |_| {}).await;
    for rule in ["level: Metadata", "level: None, user: [misspelled]", "level: Request"] {
        fs::write(audited.dir.path().join("policy"), policy(rule)).expect("a file");
        audited.files.reload();
        audited.server.get(MAPS).await;
    }
    let events = audited.events(3).await;
    assert_eq!(events.iter().map(|event| event["level"].text()).collect::<Vec<_>>(), ["Metadata", "Metadata", "Request"]);
}

#[tokio::test]
async fn a_webhook_gets_the_same_events_after_an_outage() {
    const FAILURES: usize = 3;
    let received = Arc::new(parking_lot::Mutex::new(Vec::<Value>::new()));
    let lists = received.clone();
    let address = serve(None, move |request| {
        let lists = lists.clone();
        async move {
            let body = request.into_body().collect().await.expect("a body").to_bytes();
            lists.lock().push(serde_json::from_slice(&body).expect("a list"));
            respond(if lists.lock().len() <= FAILURES { 503 } else { 200 }, "")
        }
    });
    let kubeconfig = tempfile::NamedTempFile::new().expect("a file");
    fs::write(&kubeconfig, format!("clusters: [cluster: {{server: 'http://{}'}}]", address.await)).expect("it is written");
    let webhook = KubeconfigWebhook::load(kubeconfig.path(), &WatchedFiles::default()).expect("a kubeconfig");
    let add_webhook = |config: &mut ApiServerConfig| config.security.auditor.as_mut().expect("an auditor").start_webhook(webhook);
    let audited = Audited::start(&policy("level: Metadata"), add_webhook).await;
    for _ in 0..3 {
        audited.server.get(MAPS).await;
    }
    let logged = audited.events(3).await;
    assert_eq!(received.lock()[FAILURES..].iter().flat_map(|list| list["items"].items().to_vec()).collect::<Vec<_>>(), logged);
}

#[tokio::test]
async fn metadata_has_no_content_of_secrets_and_no_huge_names() {
    let audited = Audited::start(&policy("level: Metadata"), |_| {}).await;
    let (server, secrets, password) = (&audited.server, "/api/v1/namespaces/default/secrets", "aHVudGVyMjIy");
    server.post(secrets, &json!({ "metadata": { "name": "s" }, "data": { "password": password } })).await;
    let refused = server.patch(&format!("{secrets}/s"), "merge", &json!({ "data": { "new": "not base64" } })).await;
    assert!(refused.message().contains(password));
    server.post(MAPS, &json!({ "metadata": { "name": "x".repeat(1_000_000) } })).await;
    for event in audited.events(3).await.iter().map(Value::to_string) {
        assert!(!event.contains(password) && event.len() < 16_000, "{event:.2000}");
    }
}

#[tokio::test]
async fn webhooks_and_policies_annotate_the_event() {
    let audited = Audited::start(&policy("level: Request, resources: [{resources: [configmaps]}]"), |_| {}).await;
    let webhook = Webhook::start().await;
    let rules = json!([{ "operations": ["CREATE"], "apiGroups": [""], "apiVersions": ["v1"], "resources": ["configmaps"] }]);
    let mut webhooks = [webhook.entry("a", "warn/x"), webhook.entry("b", "annotate/k"), webhook.entry("c", "broken")];
    for entry in &mut webhooks {
        entry.set("rules", rules.clone());
        entry.set("failurePolicy", "Ignore");
    }
    let note = json!({ "key": "name", "valueExpression": "string(object.metadata.name)" });
    let checks = json!({ "matchConstraints": { "resourceRules": rules }, "validations": [{ "expression": "false" }], "auditAnnotations": [note] });
    for (plural, field, value) in [
        ("mutatingwebhookconfigurations", "webhooks", json!(webhooks)),
        ("validatingadmissionpolicies", "spec", checks),
        ("validatingadmissionpolicybindings", "spec", json!({ "policyName": "p", "validationActions": ["Audit"] })),
    ] {
        let object = json!({ "metadata": { "name": "p" }, field: value });
        let created = audited.server.post(&format!("/apis/admissionregistration.k8s.io/v1/{plural}"), &object).await;
        assert_eq!(created.code, 201, "{}", created.message());
    }
    assert_eq!(audited.server.post(MAPS, &json!({ "metadata": { "name": "m" } })).await.code, 201);
    let annotations = audited.events(1).await[0]["annotations"].take();
    for (key, part) in [
        ("a.example.com/seen", "x"),
        ("mutation.webhook.admission.k8s.io/round_0_index_1", r#""mutated":true"#),
        ("patch.webhook.admission.k8s.io/round_0_index_1", "/metadata/annotations"),
        ("failed-open.mutation.webhook.admission.k8s.io/round_0_index_2", "c.example.com"),
        ("p/name", "m"),
        ("validation.policy.admission.k8s.io/validation_failure", "failed expression: false"),
    ] {
        assert!(annotations[key].text().contains(part), "{key}: {annotations}");
    }
}
