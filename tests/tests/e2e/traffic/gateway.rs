//! The built-in gateway.

use std::process::Command;

use serde_json::json;
use trireme_tests::{cluster::Cluster, pods};

use super::{
    TIMEOUT, apply, curl, expect, field,
    visitors::{Connection, Visitors},
};

pub const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

pub const INGRESS: &str = "
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  name: shop
  annotations: { nginx.ingress.kubernetes.io/ssl-redirect: 'false', nginx.ingress.kubernetes.io/proxy-buffering: 'on' }
spec:
  tls: [{ hosts: [shop.example.test], secretName: shop }]
  rules:
    - host: shop.example.test
      http: { paths: [{ path: /, pathType: Prefix, backend: { service: { name: web, port: { name: http } } } }] }
";

const GATEWAY: &str = "
apiVersion: gateway.networking.k8s.io/v1
kind: Gateway
metadata: { name: edge }
spec: { gatewayClassName: trireme, listeners: [{ name: http, port: 8080, protocol: HTTP }, { name: tcp, port: 8081, protocol: TCP }] }
---
apiVersion: gateway.networking.k8s.io/v1alpha2
kind: TCPRoute
metadata: { name: web }
spec: { parentRefs: [{ name: edge }], rules: [{ backendRefs: [{ name: web, port: 80 }] }] }
---
apiVersion: gateway.networking.k8s.io/v1
kind: HTTPRoute
metadata: { name: web }
spec: { parentRefs: [{ name: edge }], hostnames: [edge.example.test], rules: [{ backendRefs: [{ name: web, port: 80 }] }] }
";

pub fn shop(address: &str) -> String {
    curl(&format!("--resolve shop.example.test:80:{address} http://shop.example.test/"))
}

/// Puts a new certificate into the Secret, and returns a request that trusts only that one.
fn renew_certificate(cluster: &Cluster, address: &str) -> String {
    let [certificate, key] = ["shop.crt", "shop.key"].map(|name| cluster.dir().join(name).display().to_string());
    let options = "req -x509 -newkey rsa:2048 -nodes -subj /CN=shop -addext subjectAltName=DNS:shop.example.test";
    let made = Command::new("openssl").args(options.split(' ')).args(["-out", &certificate, "-keyout", &key]).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    apply(
        cluster,
        &cluster.kubectl().ok(&[
            "create",
            "secret",
            "tls",
            "shop",
            "--cert",
            &certificate,
            "--key",
            &key,
            "--dry-run=client",
            "-oyaml",
        ]),
    );
    format!("--cacert {certificate} --resolve shop.example.test:443:{address} https://shop.example.test/")
}

pub fn metrics(cluster: &Cluster) -> String {
    NODES.map(|node| cluster.kubectl().ok(&["get", "--raw", &format!("/api/v1/nodes/{node}/proxy/metrics")])).concat()
}

fn proxy_pids(cluster: &Cluster) -> Vec<String> {
    let pattern = format!("serve-gateway {}/", cluster.dir().display());
    let found = Command::new("pgrep").args(["-f", &pattern]).output().unwrap();
    String::from_utf8_lossy(&found.stdout).lines().map(str::to_owned).collect()
}

/// How many proxies of this cluster run.
fn proxies(cluster: &Cluster) -> String {
    format!("proxies: {}\n", proxy_pids(cluster).len())
}

fn every_thread_of_a_proxy_may_only_bind_ports(cluster: &Cluster) {
    const BIND_ONLY: &str = "0000000000000400";
    let pid = &proxy_pids(cluster)[0];
    for thread in std::fs::read_dir(format!("/proc/{pid}/task")).unwrap() {
        // A thread for blocking work may have ended.
        let Ok(status) = std::fs::read_to_string(thread.unwrap().path().join("status")) else { continue };
        let user = "61000\t61000\t61000\t61000";
        for (field, value) in [("Uid", user), ("Gid", user), ("CapPrm", BIND_ONLY), ("CapBnd", BIND_ONLY), ("NoNewPrivs", "1")] {
            assert!(status.contains(&format!("{field}:\t{value}\n")), "{field} in {status}");
        }
    }
}

