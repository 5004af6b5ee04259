//! Pods get widgets from the device plug-in and from the DRA driver, and keep them through a restart of the agent.

use std::fs;

use serde_json::json;
use trireme_tests::{cluster::Cluster, image::BUSYBOX};

use super::{
    pod,
    process::{Driver, example, kubelet_dir, restart_agent},
};
use crate::workloads::namespace::{Namespace, eventually, require};

const NODE: &str = "node-3";
const HEALTH: &str = "/status/containerStatuses/0/allocatedResourcesStatus/0/resources/0/health";

pub async fn pods_get_devices_in_both_ways(cluster: &Cluster) {
    // This test has its own mounts.
    fs::create_dir_all("/var/run/cdi").unwrap();
    trireme_tests::isolated_network::configure("mount -t tmpfs cdi /var/run/cdi");
    let plugin = Driver::on_node(cluster, NODE, "devices/device_plugin.py", "--unhealthy FOLDER/unhealthy");
    let driver = Driver::on_node(cluster, NODE, "devices/dra_driver.py", &format!("--node {NODE} --unhealthy FOLDER/unhealthy"));
    let files = ["class.yaml", "claim-pod.yaml", "plugin-pod.yaml"]
        .map(|file| fs::read_to_string(example("devices").join(file)).unwrap());
    let namespace =
        Namespace::with(cluster, "devices", &files.join("---\n").replace("image: busybox", &format!("image: {BUSYBOX}"))).await;
    for name in ["pods/green", "pods/two-widgets"] {
        namespace.wait_for(name, HEALTH, "Healthy").await;
        namespace.wait_for(name, "/status/phase", "Running").await;
    }
    let show = "echo $WIDGETS $WIDGET_1 /dev/widget-*; head -c 3 /dev/widget-1 | wc -c";
    assert_eq!(namespace.exec("green", show).await.as_deref(), Ok("node-3 /dev/widget-1\n3\n"));
    assert_eq!(namespace.exec("two-widgets", show).await.as_deref(), Ok("widget-0,widget-1 /dev/widget-0 /dev/widget-1\n3\n"));

    restart_agent(cluster, NODE, || ()).await;
    a_restarted_agent_gives_out_only_free_devices(&namespace).await;
    the_pod_resources_api_lists_the_devices(cluster).await;
    a_shared_claim_is_prepared_once(&namespace, &driver).await;

    for process in [&plugin, &driver] {
        fs::write(process.dir.join("unhealthy"), "widget-0 widget-1").unwrap();
    }
    for name in ["pods/green", "pods/two-widgets"] {
        namespace.wait_for(name, HEALTH, "Unhealthy").await;
    }
    let node = format!("/api/v1/nodes/{NODE}");
    namespace.wait_for(&node, "/status/allocatable/example.trireme.io~1widget", "2").await;
    namespace.wait_for(&node, "/status/capacity/example.trireme.io~1widget", "4").await;

    namespace.kubectl("delete pods --all").await;
    assert_eq!(fs::read_dir("/var/run/cdi").unwrap().count(), 0, "a claim is still prepared");
    let is_freed =
        async || require(namespace.read("resource.k8s.io/v1 resourceclaims").await?, |all| !all.contains("\"allocation\""));
    eventually("no claim is allocated", is_freed).await;
}

async fn a_restarted_agent_gives_out_only_free_devices(namespace: &Namespace<'_>) {
    let wants = |count: u32| json!({ "resources": { "limits": { "example.trireme.io/widget": count } } });
    namespace.apply(&pod("later", NODE, wants(2), json!({}))).await;
    namespace.wait_for("pods/later", "/status/phase", "Running").await;
    assert_eq!(namespace.exec("later", "echo $WIDGETS").await.as_deref(), Ok("widget-2,widget-3\n"));
    namespace.apply(&pod("too-many", NODE, wants(1), json!({}))).await;
    let reason = namespace.text("pods/too-many", "/status/conditions/0/message").await;
    assert!(reason.contains("Insufficient example.trireme.io/widget"), "{reason}");
    namespace.kubectl("delete pod too-many").await;
}

async fn the_pod_resources_api_lists_the_devices(cluster: &Cluster) {
    let program = "import grpc; api, services = grpc.protos_and_services('pod_resources.proto'); \
        channel = grpc.insecure_channel('unix:/proc/self/cwd/kubelet.sock'); \
        print(services.PodResourcesListerStub(channel).List(api.ListPodResourcesRequest()))";
    let mut python = tokio::process::Command::new(trireme_tests::cache::dir().join("python/bin/python"));
    python.args(["-c", program]).env("PYTHONPATH", example("../nodeagent/proto"));
    let output = python.current_dir(kubelet_dir(cluster, NODE).join("pod-resources")).output().await.unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("device_ids: \"widget-3\"") && text.contains("device_name: \"widget-1\""), "{output:?}");
}

async fn a_shared_claim_is_prepared_once(namespace: &Namespace<'_>, driver: &Driver) {
    let request = json!({ "name": "widget", "exactly": { "deviceClassName": "widgets.trireme.io" } });
    let spec = json!({ "devices": { "requests": [request] } });
    let claim =
        json!({ "apiVersion": "resource.k8s.io/v1", "kind": "ResourceClaim", "metadata": { "name": "shared" }, "spec": spec });
    let sharer = |name| {
        let claims = json!({ "resourceClaims": [{ "name": "widget", "resourceClaimName": "shared" }] });
        pod(name, NODE, json!({ "resources": { "claims": [{ "name": "widget" }] } }), claims)
    };
    namespace.apply(&[claim.to_string(), sharer("one"), sharer("other")].concat()).await;
    for name in ["one", "other"] {
        namespace.wait_for(&format!("pods/{name}"), "/status/phase", "Running").await;
        assert_eq!(namespace.exec(name, "ls /dev/widget-*").await.as_deref(), Ok("/dev/widget-0\n"));
    }
    let calls = |call: &str| driver.log().matches(&format!("{call} start shared")).count();
    namespace.kubectl("delete pod one").await;
    assert_eq!((calls("NodePrepareResources"), calls("NodeUnprepareResources")), (1, 0));
    namespace.kubectl("delete pod other").await;
    assert_eq!(calls("NodeUnprepareResources"), 1);
}
