//! The manifests of a cluster with ingress-nginx, MetalLB and CoreDNS.

use std::{
    collections::BTreeSet,
    io::{Read, Write},
    net::TcpListener,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
};

use serde_json::{Value, json};
use trireme_tests::{
    cluster::{Cluster, Pods},
    image::BUSYBOX,
    isolated_network,
};

use super::{apply, curl, expect, field, ingress, start_web};

const CLASS: &str = "
apiVersion: v1
kind: ConfigMap
metadata: { name: nginx, namespace: kube-system }
data: { allowed-destination-cidrs: 0.0.0.0/0 }
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: { name: nginx, annotations: { metallb.io/allow-shared-ip: edge } }
spec: { controller: trireme.io/gateway, parameters: { kind: ConfigMap, scope: Namespace, namespace: kube-system, name: nginx } }
";

fn printed(output: &std::process::Output) -> String {
    String::from_utf8_lossy(&[&output.stdout[..], &output.stderr].concat()).into_owned()
}

fn in_client(cluster: &Cluster, command: &str) -> String {
    printed(&cluster.kubectl().run(&["exec", "client", "--", "sh", "-c", command], ""))
}

fn policy(cluster: &Cluster, name: &str, spec: &Value) {
    let policy =
        json!({ "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": { "name": name }, "spec": spec });
    apply(cluster, &policy.to_string());
}

// One thread, so that all its work is in the new network.
#[tokio::test]
async fn manifests_for_ingress_nginx_and_its_neighbours_work_unchanged() {
    isolated_network::enter();
    let cluster = &Cluster::start_with(Pods::Real, 2, &["--masters", "1"]);
    start_web(cluster, 2).await;
    cluster.kubectl().ok(&["run", "client", "--image", BUSYBOX, "--labels=role=client", "--", "sleep", "1000"]);
    apply(cluster, CLASS);
    a_dry_run_warns(cluster);
    apply(cluster, &ingress("shop", "web", &[]));
    let address = field(cluster, "ingress/shop", ".status.loadBalancer.ingress[0].ip").await;
    expect("\r\n\r\nweb-", || curl(&format!("-H host:shop.test http://{address}/"))).await;
    no_annotation_reaches_a_master_or_a_metadata_service(cluster, &address).await;
    services_share_the_address_of_the_class(cluster, &address).await;
    dns_follows_its_annotations(cluster).await;
    the_check_agrees_with_the_kernel_about_node_ports(cluster).await;
    policies_see_the_gateway_as_ingress_nginx(cluster, &address).await;
}

fn a_dry_run_warns(cluster: &Cluster) {
    let dry_run = |annotations: &[(&str, &str)]| {
        let output = cluster.kubectl().run(&["apply", "--dry-run=server", "-f", "-"], &ingress("new", "missing", annotations));
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).into_owned()
    };
    assert_eq!(dry_run(&[("proxy-body-size", "8m"), ("proxy-buffering", "off")]), "");
    let warnings = dry_run(&[("http2-push-preload", "true"), ("configuration-snippet", "deny all;")]);
    let [closing, harmless] = warnings.lines().collect::<Vec<_>>()[..] else { panic!("{warnings}") };
    assert!(closing.contains("configuration-snippet") && closing.contains("503"), "{closing}");
    assert!(harmless.contains("http2-push-preload") && harmless.contains("no effect"), "{harmless}");
}

/// The mock allows every request, at each address of this test's network.
async fn no_annotation_reaches_a_master_or_a_metadata_service(cluster: &Cluster, address: &str) {
    isolated_network::configure("ip address add 169.254.169.254/32 dev lo; ip address add 192.168.77.1/32 dev lo");
    let listener = TcpListener::bind("0.0.0.0:8099").unwrap();
    let connections = Arc::new(AtomicUsize::new(0));
    let counted = connections.clone();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            counted.fetch_add(1, Ordering::SeqCst);
            let _ = stream.read(&mut [0; 4096]).and_then(|_| stream.write(b"HTTP/1.0 200 OK\r\n\r\n"));
        }
    });
    let master = field(cluster, "endpointslice/kubernetes", ".endpoints[0].addresses[0]").await;
    let cases = [
        ("master", master.as_str(), "500 Internal"),
        ("metadata", "169.254.169.254", "500 Internal"),
        ("other", "192.168.77.1", "200 OK"),
    ];
    for (name, server, expected) in cases {
        assert_eq!(connections.load(Ordering::SeqCst), 0, "before {name}");
        apply(cluster, &ingress(name, "web", &[("auth-url", &format!("http://{server}:8099/"))]));
        expect(expected, || curl(&format!("-H host:{name}.test http://{address}/"))).await;
    }
}

async fn services_share_the_address_of_the_class(cluster: &Cluster, address: &str) {
    for port in [81, 82] {
        let metadata = json!({ "name": format!("at-{port}"), "annotations": { "metallb.universe.tf/allow-shared-ip": "edge" } });
        let spec =
            json!({ "type": "LoadBalancer", "selector": { "app": "web" }, "ports": [{ "port": port, "targetPort": 8080 }] });
        apply(cluster, &json!({ "apiVersion": "v1", "kind": "Service", "metadata": metadata, "spec": spec }).to_string());
        expect("\r\n\r\nweb-", || curl(&format!("http://{address}:{port}/"))).await;
    }
    cluster.kubectl().line("delete service at-81");
    expect("curl: (", || curl(&format!("http://{address}:81/"))).await;
    assert!(curl(&format!("http://{address}:82/")).contains("\r\n\r\nweb-"));
    assert!(curl(&format!("-H host:shop.test http://{address}/")).contains("\r\n\r\nweb-"));
}

