//! Machines on demand, and plug-ins that misbehave. The test of the drivers has the fencing of a database.

mod check;
mod files;
mod long;

use std::{collections::BTreeSet, time::Duration};

use serde_json::json;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image, isolated_network, pods,
};

const LOCAL: &str = include_str!("../../../../examples/providers/local.yaml");
const GROUP: &str = "machinegroup/extra";
const TIMEOUT: Duration = Duration::from_secs(120);

/// The names of the nodes that the cluster's supervisor runs for the group.
fn machines(cluster: &Cluster) -> BTreeSet<String> {
    cluster.layout().process_names().into_iter().filter(|name| name.starts_with("extra-")).collect()
}

#[tokio::test]
async fn pending_pods_add_local_nodes_in_all_zones_and_idle_ones_go_again() {
    isolated_network::enter();
    let cluster = Cluster::start(Pods::Real, 3);
    let (kubectl, client) = (cluster.kubectl(), cluster.client("trireme").await);
    image::load(&cluster);
    kubectl.line("cordon node-1 node-2 node-3");
    kubectl.until_shows("crd/machinegroups.trireme.io", "{.status.acceptedNames.kind}", "MachineGroup").await;
    kubectl.apply(LOCAL);
    kubectl.until_shows(GROUP, "{.status.conditions[0].reason}{.status.size}", "Works0").await;

    // Seven fit on a machine. No machine has room for the last pod.
    let mut web = pods::web(40, "1");
    let container = &mut web["spec"]["template"]["spec"]["containers"][0];
    container["resources"] = json!({ "requests": { "cpu": "140m" } });
    container["readinessProbe"].take();
    kubectl.apply(&web.to_string());
    let huge = json!({ "name": "main", "image": image::BUSYBOX, "resources": { "requests": { "cpu": "2" } } });
    kubectl.apply(
        &json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": "huge" }, "spec": { "containers": [huge] } })
            .to_string(),
    );
    let running = pods::wait_until_ready(&client, 40, &[], TIMEOUT).await;
    assert_eq!(pods::count_by_zone(&client, &running).await.into_keys().collect::<Vec<_>>(), ["zone-a", "zone-b", "zone-c"]);
    kubectl.until_shows(GROUP, "{.status.running}/{.status.size}", "6/6").await;
    assert_eq!(running.iter().map(pods::node_of).collect::<BTreeSet<_>>(), machines(&cluster));
    let zones = kubectl.line(&format!("get {GROUP} --output=jsonpath={{.status.machines[*].zone}}"));
    assert!(["zone-a", "zone-b", "zone-c"].iter().all(|zone| zones.matches(zone).count() == 2), "{zones}");

    // A budget keeps the machine of the last pod, although that would fit elsewhere.
    kubectl.line("create poddisruptionbudget web --selector app=web --min-available 1");
    kubectl.line("delete pod huge");
    kubectl.line("scale deployment web --replicas 1");
    let last = pods::wait_until_ready(&client, 1, &[], TIMEOUT).await;
    kubectl.line("uncordon node-1 node-2 node-3");
    kubectl.line(&format!(r#"patch {GROUP} --type merge --patch {{"spec":{{"idleSeconds":1}}}}"#));
    kubectl.until_shows(GROUP, "{.status.machines[*].phase}", "Running").await;
    assert_eq!(machines(&cluster), BTreeSet::from([pods::node_of(&last[0])]));
    assert_eq!(pods::containers_by_pod(&pods::list(&client).await.unwrap()), pods::containers_by_pod(&last));

    kubectl.line("delete poddisruptionbudget web");
    kubectl.until_shows("nodes", "{.items[*].metadata.name}", "node-1 node-2 node-3").await;
    pods::wait_until_ready(&client, 1, &["node-1", "node-2", "node-3"], TIMEOUT).await;
    assert_eq!(machines(&cluster), BTreeSet::new());
    kubectl.line(&format!("delete {GROUP} --timeout 60s"));
}
