//! The initial objects of a cluster.

use std::net::SocketAddr;

use serde_json::{Value, json};
use trireme_apiserver::RequestContext;

use crate::support::TestServer;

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
