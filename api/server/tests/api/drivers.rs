//! What the drivers of volumes and devices meet: the permissions to the status of a claim, and the controllers with their own
//! roles.

use std::sync::Arc;

use http::Method;
use serde_json::{Value, json};
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;

use crate::support::{TestServer, empty_store};

const DEVICES: &str = "/apis/resource.k8s.io/v1";
const CLAIMS: &str = "/apis/resource.k8s.io/v1/namespaces/default/resourceclaims";
const PODS: &str = "/api/v1/namespaces/default/pods";
const ATTACHMENTS: &str = "/apis/storage.k8s.io/v1/volumeattachments";

fn claim_spec() -> Value {
    json!({ "devices": { "requests": [{ "name": "gpu", "exactly": { "deviceClassName": "gpus" } }] } })
}

/// The device `x` of the driver `gpu.example.com` on the node `n1`.
fn allocation() -> Value {
    let node = json!({ "key": "metadata.name", "operator": "In", "values": ["n1"] });
    let result = json!({ "request": "gpu", "driver": "gpu.example.com", "pool": "p", "device": "x" });
    json!({ "devices": { "results": [result] }, "nodeSelector": { "nodeSelectorTerms": [{ "matchFields": [node] }] } })
}

/// Also checks that the kind gets no warning that nothing acts on it.
async fn create(server: &TestServer, collection: &str, object: Value) -> Value {
    let created = server.post(collection, &object).await;
    assert_eq!(created.code, 201, "{}", created.message());
    assert!(!created.headers.get_all("warning").iter().any(|warning| warning.to_str().unwrap().contains("does not act")));
    created.json()
}

async fn merge(server: &TestServer, path: &str, patch: Value) {
    let patched = server.patch(path, "merge", &patch).await;
    assert_eq!(patched.code, 200, "{}", patched.message());
}

async fn create_pod(server: &TestServer, field: &str, value: Value) -> Value {
    let spec = json!({ "nodeName": "n1", "containers": [{ "name": "c", "image": "i" }], field: value });
    create(server, PODS, json!({ "metadata": { "name": "p" }, "spec": spec })).await
}

