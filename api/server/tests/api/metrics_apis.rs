//! `metrics.k8s.io` and `custom.metrics.k8s.io`, with agents that answer, lie or hang.

use std::sync::Arc;

use http::Method;
use parking_lot::Mutex;
use serde_json::{Value, json};
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;

use crate::support::{
    CertificateAuthority, TestServer,
    http::{respond, serve},
    program::Program,
};

const PODS: &str = "/api/v1/namespaces/default/pods";
const USAGE: &str = "/apis/metrics.k8s.io/v1beta1";
const CUSTOM: &str = "/apis/custom.metrics.k8s.io/v1beta2/namespaces/default";

/// The agent of `n1`.
#[derive(Default)]
struct Agent {
    /// Without one, it hangs.
    response: Option<String>,
    requests: Vec<String>,
}

/// The pods `p`, `web-1` and `web-2` are on `n1`. Its agent also has numbers for `far`, and for a container that no pod has.
async fn cluster(ca: &CertificateAuthority) -> (TestServer, Arc<Mutex<Agent>>) {
    let agent = Arc::new(Mutex::new(Agent::default()));
    let shared = agent.clone();
    let address = serve(Some(ca.server_config_of("system:node:n1", Some("system:nodes"))), move |request| {
        shared.lock().requests.push(request.uri().to_string());
        let text = shared.lock().response.clone();
        async move { if let Some(text) = text { respond(200, text) } else { std::future::pending().await } }
    });
    let server = TestServer::with_pod_on_node(ca, address.await).await;
    let allocatable = json!({ "status": { "allocatable": { "cpu": "1", "memory": "4Mi" } } });
    server.patch("/api/v1/nodes/n1/status", "merge", &allocatable).await;
    for (name, app, node) in [("web-1", "web", "n1"), ("web-2", "web", "n1"), ("far", "far", "n2")] {
        let metadata = json!({ "name": name, "labels": { "app": app }, "annotations": { "prometheus.io/scrape": "true" } });
        let spec = json!({ "nodeName": node, "containers": [{ "name": "a", "image": "i" }] });
        server.post(PODS, &json!({ "metadata": metadata, "spec": spec })).await;
        let status = json!({ "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] } });
        server.patch(&format!("{PODS}/{name}/status"), "merge", &status).await;
    }
    for (name, selector) in [("web", json!({ "app": "web" })), ("manual", Value::Null)] {
        let service = json!({ "metadata": { "name": name }, "spec": { "selector": selector, "ports": [{ "port": 80 }] } });
        server.post("/api/v1/namespaces/default/services", &service).await;
    }
    let stats =
        |name| json!({ "name": name, "cpu": { "usageNanoCores": 250_000_000 }, "memory": { "workingSetBytes": 2 << 20 } });
    let containers = ["a", "b", "invented"].map(stats);
    let of_pod = |pod: &Value| json!({ "podRef": pod["metadata"], "containers": containers });
    let pods: Value = server.get(PODS).await.json()["items"].items().iter().map(of_pod).collect();
    agent.lock().response = Some(json!({ "node": stats("n2"), "pods": pods }).to_string());
    (server, agent)
}

/// Some fields of each item, or the code of the error.
async fn listed(server: &TestServer, path: &str, fields: &[&str]) -> String {
    let reply = server.get(path).await;
    let list = reply.json();
    let texts: Vec<_> = list["items"].items().iter().flat_map(|item| fields.iter().map(|field| item.at(field).text())).collect();
    if reply.code == 200 { texts.join(" ") } else { reply.code.to_string() }
}

#[tokio::test]
async fn a_node_speaks_only_for_itself_and_is_asked_only_when_needed() {
    let (server, agent) = cluster(&CertificateAuthority::new()).await;
    for (path, expected, calls) in [
        ("pods?labelSelector=app=far", "", 0),
        ("namespaces/other/pods", "", 0),
        ("pods?watch=1", "405", 0),
        ("pods?fieldSelector=spec.nodeName=n1", "400", 0),
        ("pods", "p web-1 web-2", 1),
        ("namespaces/default/pods?labelSelector=app=web&fieldSelector=metadata.name!=web-1", "web-2", 1),
        ("namespaces/default/pods/far", "404", 1),
        ("nodes", "n1", 1),
    ] {
        let names = listed(&server, &format!("{USAGE}/{path}"), &["metadata.name"]).await;
        assert_eq!((names.as_str(), agent.lock().requests.len()), (expected, calls), "{path}");
    }
}

#[tokio::test]
async fn an_agent_that_hangs_or_sends_too_much_has_no_metrics() {
    for padding in [None, Some(" ".repeat(3 << 20))] {
        let (server, agent) = cluster(&CertificateAuthority::new()).await;
        let summary = agent.lock().response.take().unwrap();
        agent.lock().response = padding.map(|padding| summary + &padding);
        for path in ["pods", "nodes"] {
            assert_eq!(listed(&server, &format!("{USAGE}/{path}"), &["metadata.name"]).await, "");
        }
        assert_eq!(agent.lock().requests.len(), 1);
    }
}

#[tokio::test]
async fn old_and_new_kubectl_show_the_usage() {
    let ca = CertificateAuthority::new();
    let kubectl = Program::kubectl_for(cluster(&ca).await.0, &ca).await;
    for kubectl in [kubectl.old_kubectl(), kubectl] {
        for (command, expected) in [
            ("top node", "n1 250m 25% 2Mi 50%"),
            ("top pod p", "p 500m 4Mi"),
            ("get podmetrics p", "p 500m 4Mi 10s"),
            ("api-resources --api-group=custom.metrics.k8s.io", ""),
        ] {
            let output = kubectl.run(&format!("{command} --no-headers")).await;
            assert_eq!(output.split_whitespace().collect::<Vec<_>>().join(" "), expected);
        }
    }
}

#[tokio::test]
async fn the_custom_metric_of_an_object_is_the_complete_sum_over_its_pods() {
    let (server, agent) = cluster(&CertificateAuthority::new()).await;
    let (value, absent, failed) = (json!({ "Ok": { "value": 1.5 } }), json!({ "Ok": null }), json!({ "Err": "refused" }));
    for (path, response, expected) in [
        ("pods/*/jobs", json!([value, value, value]), "web-1 1500m web-2 1500m"),
        ("pods/*/jobs?labelSelector=app=other", json!([value]), "404"),
        ("pods/p/jobs", json!([value]), "404"),
        ("services/web/jobs", json!([value, value]), "web 3"),
        ("services/*/jobs", json!([value, absent]), "web 1500m"),
        ("services/web/jobs", json!([absent, absent]), "404"),
        ("services/web/jobs", json!([value, failed]), "503"),
        ("services/web/jobs", json!("nonsense"), "503"),
        ("services/manual/jobs", json!([value]), "404"),
        ("secrets/web/jobs", json!([value]), "404"),
        ("metrics/jobs", json!([value, value]), "503"),
        ("pods/web-1/a&b?metricLabelSelector=queue=mail", json!([value]), "web-1 1500m"),
    ] {
        agent.lock().response = Some(response.to_string());
        assert_eq!(listed(&server, &format!("{CUSTOM}/{path}"), &["describedObject.name", "value"]).await, expected, "{path}");
    }
    assert!(agent.lock().requests.pop().unwrap().starts_with("/podMetrics?metric=a%26b&selector=queue%3Dmail&uids="));
}

#[tokio::test]
async fn metrics_need_a_role_of_their_own() {
    let (server, agent) = cluster(&CertificateAuthority::new()).await;
    agent.lock().response = Some(json!([{ "Ok": { "value": 1 } }]).to_string());
    server.grant_rules("ann", &["list metrics.k8s.io pods", "get custom.metrics.k8s.io pods/jobs"]).await;
    server.grant_rules("bob", &["* core *"]).await;
    for path in [format!("{USAGE}/pods"), format!("{CUSTOM}/pods/web-1/jobs")] {
        for (user, code) in [("ann", 200), ("bob", 403)] {
            assert_eq!(server.send_as(RequestContext::authenticated(user, []), Method::GET, &path, &[], "").await.code, code);
        }
    }
}
