//! The gateway beside Traefik, on host ports, and switched off. `make test-long` runs this.

use trireme_tests::{
    cache,
    cluster::{Cluster, Pods},
    isolated_network,
};

use super::{
    apply, curl, expect, field,
    gateway::{INGRESS, shop},
    start_web,
};

const THEIRS: &str = "
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: { name: traefik }
spec: { controller: traefik.io/ingress-controller }
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: { name: theirs }
spec:
  ingressClassName: traefik
  rules: [{ host: theirs.test, http: { paths: [{ path: /, pathType: Prefix, backend: { service: { name: web, port: { name: http } } } }] } }]
";

#[tokio::test]
async fn an_ingress_of_another_class_is_left_to_traefik() {
    isolated_network::enter();
    let cluster = &Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    start_web(cluster, 1).await;
    cluster.kubectl().ok(&["annotate", "ingressclass/trireme", "trireme.io/host-ports=80,443"]);
    let mut traefik = tokio::process::Command::new(cache::dir().join("traefik/bin/traefik"));
    traefik
        .args(["--entryPoints.web.address=127.0.0.1:8000", "--global.checkNewVersion=false"])
        .env("KUBECONFIG", cluster.kubeconfig());
    let _traefik = traefik.arg("--providers.kubernetesingress.ingressendpoint.ip=192.0.2.80").kill_on_drop(true).spawn().unwrap();
    apply(cluster, THEIRS);
    apply(cluster, INGRESS);
    let node = field(cluster, "node/node-1", ".status.addresses[0].address").await;
    assert_eq!(field(cluster, "ingress/shop", ".status.loadBalancer.ingress[0].ip").await, node);
    expect("\r\n\r\nweb-", || shop(&node)).await;
    expect("\r\n\r\nweb-", || curl("-H host:theirs.test http://127.0.0.1:8000/")).await;
    assert!(curl(&format!("-H host:theirs.test http://{node}/")).contains("404"));
    assert!(curl("-H host:shop.example.test http://127.0.0.1:8000/").contains("404"));
    assert_eq!(field(cluster, "ingress/theirs", ".status.loadBalancer.ingress[*].ip").await, "192.0.2.80");
}

#[tokio::test]
async fn disabled_parts_take_nothing_and_block_nothing() {
    isolated_network::enter();
    let cluster = &Cluster::start_with(Pods::Real, 1, &["--masters", "1", "--disable", "gateway,network-policies,external-dns"]);
    apply(
        cluster,
        "---\n{apiVersion: networking.k8s.io/v1, kind: NetworkPolicy, metadata: {name: closed}, spec: {podSelector: {}}}",
    );
    apply(cluster, &INGRESS.replace("spec:", "spec:\n  ingressClassName: trireme"));
    start_web(cluster, 1).await;
    let node = field(cluster, "node/node-1", ".status.addresses[0].address").await;
    expect("\r\n\r\nweb-", || curl(&format!("http://{node}:30080/"))).await;
    let objects = cluster.kubectl().ok(&["get", "ingressclasses,services,secrets,crds", "--all-namespaces", "-o=name"]);
    assert!(!["ingress", "gateway", "peerslices"].iter().any(|name| objects.contains(name)), "{objects}");
}