#[tokio::test]
async fn each_part_of_a_claims_status_needs_its_own_right() {
    const OWN_NODE: &str = "associated-node:patch resource.k8s.io resourceclaims/driver gpu.example.com";
    let report = json!({ "devices": [{ "driver": "gpu.example.com", "pool": "p", "device": "x" }] });
    let release = json!({ "allocation": null });
    let reserve = json!({ "reservedFor": [{ "resource": "pods", "name": "p", "uid": "u" }] });
    let cases = [
        (OWN_NODE, "n1", &report, None),
        (OWN_NODE, "n2", &report, Some(r#"requires resource="resourceclaims/driver", verb="[arbitrary-node:patch]""#)),
        ("arbitrary-node:patch resource.k8s.io resourceclaims/driver", "n2", &report, None),
        ("* resource.k8s.io resourceclaims/driver other.example.com", "n1", &report, Some("associated-node:patch")),
        (OWN_NODE, "n1", &release, Some(r#"requires resource="resourceclaims/binding", verb="patch""#)),
        ("update resource.k8s.io resourceclaims/binding", "n1", &reserve, Some("resourceclaims/binding")),
        ("patch resource.k8s.io resourceclaims/binding", "n1", &reserve, None),
    ];
    let server = TestServer::start().await;
    for (number, (rule, node, status, refusal)) in cases.into_iter().enumerate() {
        let path = format!("{CLAIMS}/c{number}/status");
        create(&server, CLAIMS, json!({ "metadata": { "name": format!("c{number}") }, "spec": claim_spec() })).await;
        merge(&server, &path, json!({ "status": { "allocation": allocation() } })).await;
        let mut caller = RequestContext::authenticated(format!("system:serviceaccount:n:driver-{number}"), []);
        Arc::make_mut(&mut caller.user).extra.insert("authentication.kubernetes.io/node-name".into(), vec![node.into()]);
        server.grant_rules(&caller.user.name, &["patch resource.k8s.io resourceclaims/status", rule]).await;
        let headers = [("content-type", "application/merge-patch+json")];
        let reply = server.send_as(caller, Method::PATCH, &path, &headers, json!({ "status": status }).to_string()).await;
        assert_eq!(reply.code, if refusal.is_some() { 422 } else { 200 }, "{rule} {status}: {}", reply.message());
        assert!(reply.message().contains(refusal.unwrap_or_default()), "{rule} {status}: {}", reply.message());
    }
}

#[tokio::test]
async fn an_inline_disk_is_attached_and_detached() {
    let server = TestServer::start().await.leading();
    let annotations = json!({ "volumes.kubernetes.io/controller-managed-attach-detach": "true" });
    create(&server, "/api/v1/nodes", json!({ "metadata": { "name": "n1", "annotations": annotations } })).await;
    create(&server, "/apis/storage.k8s.io/v1/csidrivers", json!({ "metadata": { "name": "ebs.csi.aws.com" }, "spec": {} })).await;
    create_pod(&server, "volumes", json!([{ "name": "v", "awsElasticBlockStore": { "volumeID": "vol-1" } }])).await;
    server.until(ATTACHMENTS, |list| list["items"].items().len() == 1).await;
    let attachment = server.get(ATTACHMENTS).await.json()["items"][0].take();
    let path = format!("{ATTACHMENTS}/{}/status", attachment.at("metadata.name").text());
    merge(&server, &path, json!({ "status": { "attached": true } })).await;
    let is_listed = |node: &Value| node["status"]["volumesAttached"][0]["name"] == "kubernetes.io/csi/ebs.csi.aws.com^vol-1";
    server.until("/api/v1/nodes/n1", is_listed).await;

    merge(&server, &format!("{PODS}/p/status"), json!({ "status": { "phase": "Succeeded" } })).await;
    server.until(ATTACHMENTS, |list| list["items"].items().is_empty()).await;
    assert!(!is_listed(&server.get("/api/v1/nodes/n1").await.json()));
}

#[tokio::test]
async fn a_pod_gets_its_claim_and_loses_it_to_a_taint() {
    let server = TestServer::configured(empty_store(), |config| {
        config.runtime_config = "resource.k8s.io/v1beta2=true".parse().unwrap();
        config.feature_gates = "DRADeviceTaintRules=true".parse().unwrap();
    });
    let server = server.await.leading();
    let template = json!({ "metadata": { "name": "t" }, "spec": { "spec": claim_spec() } });
    create(&server, &format!("{DEVICES}/namespaces/default/resourceclaimtemplates"), template).await;
    let pod = format!("{PODS}/p");
    create_pod(&server, "resourceClaims", json!([{ "name": "gpu", "resourceClaimTemplateName": "t" }])).await;
    server.until(&pod, |pod| pod.has("status.resourceClaimStatuses")).await;
    let status = server.get(&pod).await.json()["status"]["resourceClaimStatuses"][0].take();
    let claim = format!("{CLAIMS}/{}", status["resourceClaimName"].text());
    merge(&server, &claim, json!({ "metadata": { "finalizers": ["resource.kubernetes.io/delete-protection"] } })).await;
    merge(&server, &format!("{claim}/status"), json!({ "status": { "allocation": allocation() } })).await;
    server.until(&claim, |claim| claim["status"]["reservedFor"][0]["name"] == "p").await;

    let rules = "/apis/resource.k8s.io/v1beta2/devicetaintrules";
    let spec = json!({ "deviceSelector": { "device": "x" }, "taint": { "key": "broken", "effect": "NoExecute" } });
    create(&server, rules, json!({ "metadata": { "name": "r" }, "spec": spec })).await;
    server.until(&pod, |pod| pod.has("metadata.deletionTimestamp")).await;
    server.until(&format!("{rules}/r"), |rule| rule["status"]["conditions"][0]["reason"] == "Completed").await;
    merge(&server, &format!("{pod}/status"), json!({ "status": { "phase": "Failed" } })).await;
    server.until(CLAIMS, |list| list["items"].items().is_empty()).await;
}
