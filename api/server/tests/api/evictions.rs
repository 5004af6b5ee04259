//! Concurrent evictions on several servers. `parity/cases/evictions.yaml` has the rules for single ones.

use std::time::Duration;

use futures::future::join_all;
use serde_json::json;
use trireme_schema::json::Json;

use crate::support::{TestServer, store::MemberStore};

const BUDGETS: &str = "/apis/policy/v1/namespaces/default/poddisruptionbudgets";
const PODS: &str = "/api/v1/namespaces/default/pods";

#[tokio::test]
async fn concurrent_evictions_use_exactly_the_budget() {
    let first = TestServer::start().await;
    let second =
        TestServer::with_wrapper(first.store.clone(), MemberStore::new(first.store.clone(), Duration::from_millis(1))).await;
    let names: Vec<String> = (0..12).map(|number| format!("p{number}")).collect();
    for name in &names {
        let spec = json!({ "nodeName": "n", "containers": [{ "name": "c", "image": "i" }] });
        first.post(PODS, &json!({ "metadata": { "name": name }, "spec": spec })).await;
        let ready = json!({ "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] } });
        first.patch(&format!("{PODS}/{name}/status"), "merge", &ready).await;
    }
    first.post(BUDGETS, &json!({ "metadata": { "name": "b" }, "spec": { "selector": {}, "minAvailable": 7 } })).await;
    let status = json!({ "status": { "observedGeneration": 1, "disruptionsAllowed": 5 } });
    first.patch(&format!("{BUDGETS}/b/status"), "merge", &status).await;

    // Each pod is evicted on both servers, and must be charged once.
    let requests = names.iter().flat_map(|name| [(name, &first), (name, &second)]).map(|(name, server)| async move {
        server.post(&format!("{PODS}/{name}/eviction"), &json!({ "metadata": { "name": name } })).await.code
    });
    assert!(join_all(requests).await.iter().all(|code| [201, 429].contains(code)));

    let (pods, budget) = (first.get(PODS).await.json(), first.get(&format!("{BUDGETS}/b")).await.json());
    let evicted: Vec<_> = pods["items"].items().iter().filter(|pod| pod.has("metadata.deletionTimestamp")).collect();
    assert_eq!((evicted.len(), budget.at("status.disruptionsAllowed").int()), (5, 0));
    assert!(evicted.iter().all(|pod| budget.at("status.disruptedPods").has(pod.at("metadata.name").text())));
}

#[tokio::test]
async fn concurrent_drains_disrupt_one_zone() {
    let first = TestServer::start().await;
    let second =
        TestServer::with_wrapper(first.store.clone(), MemberStore::new(first.store.clone(), Duration::from_millis(1))).await;
    first.post("/api/v1/namespaces", &json!({ "metadata": { "name": "kube-system" } })).await;
    let lease = json!({ "metadata": { "name": "trireme-disrupted-zone" } });
    assert_eq!(first.post("/apis/coordination.k8s.io/v1/namespaces/kube-system/leases", &lease).await.code, 201);
    let zones = [("a", &first), ("b", &second), ("c", &first), ("d", &second)];
    for (zone, _) in zones {
        let metadata = json!({ "name": zone, "labels": { "topology.kubernetes.io/zone": zone } });
        first.post("/api/v1/nodes", &json!({ "metadata": metadata, "spec": { "unschedulable": true } })).await;
        let spec = json!({ "nodeName": zone, "containers": [{ "name": "c", "image": "i" }] });
        first.post(PODS, &json!({ "metadata": { "name": zone }, "spec": spec })).await;
        let ready = json!({ "status": { "phase": "Running", "conditions": [{ "type": "Ready", "status": "True" }] } });
        first.patch(&format!("{PODS}/{zone}/status"), "merge", &ready).await;
    }
    let requests = zones.map(|(name, server)| async move {
        server.post(&format!("{PODS}/{name}/eviction"), &json!({ "metadata": { "name": name } })).await.code
    });
    let mut codes = join_all(requests).await;
    codes.sort_unstable();
    assert_eq!(codes, [201, 429, 429, 429]);
}
