//! Defaults and exemptions of PodSecurity, and namespaces that change. The rules themselves are in `parity/`.

use http::Method;
use serde_json::{Value, json};
use trireme_apiserver::{PodSecurityConfig, RequestContext};
use trireme_schema::json::Json;

use crate::support::{TestServer, empty_store};

const ADMISSION: &str =
    "{ apiVersion: apiserver.config.k8s.io/v1, kind: AdmissionConfiguration, plugins: [{ name: PodSecurity, path: levels }] }";
const LEVELS: &str = "
apiVersion: pod-security.admission.config.k8s.io/v1
kind: PodSecurityConfiguration
defaults: { enforce: baseline }
exemptions: { usernames: [operator], namespaces: [kube-system], runtimeClasses: [box] }";

fn pod() -> Value {
    json!({ "metadata": { "generateName": "p" }, "spec": { "hostPID": true, "containers": [{ "name": "c", "image": "i" }] } })
}

fn enforcing(level: &str) -> Value {
    json!({ "metadata": { "labels": { "pod-security.kubernetes.io/enforce": level } } })
}

#[tokio::test]
async fn the_default_level_applies_to_all_that_are_not_exempt() {
    let dir = tempfile::tempdir().unwrap();
    for (name, text) in [("admission", ADMISSION), ("levels", LEVELS)] {
        std::fs::write(dir.path().join(name), text).unwrap();
    }
    let server = TestServer::configured(empty_store(), |config| {
        config.security.admission.pod_security =
            PodSecurityConfig::load(&config.security.files, &dir.path().join("admission")).unwrap();
    })
    .await;
    server.post("/apis/node.k8s.io/v1/runtimeclasses", &json!({ "metadata": { "name": "box" }, "handler": "box" })).await;
    server.patch("/api/v1/namespaces/kube-public", "merge", &enforcing("privileged")).await;
    let ignored = server.patch("/api/v1/namespaces/kube-system", "merge", &enforcing("restricted")).await;
    assert!(ignored.headers["warning"].to_str().unwrap().contains("the policy (enforce=restricted:latest) will be ignored"));
    for (user, namespace, runtime, code) in [
        ("admin", "default", None, 403),
        ("operator", "default", None, 201),
        ("admin", "default", Some("box"), 201),
        ("admin", "kube-system", None, 201),
        ("admin", "kube-public", None, 201),
    ] {
        let (mut pod, path) = (pod(), format!("/api/v1/namespaces/{namespace}/pods"));
        pod.set("spec.runtimeClassName", runtime);
        let headers = [("content-type", "application/json")];
        let reply = server.send_as(RequestContext::master(user), Method::POST, &path, &headers, pod.to_string()).await;
        assert_eq!(reply.code, code, "{user} in {namespace}: {}", reply.message());
    }
}

#[tokio::test]
async fn an_invalid_level_that_is_stored_refuses_pods_but_not_other_changes() {
    let server = TestServer::start().await;
    assert_eq!(server.patch("/api/v1/namespaces/default/status", "merge", &enforcing("strict")).await.code, 200);
    assert!(server.post("/api/v1/namespaces/default/pods", &pod()).await.message().contains("\"restricted:latest\""));
    let other_label = json!({ "metadata": { "labels": { "a": "b" } } });
    assert_eq!(server.patch("/api/v1/namespaces/default", "merge", &other_label).await.code, 200);
}
