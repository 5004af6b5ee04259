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
