//! A machine of a group dies.

use trireme_tests::cluster::{Cluster, Pods};

use crate::providers::{GROUP, LOCAL};

const PHASES: &str = "{.status.machines[*].phase}";

#[tokio::test]
#[ignore = "takes a minute"]
async fn a_group_at_its_maximum_replaces_a_dead_machine_and_shrinks_when_it_returns() {
    let cluster = Cluster::start(Pods::Hollow, 3);
    let kubectl = cluster.kubectl();
    kubectl.until_shows("crd/machinegroups.trireme.io", "{.status.acceptedNames.kind}", "MachineGroup").await;
    kubectl.apply(&LOCAL.replace("max: 9", "min: 1\n  max: 1"));
    kubectl.until_shows(GROUP, PHASES, "Running").await;
    let first = kubectl.line(&format!("get {GROUP} --output=jsonpath={{.status.machines[0].name}}"));

    cluster.trireme(&["kill", &first]);
    kubectl.until(&format!("get node/{first}"), |printed| printed.contains("NotReady")).await;
    kubectl.until_shows(GROUP, PHASES, "Unreachable Running").await;

    cluster.trireme(&["start", &first]);
    kubectl.until_shows(GROUP, PHASES, "Running").await;
}