pub async fn an_ingress_gets_an_address_and_serves(cluster: &Cluster) -> String {
    field(cluster, "ingressclass/trireme", ".spec.controller").await;
    assert_eq!(proxies(cluster), "proxies: 0\n");
    apply(cluster, INGRESS);
    let address = field(cluster, "ingress/shop", ".status.loadBalancer.ingress[0].ip").await;
    expect("\r\n\r\nweb-", || shop(&address)).await;
    every_thread_of_a_proxy_may_only_bind_ports(cluster);
    let secure = renew_certificate(cluster, &address);
    expect("HTTP/2 200", || curl(&secure)).await;
    expect("It has no effect", || cluster.kubectl().ok(&["events", "--for=ingress/shop"])).await;
    expect(r#"trireme_gateway_requests_total{kind="Ingress",namespace="default",name="shop",code="2xx"}"#, || metrics(cluster))
        .await;
    let log = |node: &str| std::fs::read_to_string(cluster.layout().process(node).join("gateway/access.log")).unwrap_or_default();
    // This machine's address in the network of the nodes: the client's address is kept.
    let client = trireme_tests::isolated_network::ip(&format!("route get {address}"));
    let client = client.split_whitespace().skip_while(|word| *word != "src").nth(1).unwrap();
    expect(&format!(r#"{{"client":"{client}","protocol":"HTTP/2""#), || NODES.map(log).concat()).await;
    address
}

pub async fn no_request_fails_while_everything_changes(cluster: &Cluster, address: &str) {
    let visitors = Visitors::start(address);
    apply(cluster, &pods::web(3, "2").to_string());
    let secure = renew_certificate(cluster, address);
    expect("HTTP/2 200", || curl(&secure)).await;
    cluster.kubectl().ok(&["annotate", "ingress/shop", "nginx.ingress.kubernetes.io/affinity=cookie"]);
    expect("set-cookie: ingresscookie=", || shop(address).to_lowercase()).await;
    cluster.kubectl().ok(&["rollout", "status", "deployment/web", "--timeout=60s"]);
    pods::wait_until_ready(&cluster.client("trireme").await, 3, &[], TIMEOUT).await;
    visitors.have_seen_no_failure("a rolling update, a new certificate and a new route");

    let visitors = Visitors::start(address);
    let mut quiet = Connection::open(address).unwrap();
    quiet.get().unwrap();
    for node in NODES {
        cluster.trireme(&["stop", node]);
        cluster.trireme(&["start", node]);
    }
    expect("proxies: 4", || proxies(cluster)).await;
    visitors.have_seen_no_failure("a restart of all agents");
    while !quiet.is_closing {
        quiet.get().expect("the connection has outlived the agent");
    }
    expect("proxies: 3", || proxies(cluster)).await;
}

/// Upstream's CRDs add schemas and defaults, and need a download.
pub async fn the_gateway_api_begins_with_its_crds(cluster: &Cluster) {
    for (kind, plural, scope, version) in [
        ("GatewayClass", "gatewayclasses", "Cluster", "v1"),
        ("Gateway", "gateways", "Namespaced", "v1"),
        ("HTTPRoute", "httproutes", "Namespaced", "v1"),
        // As in release 1.4.
        ("TCPRoute", "tcproutes", "Namespaced", "v1alpha2"),
    ] {
        let schema = json!({ "openAPIV3Schema": { "type": "object", "x-kubernetes-preserve-unknown-fields": true } });
        let version =
            json!({ "name": version, "served": true, "storage": true, "schema": schema, "subresources": { "status": {} } });
        let metadata = json!({ "name": format!("{plural}.gateway.networking.k8s.io"), "annotations": { "api-approved.kubernetes.io": "unapproved" } });
        let spec = json!({ "group": "gateway.networking.k8s.io", "scope": scope, "names": { "kind": kind, "plural": plural }, "versions": [version] });
        apply(cluster, &json!({ "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": metadata, "spec": spec }).to_string());
    }
    assert_eq!(field(cluster, "gatewayclass/trireme", ".status.conditions[0].status").await, "True");
    apply(cluster, GATEWAY);
    cluster.kubectl().ok(&["wait", "gateway/edge", "--for=condition=Programmed", "--timeout=60s"]);
    let address = field(cluster, "gateway/edge", ".status.addresses[0].value").await;
    expect("\r\n\r\nweb-", || curl(&format!("-H host:edge.example.test http://{address}:8080/"))).await;
    expect("\r\n\r\nweb-", || curl(&format!("http://{address}:8081/"))).await;
    field(cluster, "tcproute/web", ".status.parents[0].conditions").await;
}

pub async fn the_site_outlives_its_zone_and_all_masters(cluster: &Cluster, address: &str) {
    let has_address = |node: &&str| {
        let output = Command::new("nsenter")
            .args(["--net", "--target", &cluster.pid(node).to_string(), "ip", "address"])
            .output()
            .unwrap();
        String::from_utf8_lossy(&output.stdout).contains(&format!(" {address}/"))
    };
    let holder = NODES.iter().position(has_address).expect("a node answers for the address");
    cluster.trireme(&["kill", ["zone-a", "zone-b", "zone-c"][holder]]);
    expect("proxies: 2", || proxies(cluster)).await;
    expect("\r\n\r\nweb-", || shop(address)).await;
    let visitors = Visitors::start(address);
    let others = cluster.masters().into_iter().enumerate().filter(|(position, _)| *position != holder);
    cluster.kill_at_once(&others.map(|(_, master)| master).collect::<Vec<_>>());
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    visitors.have_seen_no_failure("the loss of all masters");
    cluster.trireme(&["down"]);
    expect("proxies: 0", || proxies(cluster)).await;
}
