//! Fencing with a real agent of the package fence-agents.

use std::{fs, path::Path};

use serde_json::json;
use trireme_tests::{
    cluster::{Cluster, Pods},
    pods,
};

const FENCING: &str = "{.status.conditions[1].reason}";

#[tokio::test]
#[ignore = "needs the package fence-agents"]
async fn a_fence_agent_powers_off_a_silent_node_within_the_limits() {
    assert!(Path::new("/usr/sbin/fence_dummy").exists(), "run `cargo xtask fence-agents`");
    let cluster = Cluster::start(Pods::Hollow, 5);
    let kubectl = cluster.kubectl();
    // The agent keeps the state of a plug in a file.
    let plug = |node: &str| cluster.dir().join(format!("plug-{node}"));
    let names = ["node-1", "node-2", "node-3", "node-4", "node-5"];
    names.iter().for_each(|node| fs::write(plug(node), "on").unwrap());
    let nodes: serde_json::Map<_, _> =
        names.iter().map(|node| ((*node).to_owned(), json!({ "status_file": plug(node) }))).collect();
    let spec =
        json!({ "fenceAgent": { "name": "fence_dummy", "nodes": nodes }, "fencing": { "afterSeconds": 1, "maxPercent": 20 } });
    kubectl.until_shows("crd/providers.trireme.io", "{.status.acceptedNames.kind}", "Provider").await;
    kubectl.apply(
        &json!({ "apiVersion": "trireme.io/v1alpha1", "kind": "Provider", "metadata": { "name": "rack" }, "spec": spec })
            .to_string(),
    );
    kubectl.until_shows("provider/rack", FENCING, "On").await;

    let mut set = pods::web(5, "1");
    set["kind"] = json!("StatefulSet");
    set["spec"].as_object_mut().unwrap().remove("strategy");
    set["spec"]["podManagementPolicy"] = json!("Parallel");
    kubectl.apply(&set.to_string());
    let client = cluster.client("trireme").await;
    let running = pods::wait_until_ready(&client, 5, &[], crate::providers::TIMEOUT).await;
    let first = pods::node_of(&running[0]);
    let second = running.iter().map(pods::node_of).find(|node| *node != first).unwrap();

    cluster.trireme(&["kill", &first]);
    kubectl.until("get pod/web-0 --output=jsonpath={.spec.nodeName}", |node| !node.is_empty() && node != first).await;
    assert_eq!(fs::read_to_string(plug(&first)).unwrap(), "off");

    cluster.trireme(&["kill", &second]);
    kubectl.until_shows("provider/rack", FENCING, "FencingRefused").await;
    assert_eq!(fs::read_to_string(plug(&second)).unwrap(), "on");
    assert!(!kubectl.line(&format!("get node/{second} --output=jsonpath={{.spec.taints}}")).contains("out-of-service"));

    cluster.trireme(&["start", &first]);
    kubectl.until_shows(&format!("node/{first}"), "{.spec.taints}", "").await;
    kubectl
        .until(&format!("get node/{second} --output=jsonpath={{.spec.taints}}"), |taints| taints.contains("out-of-service"))
        .await;
    assert_eq!(fs::read_to_string(plug(&second)).unwrap(), "off");
}
