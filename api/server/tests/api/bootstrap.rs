//! The initial objects of a cluster.

use std::net::SocketAddr;

use serde_json::{Value, json};
use tokio::runtime::Handle;
use trireme_apiserver::RequestContext;

use crate::support::{TestServer, empty_store};

/// `address:port` of all endpoints in the Endpoints and in the slices, and the names of the slices.
async fn masters(server: &TestServer) -> (Vec<String>, Vec<String>, Vec<String>) {
    let list = |value: &Value| value.as_array().cloned().unwrap_or_default();
    let endpoints = server.get("/api/v1/namespaces/default/endpoints/kubernetes").await.json();
    let mut in_endpoints = Vec::new();
    for subset in list(&endpoints["subsets"]) {
        let port = &subset["ports"][0]["port"];
        in_endpoints.extend(
            list(&subset["addresses"]).iter().map(|address| format!("{}:{port}", address["ip"].as_str().expect("a text"))),
        );
    }
    let path =
        "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices?labelSelector=kubernetes.io/service-name%3Dkubernetes";
    let slices = list(&server.get(path).await.json()["items"]);
    let mut in_slices = Vec::new();
    for slice in &slices {
        let port = &slice["ports"][0]["port"];
        let endpoints = list(&slice["endpoints"]);
        in_slices
            .extend(endpoints.iter().map(|endpoint| format!("{}:{port}", endpoint["addresses"][0].as_str().expect("a text"))));
    }
    let names = slices.iter().map(|slice| slice["metadata"]["name"].as_str().expect("a text").to_owned()).collect();
    (in_endpoints, in_slices, names)
}

/// Masters are added and removed. Those on the same machine have different ports.
#[tokio::test]
async fn endpoints_and_slices_contain_the_running_masters() {
    let server = TestServer::start().await;
    let cases: [(&[&str], &[&str]); 4] = [
        (&["192.0.2.1:6443", "192.0.2.2:6443", "192.0.2.3:6443"], &["kubernetes"]),
        (&["192.0.2.1:6443", "192.0.2.3:6443"], &["kubernetes"]),
        (&["192.0.2.9:6001", "192.0.2.9:6002", "192.0.2.9:6003"], &["kubernetes", "kubernetes-1", "kubernetes-2"]),
        (&["192.0.2.9:6003"], &["kubernetes"]),
    ];
    for (addresses, slices) in cases {
        let given: Vec<SocketAddr> = addresses.iter().map(|address| address.parse().expect("an address")).collect();
        server.api.bootstrap(&RequestContext::master("bootstrap"), &given).await.expect("the first objects");
        let (in_endpoints, in_slices, names) = masters(&server).await;
        assert_eq!(in_endpoints, addresses);
        assert_eq!(in_slices, addresses);
        assert_eq!(names, slices);
    }
}

#[tokio::test]
async fn the_api_service_of_a_version_that_is_switched_off_is_removed() {
    let (server, path) = (TestServer::start().await, "/apis/apiregistration.k8s.io/v1/apiservices");
    for (version, labels) in [("v2", json!({})), ("v3", json!({ "kube-aggregator.kubernetes.io/automanaged": "onstart" }))] {
        let spec = json!({ "group": "apps", "version": version, "groupPriorityMinimum": 1, "versionPriority": 1 });
        let service = json!({ "metadata": { "name": format!("{version}.apps"), "labels": labels }, "spec": spec });
        assert_eq!(server.post(path, &service).await.code, 201);
    }
    let mut events = server.watch(&format!("{path}?watch=true&fieldSelector=metadata.name=v3.apps")).await;
    assert_eq!(events.summary().await.0, "ADDED");
    let server = server.leading();
    assert_eq!(events.summary().await.0, "DELETED");
    for kept in ["v1.apps", "v2.apps"] {
        assert_eq!(server.get(&format!("{path}/{kept}")).await.code, 200);
    }
}

#[tokio::test]
async fn a_new_cluster_is_ready_only_when_it_has_its_namespaces_roles_and_priority_classes() {
    let server = TestServer::without_first_objects(empty_store(), &Handle::current(), |_| ());
    server.until("/api/v1/namespaces", |list| list["kind"] == "NamespaceList").await;
    assert_eq!([server.get("/readyz").await.code, server.get("/livez").await.code], [500, 200]);
    assert_eq!(server.get("/readyz?exclude=poststarthook/bootstrap-controller").await.code, 200);

    server.api.bootstrap_essentials(&RequestContext::master("bootstrap")).await.unwrap();
    let version_of = async |path: &str| -> u64 {
        server.get(path).await.json()["metadata"]["resourceVersion"].as_str().expect(path).parse().unwrap()
    };
    // A read waits for the watch cache.
    let ready_since = version_of("/api/v1/namespaces/default").await;
    assert_eq!(server.get("/readyz").await.code, 200);
    for path in [
        "/api/v1/namespaces/kube-node-lease",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles/view",
        "/apis/scheduling.k8s.io/v1/priorityclasses/system-node-critical",
    ] {
        assert!(version_of(path).await < ready_since, "{path}");
    }
}
