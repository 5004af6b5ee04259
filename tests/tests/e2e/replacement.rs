//! Other programs take the place of built-in parts that are disabled.

use std::time::Duration;

use futures::StreamExt;
use k8s_openapi::api::core::v1::{Binding, ObjectReference, Pod, Service};
use kube::{
    Api, Client, ResourceExt,
    api::{ObjectMeta, Patch, PatchParams, PostParams},
    runtime::{WatchStreamExt, watcher},
};
use serde_json::json;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image::{self, BUSYBOX, programs_layer},
    isolated_network,
    pods::{self, node_of, web},
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// A name that only dnsmasq knows, and its address.
const NAME: &str = "answered-by.dnsmasq.test";
const ADDRESS: &str = "192.0.2.7";

/// A scheduler that assigns every pod to one node.
async fn schedule_to(node: &str, client: Client) {
    let waiting = watcher::Config::default().fields("spec.nodeName=");
    let pods = watcher(Api::<Pod>::all(client.clone()), waiting).default_backoff().applied_objects();
    let mut pods = std::pin::pin!(pods);
    while let Some(pod) = pods.next().await {
        // The watch starts again after an error.
        let Ok(pod) = pod else { continue };
        let bindings: Api<Pod> = Api::namespaced(client.clone(), &pod.namespace().unwrap_or_default());
        let binding = Binding {
            metadata: ObjectMeta { name: Some(pod.name_any()), ..ObjectMeta::default() },
            target: ObjectReference { kind: Some("Node".to_owned()), name: Some(node.to_owned()), ..ObjectReference::default() },
        };
        // The watch repeats a pod that was not assigned.
        let _: kube::Result<serde_json::Value> =
            bindings.create_subresource("binding", &pod.name_any(), &PostParams::default(), &binding).await;
    }
}

/// dnsmasq as the cluster's DNS, at the usual address.
fn dnsmasq() -> String {
    let labels = json!({ "k8s-app": "kube-dns" });
    let ports = json!([{ "name": "dns", "port": 53, "protocol": "UDP" }, { "name": "dns-tcp", "port": 53, "protocol": "TCP" }]);
    let service = json!({
        "apiVersion": "v1", "kind": "Service", "metadata": { "name": "kube-dns", "namespace": "kube-system" },
        "spec": { "clusterIP": "10.96.0.10", "selector": labels, "ports": ports },
    });
    let arguments = [
        "--keep-in-foreground",
        "--no-resolv",
        "--no-hosts",
        "--user=root",
        "--pid-file",
        &format!("--address=/{NAME}/{ADDRESS}"),
    ];
    let deployment = json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": "dnsmasq", "namespace": "kube-system" },
        "spec": {
            "selector": { "matchLabels": labels },
            "template": {
                "metadata": { "labels": labels },
                "spec": { "containers": [{ "name": "dnsmasq", "image": "example.test/dnsmasq:2", "command": ["dnsmasq"], "args": arguments }] },
            },
        },
    });
    json!({ "apiVersion": "v1", "kind": "List", "items": [service, deployment] }).to_string()
}

// The scheduler runs while the test waits for kubectl.
#[tokio::test(flavor = "multi_thread")]
async fn another_scheduler_and_another_dns_server_take_the_place_of_the_built_in_ones() {
    let cluster = Cluster::start_with(Pods::Real, 2, &["--disable", "scheduler,dns"]);
    let kubectl = cluster.kubectl();
    image::load(&cluster);
    let layer = programs_layer(&[("/usr/sbin/dnsmasq", "usr/sbin/dnsmasq")]).finish().expect("the layer can be finished");
    image::load_built(&cluster, "example.test/dnsmasq:2", &image::busybox().layer(layer));
    kubectl.ok_with_input(&["apply", "-f", "-"], &dnsmasq());
    kubectl.ok(&["run", "asker", "--image", BUSYBOX, "--", "sleep", "1000000"]);

    let client = cluster.client("trireme").await;
    let pods: Api<Pod> = Api::default_namespaced(client.clone());
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(node_of(&pods.get("asker").await.expect("the pod exists")), "", "nothing assigns pods");

    let scheduling = tokio::spawn(schedule_to("node-2", client));
    kubectl.ok(&["wait", "--for=condition=Ready", "--timeout=60s", "pod/asker"]);
    assert_eq!(node_of(&pods.get("asker").await.expect("the pod exists")), "node-2");
    kubectl.ok(&["rollout", "status", "--namespace=kube-system", "deployment/dnsmasq", "--timeout=60s"]);
    until("the response of dnsmasq", TIMEOUT, || async {
        let response = kubectl.run(&["exec", "asker", "--", "nslookup", NAME], "");
        let response = String::from_utf8_lossy(&response.stdout).into_owned();
        if response.contains(ADDRESS) { Ok(()) } else { Err(response) }
    })
    .await;
    scheduling.abort();
}

/// Neither Debian nor PyPI has a proxy for Services or a controller for load balancers, so the test does their work.
#[tokio::test]
async fn services_and_load_balancers_are_left_to_other_programs() {
    isolated_network::enter();
    let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1", "--disable", "services,load-balancers"]);
    let (kubectl, client) = (cluster.kubectl(), cluster.client("trireme").await);
    image::load(&cluster);
    kubectl.ok_with_input(&["apply", "-f", "-"], &web(1, "one").to_string());
    kubectl.ok(&["expose", "deployment/web", "--port=8080", "--type=LoadBalancer", "--cluster-ip=10.96.0.77"]);
    let pod = pods::wait_until_ready(&client, 1, &[], TIMEOUT).await[0].name_any();
    let endpoint = until("the Service has an endpoint", TIMEOUT, || async {
        let address = kubectl.ok(&["get", "endpoints/web", "--output=jsonpath={.subsets[*].addresses[*].ip}"]);
        Some(address).filter(|address| !address.is_empty()).ok_or("none")
    })
    .await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let request = ["exec", &pod, "--", "wget", "-qO-", "http://web:8080"];
    assert!(kubectl.refused(&request, "").contains("10.96.0.77"), "the name works, but nothing forwards");
    assert!(kubectl.ok(&["get", "service/web"]).contains("<pending>"), "nothing gives addresses");

    let status = Patch::Merge(json!({ "status": { "loadBalancer": { "ingress": [{ "ip": ADDRESS }] } } }));
    let services: Api<Service> = Api::default_namespaced(client);
    services.patch_status("web", &PatchParams::default(), &status).await.expect("the status can be written");
    let rule = format!("iptables -t nat -A PREROUTING -d 10.96.0.77 -j DNAT --to-destination {endpoint}");
    isolated_network::configure(&format!("nsenter --net --target {} {rule}", cluster.pid("node-1")));
    assert_eq!(kubectl.ok(&request), format!("{pod}\n"));
    assert!(kubectl.ok(&["get", "service/web"]).contains(ADDRESS), "the address of the other program stays");
}
