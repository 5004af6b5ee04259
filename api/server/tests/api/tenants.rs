//! What keeps one tenant from the traffic and the resources of the others.

use std::collections::BTreeMap;

use futures::future::join_all;
use serde_json::{Value, json};
use trireme_apiserver::LimitedResources;

use crate::support::{TestServer, empty_store};

const SERVICES: &str = "/api/v1/namespaces/default/services";
const LIMITS: &str = "
apiVersion: apiserver.config.k8s.io/v1
kind: AdmissionConfiguration
plugins:
- name: ResourceQuota
  configuration:
    apiVersion: apiserver.config.k8s.io/v1
    kind: ResourceQuotaConfiguration
    limitedResources:
    - resource: pods
      matchScopes:
      - { scopeName: PriorityClass, operator: In, values: [system-node-critical, system-cluster-critical] }
    - resource: services
      matchContains: [nodeports]
";

fn service(external_ips: &[&str]) -> Value {
    json!({ "metadata": { "name": "web" }, "spec": { "ports": [{ "port": 80 }], "externalIPs": external_ips } })
}

#[tokio::test]
async fn an_external_ip_is_no_address_of_a_pod_or_a_master() {
    let server = TestServer::start().await;
    for (address, reason) in [("10.244.3.7", "is in the range of pods"), ("192.0.2.101", "is the address of a master")] {
        let refused = server.post(SERVICES, &service(&["192.0.2.11", address])).await;
        assert!(refused.code == 403 && refused.message().contains(reason), "{}", refused.message());
    }
    assert_eq!(server.post(SERVICES, &service(&["192.0.2.11"])).await.code, 201);
}

#[tokio::test]
async fn the_feature_gate_forbids_new_external_ips() {
    let store = empty_store();
    assert_eq!(TestServer::over(store.clone()).await.post(SERVICES, &service(&["192.0.2.1", "192.0.2.2"])).await.code, 201);
    let server =
        TestServer::configured(store, |config| config.feature_gates = "AllowServiceExternalIPs=false".parse().unwrap()).await;
    let path = format!("{SERVICES}/web");
    let refused = server.patch(&path, "merge", &service(&["192.0.2.1", "192.0.2.3"])).await;
    assert_eq!(refused.message(), "services \"web\" is forbidden: Use of external IPs is denied by admission control");
    assert_eq!(server.patch(&path, "merge", &service(&["192.0.2.1"])).await.code, 200);
}

#[tokio::test]
async fn limited_resources_need_a_quota_that_covers_them() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, LIMITS).unwrap();
    let server = TestServer::configured(empty_store(), |config| {
        config.security.admission.limited_resources = LimitedResources::load(&config.security.files, file.path()).unwrap();
    });
    let server = server.await.leading();
    let create = async |namespace: &str, class: Option<&str>| {
        let spec = json!({ "priorityClassName": class, "containers": [{ "name": "c", "image": "i" }] });
        server
            .post(&format!("/api/v1/namespaces/{namespace}/pods"), &json!({ "metadata": { "generateName": "p" }, "spec": spec }))
            .await
    };
    let scope = json!({ "scopeName": "PriorityClass", "operator": "In", "values": ["system-node-critical"] });
    let spec = json!({ "hard": { "pods": "9" }, "scopeSelector": { "matchExpressions": [scope] } });
    let quotas = "/api/v1/namespaces/kube-system/resourcequotas";
    server.post(quotas, &json!({ "metadata": { "name": "critical" }, "spec": spec })).await;
    server.until(&format!("{quotas}/critical"), |quota| quota["status"]["used"]["pods"] == "0").await;

    assert_eq!(create("default", None).await.code, 201);
    assert_eq!(create("kube-system", Some("system-node-critical")).await.code, 201);
    for (namespace, class) in [("default", "system-node-critical"), ("kube-system", "system-cluster-critical")] {
        let refused = create(namespace, Some(class)).await;
        let scopes = "match these scopes: [{PriorityClass In [system-node-critical system-cluster-critical]}]";
        assert!(refused.code == 403 && refused.message().ends_with(scopes), "{}", refused.message());
    }
    let node_port = json!({ "metadata": { "name": "web" }, "spec": { "type": "NodePort", "ports": [{ "port": 80 }] } });
    assert!(server.post(SERVICES, &node_port).await.message().ends_with("insufficient quota to consume: services.nodeports"));
}

#[test]
fn a_rule_that_would_limit_nothing_is_refused() {
    let mistakes = BTreeMap::from([
        ("PriorityClass,", ("Priority,", "line 7: limitedResources[0]: there is no scope \"Priority\"")),
        ("resource: pods", ("resource: pod", "line 7: limitedResources[0]: the scope PriorityClass needs `resource: pods`")),
        ("matchContains", ("contains", "line 14: limitedResources[1]: unknown field `contains`")),
    ]);
    let file = tempfile::NamedTempFile::new().unwrap();
    for (right, (wrong, expected)) in mistakes {
        std::fs::write(&file, LIMITS.replace(right, wrong)).unwrap();
        let error = LimitedResources::load(&Default::default(), file.path()).err().unwrap().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[tokio::test]
async fn a_caller_has_a_limit_of_open_watches() {
    const WATCH: &str = "/api/v1/namespaces/default/configmaps?watch=true&resourceVersion=0";
    let server = TestServer::start().await;
    let mut open = Vec::new();
    for _ in 0..100 {
        open.extend(join_all((0..1000).map(|_| server.watch(WATCH))).await);
    }
    let refused = server.get(&format!("{WATCH}&timeoutSeconds=1")).await;
    assert_eq!((refused.code, refused.message().as_str()), (429, "Too many watches are open, please try again later."));
    open.pop();
    server.watch(WATCH).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cluster_has_a_limit_of_crds() {
    let server = TestServer::start().await;
    let create = async |number: usize| {
        let schema = json!({ "openAPIV3Schema": { "type": "object" } });
        let version = json!({ "name": "v1", "served": true, "storage": true, "schema": schema });
        let names = json!({ "plural": format!("k{number}"), "kind": format!("K{number}") });
        let spec = json!({ "group": "example.com", "scope": "Cluster", "names": names, "versions": [version] });
        let crd = json!({ "metadata": { "name": format!("k{number}.example.com") }, "spec": spec });
        server.post("/apis/apiextensions.k8s.io/v1/customresourcedefinitions", &crd).await
    };
    for number in 0..10_000 {
        assert_eq!(create(number).await.code, 201);
    }
    // The count comes from the cache, which a read brings up to date.
    server.get("/apis/apiextensions.k8s.io/v1/customresourcedefinitions/k9999.example.com").await;
    let refused = create(10_000).await;
    assert!(refused.code == 403 && refused.message().contains("may have 10000"), "{}", refused.message());
}

#[tokio::test]
async fn an_object_of_the_greatest_depth_can_be_written_back() {
    let server = TestServer::start().await.leading();
    server.define_widgets(json!({ "type": "object", "x-kubernetes-preserve-unknown-fields": true }), &["v1"]).await;
    let spec = (0..98).fold(json!({ "text": "]}\\\"" }), |inner, _| json!({ "a": inner }));
    let widgets = "/apis/example.com/v1/namespaces/default/widgets";
    let created = server
        .post(widgets, &json!({ "apiVersion": "example.com/v1", "kind": "Widget", "metadata": { "name": "deep" }, "spec": spec }))
        .await;
    assert_eq!(created.code, 201, "{}", created.message());
    let written = server.put(&format!("{widgets}/deep"), &created.json()).await;
    assert_eq!(written.code, 200, "{}", written.message());
}
