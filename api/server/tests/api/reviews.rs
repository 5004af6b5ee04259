//! Kinds that are not stored: reviews agree with the responses to real requests, and bindings bind pods.

use http::Method;
use serde_json::{Value, json};
use trireme_apiserver::RequestContext;
use trireme_schema::json::Json;

use crate::support::{Reply, TestServer};

const OWN_ACCESS: &str = "/apis/authorization.k8s.io/v1/selfsubjectaccessreviews";
const OWN_RULES: &str = "/apis/authorization.k8s.io/v1/selfsubjectrulesreviews";
const IDENTITY: &str = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
const ACCESS: &str = "/apis/authorization.k8s.io/v1/subjectaccessreviews";

async fn review(server: &TestServer, who: &RequestContext, path: &str, spec: &Value) -> Reply {
    let body = json!({ "spec": spec }).to_string();
    server.send_as(who.clone(), Method::POST, path, &[("content-type", "application/json")], body).await
}

#[tokio::test]
async fn access_reviews_agree_with_real_requests() {
    let server = TestServer::start().await;
    let resource = |attributes: Value| json!({ "resourceAttributes": attributes });
    let pods = |selector: Value| resource(json!({ "verb": "list", "resource": "pods", "fieldSelector": selector }));
    let on_node = |name: &str| pods(json!({ "requirements": [{ "key": "spec.nodeName", "operator": "In", "values": [name] }] }));
    let cases = [
        ("/api/v1/nodes", resource(json!({ "verb": "list", "resource": "nodes" }))),
        ("/api/v1/pods", pods(Value::Null)),
        ("/api/v1/pods?fieldSelector=spec.nodeName=a", pods(json!({ "rawSelector": "spec.nodeName=a" }))),
        ("/api/v1/pods?fieldSelector=spec.nodeName=a", on_node("a")),
        ("/api/v1/pods?fieldSelector=spec.nodeName=b", on_node("b")),
        (
            "/api/v1/namespaces/n/secrets/s",
            resource(json!({ "verb": "get", "resource": "secrets", "namespace": "n", "name": "s" })),
        ),
        ("/apis", json!({ "nonResourceAttributes": { "verb": "get", "path": "/apis" } })),
        ("/metrics", json!({ "nonResourceAttributes": { "verb": "get", "path": "/metrics" } })),
    ];
    let (admin, agent) =
        (RequestContext::master("admin"), RequestContext::authenticated("system:node:a", ["system:nodes".into()]));
    for who in [&admin, &agent, &RequestContext::authenticated("ann", [])] {
        for (path, mut spec) in cases.clone() {
            let expected = server.send_as(who.clone(), Method::GET, path, &[], "").await.code != 403;
            assert_eq!(review(&server, who, OWN_ACCESS, &spec).await.json()["status"]["allowed"], expected, "{who:?} {spec}");
            spec.set("user", who.user.name.as_str());
            spec.set("groups", who.user.groups.clone());
            assert_eq!(review(&server, &admin, ACCESS, &spec).await.json()["status"]["allowed"], expected, "{spec}");
        }
    }
}

#[tokio::test]
async fn every_user_can_ask_about_itself_but_not_about_others() {
    let server = TestServer::start().await;
    let (ann, spec) = (RequestContext::authenticated("ann", ["team".into()]), json!({ "namespace": "default" }));
    let identity = review(&server, &ann, IDENTITY, &spec).await.json();
    assert_eq!(identity["status"]["userInfo"], json!({ "username": "ann", "groups": ["team", "system:authenticated"] }));
    let rules = review(&server, &ann, OWN_RULES, &spec).await.json();
    let resources: Vec<&str> =
        rules.at("status.resourceRules").items().iter().flat_map(|rule| rule["resources"].texts()).collect();
    assert_eq!(resources, ["selfsubjectaccessreviews", "selfsubjectrulesreviews", "selfsubjectreviews"]);
    for path in [ACCESS, "/apis/authentication.k8s.io/v1/tokenreviews"] {
        assert_eq!(review(&server, &ann, path, &spec).await.code, 403, "{path}");
    }
    for path in [OWN_ACCESS, OWN_RULES, IDENTITY] {
        assert_eq!(review(&server, &RequestContext::anonymous(), path, &spec).await.code, 403, "{path}");
    }
}

#[tokio::test]
async fn a_binding_names_its_pod() {
    let server = TestServer::start().await;
    let pod = json!({ "metadata": { "name": "web" }, "spec": { "containers": [{ "name": "c", "image": "i:1" }] } });
    let binding = json!({ "metadata": { "name": "web" }, "target": { "name": "a" } });
    for (plural, object, code) in
        [("bindings", &binding, 404), ("pods", &pod, 201), ("bindings", &binding, 201), ("bindings", &binding, 409)]
    {
        assert_eq!(server.post(&format!("/api/v1/namespaces/default/{plural}"), object).await.code, code);
    }
    assert_eq!(server.get("/api/v1/namespaces/default/pods/web").await.json().at("spec.nodeName"), "a");
}

#[tokio::test]
async fn masters_may_call_a_kubelet_and_have_no_other_permissions_with_that_certificate() {
    let server = TestServer::start().await;
    for (subresource, expected) in [("proxy", true), ("log", true), ("status", false), ("", false)] {
        let asked = json!({ "verb": "get", "resource": "nodes", "subresource": subresource, "name": "n1" });
        let spec =
            json!({ "user": "kube-apiserver-kubelet-client", "groups": ["trireme:node-clients"], "resourceAttributes": asked });
        let review = server.post(ACCESS, &json!({ "spec": spec })).await.json();
        assert_eq!(review["status"]["allowed"], expected, "{subresource}");
    }
    let master =
        trireme_apiserver::RequestContext::authenticated("kube-apiserver-kubelet-client", ["trireme:node-clients".to_owned()]);
    assert_eq!(server.send_as(master, http::Method::GET, "/api/v1/nodes/n1/proxy/pods", &[], "").await.code, 403);
}
