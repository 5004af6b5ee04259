//! Network policies, as charts write them.

use trireme_tests::{cluster::Cluster, image::BUSYBOX};

use super::{
    apply, curl, expect, field,
    gateway::{metrics, shop},
};

const POLICIES: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: closed }
spec: { podSelector: {}, policyTypes: [Ingress, Egress] }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: clients }
spec:
  podSelector: { matchLabels: { role: client } }
  policyTypes: [Egress]
  egress:
    - to: [{ podSelector: { matchLabels: { app: web } } }]
    - to: [{ namespaceSelector: {}, podSelector: { matchLabels: { k8s-app: kube-dns } } }]
      ports: [{ port: 53, protocol: UDP }]
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: web }
spec:
  podSelector: { matchLabels: { app: web } }
  ingress: [{ from: [{ podSelector: { matchLabels: { friend: 'true' } } }], ports: [{ port: 8080 }] }]
";

const FROM_GATEWAY: &str = "
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: { name: from-gateway }
spec:
  podSelector: { matchLabels: { app: web } }
  ingress:
    - from:
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: kube-system } }
          podSelector: { matchLabels: { k8s-app: trireme-gateway } }
";

pub async fn hold_for_pods_services_node_ports_dns_and_the_gateway(cluster: &Cluster, address: &str) {
    let kubectl = cluster.kubectl();
    let node_port = format!("http://{}:30080/", field(cluster, "node/node-1", ".status.addresses[0].address").await);
    expect("\r\n\r\nweb-", || curl(&node_port)).await;
    apply(cluster, POLICIES);
    // Its very first packet is dropped.
    let first = format!("timeout 1 nc -w 1 {address} 80 && echo open || echo closed; sleep 1000");
    kubectl.ok(&["run", "client", "--image", BUSYBOX, "--labels=role=client", "--", "sh", "-c", &first]);
    let output = |arguments: &[&str]| String::from_utf8_lossy(&kubectl.run(arguments, "").stdout).into_owned();
    expect("closed", || output(&["logs", "client"])).await;
    let from_client = || output(&["exec", "client", "--", "sh", "-c", "timeout 1 wget -O- http://web 2>&1; echo failed=$?"]);
    let response = from_client();
    assert!(response.contains("Connecting to web (10.") && !response.contains("web-"), "{response}");
    let web = kubectl.ok(&["get", "pods", "-l=app=web", "-o=jsonpath={.items[0].metadata.name}"]);
    let denied = cluster.try_trireme(&["network", "check", "client", &format!("{web}:8080")]);
    let report = String::from_utf8_lossy(&denied.stdout);
    assert!(denied.status.code() == Some(1) && report.contains("these policies select default/web-"), "{denied:?}");

    kubectl.ok(&["label", "pod/client", "friend=true"]);
    expect("10 answers", || {
        let responses =
            output(&["exec", "client", "--", "sh", "-c", "for i in $(seq 10); do timeout 1 wget -qO- http://web || break; done"]);
        format!("{} answers", responses.lines().count())
    })
    .await;
    let allowed = cluster.trireme(&["network", "check", "client", &format!("{web}:8080")]);
    assert!(allowed.contains("ingress: allowed by spec.ingress[0] of the policy default/web"), "{allowed}");
    assert!(cluster.trireme(&["network", "check", "client", "@dns:dns"]).contains("spec.egress[1]"));
    // The endpoints on the gateway's own node and on the others are all tried.
    kubectl.ok(&["annotate", "ingress/shop", "nginx.ingress.kubernetes.io/proxy-connect-timeout=1"]);
    expect("504 Gateway Timeout", || curl(&format!("-m 9 --resolve shop.example.test:80:{address} http://shop.example.test/")))
        .await;
    assert!(curl(&format!("-m 1 {node_port}")).contains("timed out"));
    let is_counted = |line: &str| line.starts_with("trireme_policy_dropped_ingress_packets_total") && !line.ends_with(" 0");
    assert!(metrics(cluster).lines().any(is_counted));
    assert_eq!(field(cluster, "deployment/web", ".status.readyReplicas").await, "3", "the probes are dropped");
    apply(cluster, FROM_GATEWAY);
    expect("\r\n\r\nweb-", || shop(address)).await;
}
