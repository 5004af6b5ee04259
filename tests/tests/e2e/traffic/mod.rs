//! Ingresses, Gateways, network policies and external DNS in a cluster with real containers.

mod applications;
mod external_dns;
mod gateway;
mod long;
mod migration;
mod policies;
mod visitors;

use std::{process::Command, time::Duration};

use serde_json::json;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image, isolated_network, pods,
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(60);

const SERVICE: &str = "
apiVersion: v1
kind: Service
metadata: { name: web }
spec: { type: NodePort, selector: { app: web }, ports: [{ name: http, port: 80, targetPort: 8080, nodePort: 30080 }] }
";

fn apply(cluster: &Cluster, manifests: &str) {
    cluster.kubectl().ok_with_input(&["apply", "-f", "-"], manifests);
}

/// An Ingress of the class `nginx` for the host `NAME.test`.
fn ingress(name: &str, service: &str, annotations: &[(&str, &str)]) -> String {
    let annotations: serde_json::Map<_, _> =
        annotations.iter().map(|(key, value)| (format!("nginx.ingress.kubernetes.io/{key}"), json!(value))).collect();
    let path =
        json!({ "path": "/", "pathType": "Prefix", "backend": { "service": { "name": service, "port": { "number": 80 } } } });
    let spec = json!({ "ingressClassName": "nginx", "rules": [{ "host": format!("{name}.test"), "http": { "paths": [path] } }] });
    let metadata = json!({ "name": name, "annotations": annotations });
    json!({ "apiVersion": "networking.k8s.io/v1", "kind": "Ingress", "metadata": metadata, "spec": spec }).to_string()
}

async fn start_web(cluster: &Cluster, replicas: usize) {
    image::load(cluster);
    apply(cluster, &pods::web(replicas, "1").to_string());
    apply(cluster, SERVICE);
    pods::wait_until_ready(&cluster.client("trireme").await, replicas, &[], TIMEOUT).await;
}

/// Waits until a field of an object is set.
async fn field(cluster: &Cluster, object: &str, path: &str) -> String {
    until(&format!("{object} has {path}"), TIMEOUT, || async {
        let output = cluster.kubectl().run(&["get", object, &format!("-o=jsonpath={{{path}}}")], "");
        Some(String::from_utf8_lossy(&output.stdout).into_owned()).filter(|text| !text.is_empty()).ok_or(output)
    })
    .await
}

/// The response with its head, or curl's error.
fn curl(arguments: &str) -> String {
    let output = Command::new("curl").args(["-sSi", "--noproxy", "*", "-m", "3"]).args(arguments.split(' ')).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

/// Waits until what `ask` returns contains `expected`.
async fn expect(expected: &str, ask: impl Fn() -> String) {
    until(expected, TIMEOUT, || async { Some(ask()).filter(|text| !text.contains(expected)).map_or(Ok(()), Err) }).await;
}

// One thread, so that all its work is in the new network.
#[tokio::test]
async fn a_site_stays_reachable_and_protected_through_changes_and_failures() {
    isolated_network::enter();
    let cluster = &Cluster::start(Pods::Real, 3);
    start_web(cluster, 3).await;
    let address = gateway::an_ingress_gets_an_address_and_serves(cluster).await;
    gateway::no_request_fails_while_everything_changes(cluster, &address).await;
    gateway::the_gateway_api_begins_with_its_crds(cluster).await;
    external_dns::names_follow_their_objects(cluster, &address).await;
    policies::hold_for_pods_services_node_ports_dns_and_the_gateway(cluster, &address).await;
    gateway::the_site_outlives_its_zone_and_all_masters(cluster, &address).await;
}
