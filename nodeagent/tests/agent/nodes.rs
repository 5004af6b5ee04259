//! Tests the Node object: its address range, its readiness and its Lease.

use std::{sync::Arc, time::Duration};

use http::Method;
use serde_json::{Value, json};
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::{
    Runtime,
    hollow::{HollowConfig, HollowRuntime},
};
use trireme_controlloop::{
    client::Heartbeat,
    testing::{FakeApi, Stall},
};
use trireme_nodeagent::NodeAgentConfig;
use trireme_primitives::clock::SystemClock;

use crate::support::api_server;

const NODE: &str = "/api/v1/nodes/n1";
const LEASE: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/n1";

struct Agent {
    api: FakeApi,
    runtime: HollowRuntime,
    shutdown: CancellationToken,
    run: tokio::task::JoinHandle<()>,
}

impl Agent {
    fn start(api: &FakeApi) -> Agent {
        Agent::with_client(api, api.client())
    }

    fn with_client(api: &FakeApi, client: kube::Client) -> Agent {
        let runtime = HollowRuntime::new(HollowConfig::default(), Arc::new(SystemClock));
        let mut config = NodeAgentConfig::new("n1", "192.0.2.1".parse().unwrap());
        // So long that only events can wake a pod's worker.
        config.resync_interval = Duration::from_secs(3600);
        config.status_check_interval = Duration::from_millis(200);
        config.lease_renew_interval = Duration::from_millis(200);
        let shutdown = CancellationToken::new();
        let run = trireme_nodeagent::run(client, config, Arc::new(runtime.clone()), Arc::new(SystemClock), shutdown.clone());
        Agent { api: api.clone(), runtime, shutdown, run: tokio::spawn(async move { run.await.unwrap() }) }
    }

    async fn stop(self) {
        self.shutdown.cancel();
        self.run.await.unwrap();
    }
}

fn pod(name: &str, host_network: bool) -> (String, Value) {
    let pod = json!({
        "metadata": { "name": name, "namespace": "default" },
        "spec": { "nodeName": "n1", "hostNetwork": host_network, "containers": [{ "name": "c", "image": "i:1" }] },
    });
    (format!("/api/v1/namespaces/default/pods/{name}"), pod)
}

fn running(pod: &Value) -> bool {
    pod["status"]["phase"] == "Running"
}

fn ready(node: &Value) -> (&str, &str) {
    let conditions = node["status"]["conditions"].as_array();
    let found = conditions.and_then(|conditions| conditions.iter().find(|condition| condition["type"] == "Ready"));
    found.map_or(("", ""), |found| (found["status"].as_str().unwrap(), found["message"].as_str().unwrap()))
}