async fn dns_follows_its_annotations(cluster: &Cluster) {
    let annotate = ["-n=kube-system", "annotate", "service/kube-dns"];
    let refusal = cluster.kubectl().refused(&[&annotate[..], &["trireme.io/dns-hosts=nas.test 192.0.2.7"]].concat(), "");
    assert!(refusal.contains("write an IP address, and then its names"), "{refusal}");
    let flags = "--no-daemon --conf-file=/dev/null --no-resolv --port=5353 --address=/corp.test/192.0.2.8";
    let _server = tokio::process::Command::new("dnsmasq").args(flags.split(' ')).kill_on_drop(true).spawn().unwrap();
    let settings = [
        "trireme.io/dns-hosts=192.0.2.7 nas.test",
        "trireme.io/dns-rewrite=shop.test ingress-nginx.kube-system.svc.cluster.local",
        "trireme.io/dns-forward=corp.test 192.168.77.1:5353",
    ];
    cluster.kubectl().ok(&[annotate, settings].concat());
    expect("192.0.2.7", || in_client(cluster, "nslookup -type=a nas.test")).await;
    expect("192.0.2.8", || in_client(cluster, "nslookup -type=a git.corp.test")).await;
    expect("web-", || in_client(cluster, "timeout 2 wget -qO- http://shop.test/")).await;
}

/// The Service gets one endpoint, so that each connection has one outcome.
async fn the_check_agrees_with_the_kernel_about_node_ports(cluster: &Cluster) {
    let kubectl = cluster.kubectl();
    let pod = field(cluster, "pods", ".items[1].metadata.name").await;
    kubectl.ok(&["label", "pod", &pod, "only=this"]);
    let only = |value: Value| {
        kubectl.ok(&["patch", "service/web", "-p", &json!({ "spec": { "selector": { "only": value } } }).to_string()])
    };
    only(json!("this"));
    let client = json!({ "matchLabels": { "role": "client" } });
    policy(
        cluster,
        "web",
        &json!({ "podSelector": { "matchLabels": { "app": "web" } }, "ingress": [{ "from": [{ "podSelector": client }] }] }),
    );
    let nodes = field(cluster, "nodes", ".items[*].status.addresses[0].address").await;
    let mut verdicts = BTreeSet::new();
    for (traffic, port) in [("Cluster", 8080), ("Cluster", 30080), ("Local", 8080), ("Local", 30080)] {
        kubectl.ok(&["patch", "service/web", "-p", &json!({ "spec": { "externalTrafficPolicy": traffic } }).to_string()]);
        policy(cluster, "client", &json!({ "podSelector": client, "egress": [{ "ports": [{ "port": port }] }] }));
        for node in nodes.split(' ') {
            expect("agree", || {
                let check = cluster.try_trireme(&["network", "check", "client", &format!("{node}:30080")]);
                let is_reached = in_client(cluster, &format!("timeout 1 wget -qO- http://{node}:30080/")).contains("web-");
                if is_reached == check.status.success() { "agree".to_owned() } else { format!("{traffic} {port}: {check:?}") }
            })
            .await;
            verdicts.insert(cluster.try_trireme(&["network", "check", "client", &format!("{node}:30080")]).status.success());
        }
    }
    assert_eq!(verdicts.len(), 2);
    only(Value::Null);
    kubectl.line("delete networkpolicies --all");
}

async fn policies_see_the_gateway_as_ingress_nginx(cluster: &Cluster, address: &str) {
    let check = |from: &str, to: &str| printed(&cluster.try_trireme(&["network", "check", from, to]));
    let get = |url: &str| in_client(cluster, &format!("timeout 1 wget -qO- --header 'Host: shop.test' {url} || echo dropped"));
    let service = field(cluster, "service/web", ".spec.clusterIP").await;
    let egress = |port: u16| json!({ "podSelector": { "matchLabels": { "role": "client" } }, "egress": [{ "ports": [{ "port": port }] }] });
    // The Service has the target port 8080.
    for (port, to_ingress, to_service) in [(8080, "dropped", "web-"), (80, "web-", "dropped")] {
        policy(cluster, "client", &egress(port));
        for (target, expected) in [(address, to_ingress), (&service, to_service)] {
            expect(expected, || get(&format!("http://{target}/"))).await;
            let report = check("client", &format!("{target}:80"));
            assert_eq!(report.starts_with("denied"), expected == "dropped", "{report}");
        }
    }
    let web = field(cluster, "pods", ".items[1].metadata.name").await;
    for (namespace, expected, verdict) in [("other", "timed out", "denied"), ("ingress-nginx", "\r\n\r\nweb-", "allowed")] {
        let peer = json!({ "namespaceSelector": { "matchLabels": { "kubernetes.io/metadata.name": namespace } },
            "podSelector": { "matchLabels": { "app.kubernetes.io/name": "ingress-nginx" } } });
        policy(cluster, "web", &json!({ "podSelector": { "matchLabels": { "app": "web" } }, "ingress": [{ "from": [peer] }] }));
        // The backend closes each connection, so none outlives the change.
        expect(expected, || curl(&format!("-H host:shop.test http://{address}/"))).await;
        assert!(check("@gateway", &format!("{web}:8080")).starts_with(verdict));
    }
}
