//! A cluster with a KubeSchedulerConfiguration and PodGroups.

use std::collections::BTreeSet;

use serde_json::json;
use trireme_tests::cluster::{Cluster, Pods};

const CONFIG: &str =
    "{apiVersion: kubescheduler.config.k8s.io/v1, kind: KubeSchedulerConfiguration, profiles: [{}, {schedulerName: batch}]}";
const GROUP: &str = "{apiVersion: scheduling.k8s.io/v1alpha2, kind: PodGroup, metadata: {name: gang}, spec: {\
                     schedulingPolicy: {gang: {minCount: 3}}, schedulingConstraints: {topology: [{key: topology.kubernetes.io/zone}]}}}";

#[test]
fn a_second_profile_binds_a_gang_in_one_zone() {
    let config = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&config, CONFIG).unwrap();
    let flags = [
        &format!("--scheduler-config={}", config.path().display()),
        "--runtime-config=scheduling.k8s.io/v1alpha2=true",
        "--feature-gates=GenericWorkload=true,TopologyAwareWorkloadScheduling=true",
    ];
    let cluster = Cluster::start_with(Pods::Hollow, 3, &flags);
    let kubectl = cluster.kubectl();
    let spec = json!({ "schedulerName": "batch", "schedulingGroup": { "podGroupName": "gang" }, "containers": [{ "name": "c", "image": "i" }] });
    let template = json!({ "metadata": { "labels": { "app": "gang" } }, "spec": spec });
    let spec = json!({ "replicas": 3, "selector": { "matchLabels": { "app": "gang" } }, "template": template });
    let deployment = json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "gang" }, "spec": spec });
    kubectl.ok_with_input(&["apply", "-f", "-"], &format!("{deployment}"));
    kubectl.ok_with_input(&["apply", "-f", "-"], &format!("---\n{GROUP}"));

    kubectl.ok(&["wait", "podgroup/gang", "--for=condition=PodGroupScheduled", "--timeout=60s"]);
    kubectl.ok(&["rollout", "status", "deployment/gang", "--timeout=60s"]);
    let nodes = kubectl.ok(&["get", "pods", "-o", "jsonpath={.items[*].spec.nodeName}"]);
    assert_eq!(nodes.split(' ').collect::<BTreeSet<_>>().len(), 1, "{nodes}");
}