#[tokio::test]
async fn pods_wait_for_the_nodes_address_range() {
    let api = api_server();
    api.add_when_created("nodes", json!({}));
    let agent = Agent::start(&api);
    let waiting = "container runtime is not ready: container runtime network not ready: the node has no pod CIDR yet";
    api.until_at(NODE, "not ready", |node| ready(node) == ("False", waiting)).await;
    for (path, pod) in [pod("own", false), pod("shared", true)] {
        api.put_at(&path, pod);
    }
    api.until_at("/api/v1/namespaces/default/pods/shared", "running", running).await;
    let is_wanted = |event: &Value| event["reason"] == "NetworkNotReady" && event["type"] == "Warning";
    for _ in 0..500 {
        if api.list("events").iter().any(is_wanted) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    assert!(api.list("events").iter().any(is_wanted), "{:#?}", api.list("events"));
    assert_eq!(agent.runtime.list_sandboxes().await.unwrap().len(), 1, "the runtime has no sandbox for the waiting pod");

    let mut node = api.get_at(NODE).unwrap();
    node["spec"]["podCIDRs"] = json!(["10.244.9.0/24"]);
    api.put_at(NODE, node);
    let pod = api.until_at("/api/v1/namespaces/default/pods/own", "running", running).await;
    assert!(pod["status"]["podIP"].as_str().unwrap().starts_with("10.244.9."));
    api.until_at(NODE, "ready", |node| ready(node).0 == "True").await;
    agent.stop().await;
}

#[tokio::test]
async fn a_restarted_agent_keeps_its_node_ready() {
    let api = api_server();
    let agent = Agent::start(&api);
    api.until_at(NODE, "ready", |node| ready(node).0 == "True").await;
    agent.stop().await;
    let before = api.history(NODE).len();
    let agent = Agent::start(&api);
    api.until_at(LEASE, "there", |_| true).await;
    tokio::time::sleep(Duration::from_millis(700)).await;
    let after: Vec<Value> = api.history(NODE).split_off(before);
    assert!(after.iter().all(|node| ready(node).0 == "True"), "{:?}", after.iter().map(ready).collect::<Vec<_>>());
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn the_node_is_read_only_when_it_has_changed() {
    let api = api_server();
    let agent = Agent::start(&api);
    api.until_at(NODE, "ready", |node| ready(node).0 == "True").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let reads = || api.reads().iter().filter(|path| path.contains(NODE)).count();
    let before = reads();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(reads(), before);

    api.edit("nodes", "n1", |node| {
        node["status"]["conditions"] = json!([{ "type": "Ready", "status": "Unknown", "message": "" }])
    });
    api.until_at(NODE, "ready again", |node| ready(node).0 == "True").await;
    assert!(reads() > before);
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_is_ready_after_an_outage_without_its_watch() {
    let api = api_server();
    let agent = Agent::start(&api);
    api.until_at(NODE, "ready", |node| ready(node).0 == "True").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    api.stall("nodes", Stall::Hold);
    api.edit("nodes", "n1", |node| {
        node["status"]["conditions"] = json!([{ "type": "Ready", "status": "Unknown", "message": "" }])
    });
    api.fail(Method::PATCH, LEASE, 500, 2);
    api.until_at(NODE, "ready again", |node| ready(node).0 == "True").await;
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_node_gets_its_lease_and_becomes_ready_again_while_every_request_is_slow() {
    for delay in [6, 25].map(Duration::from_secs) {
        let api = api_server();
        let client = api.client();
        let slow = tower::service_fn(move |request| {
            let client = client.clone();
            async move {
                tokio::time::sleep(delay).await;
                client.send(request).await
            }
        });
        let agent = Agent::with_client(&api, kube::Client::new(slow, "default"));
        tokio::time::sleep(delay * 6).await;
        api.edit("nodes", "n1", |node| {
            node["status"]["conditions"] = json!([{ "type": "Ready", "status": "Unknown", "message": "" }])
        });
        tokio::time::sleep(delay * 3).await;
        assert_eq!((api.get_at(LEASE).is_some(), ready(&api.get_at(NODE).unwrap()).0), (true, "True"), "{delay:?}");
        agent.stop().await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_writes_of_the_lease_are_marked_as_heartbeats() {
    let api = api_server();
    let client = api.client();
    let marking = tower::service_fn(move |request: http::Request<_>| {
        assert_eq!(request.extensions().get::<Heartbeat>().is_some(), request.uri().path().contains("/leases"), "{request:?}");
        let client = client.clone();
        async move { client.send(request).await }
    });
    let agent = Agent::with_client(&api, kube::Client::new(marking, "default"));
    api.until("the Lease is renewed", |api| api.history(LEASE).len() > 1).await;
    agent.stop().await;
}

#[tokio::test(start_paused = true)]
async fn a_pod_that_starts_at_once_gets_one_status() {
    let api = api_server();
    let agent = Agent::start(&api);
    api.until_at(NODE, "ready", |node| ready(node).0 == "True").await;
    let (path, pod) = pod("web", false);
    api.put_at(&path, pod);
    tokio::time::sleep(Duration::from_millis(50)).await;
    assert!(running(&api.get_at(&path).unwrap()), "this status does not wait");
    assert_eq!(api.requests().iter().filter(|request| request.ends_with("/pods/web/status")).count(), 1);
    agent.stop().await;
}

#[tokio::test]
async fn a_node_that_was_deleted_is_registered_as_a_new_one() {
    let api = api_server();
    let agent = Agent::start(&api);
    let first = api.until_at(NODE, "ready", |node| ready(node).0 == "True").await;
    api.until_at(LEASE, "there", |_| true).await;
    // The new Node gets no range yet, and the range of the old one must not be used.
    api.add_when_created("nodes", json!({}));
    api.delete_now(NODE);
    let node = api.until_at(NODE, "not ready", |node| ready(node).0 == "False").await;
    assert_ne!(node["metadata"]["uid"], first["metadata"]["uid"]);
    let owner = |lease: &Value| lease["metadata"]["ownerReferences"][0]["uid"] == node["metadata"]["uid"];
    agent.api.until_at(LEASE, "the second node's", owner).await;
    agent.stop().await;
}

#[tokio::test]
async fn simulated_init_containers_exit() {
    let api = api_server();
    let agent = Agent::start(&api);
    let (path, mut pod) = pod("web", false);
    pod["spec"]["initContainers"] = json!([
        { "name": "first", "image": "i:1" }, { "name": "sidecar", "image": "i:1", "restartPolicy": "Always" },
        { "name": "second", "image": "i:1" }]);
    api.put_at(&path, pod);
    let pod = api.until_at(&path, "running", running).await;
    let ended: Vec<&Value> = pod["status"]["initContainerStatuses"]
        .as_array()
        .unwrap()
        .iter()
        .map(|status| &status["state"]["terminated"]["exitCode"])
        .collect();
    assert_eq!(ended, [&json!(0), &Value::Null, &json!(0)]);
    agent.stop().await;
}
