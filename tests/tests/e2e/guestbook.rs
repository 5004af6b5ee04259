//! The guestbook of many tutorials: people reach it in every way that Kubernetes offers, even while a node dies.

use std::{process::Command, time::Duration};

use k8s_openapi::api::core::v1::{Node, Pod, Service};
use kube::{Api, Client, ResourceExt, api::ListParams};
use trireme_tests::{
    cluster::{Cluster, Pods},
    guestbook::{self, CURL, PAGE},
    isolated_network,
    pods::node_of,
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(90);
/// How long a node may be silent before its pods get no more connections.
const NODE_GRACE_SECONDS: &str = "4";
/// How long connections may fail after a node died.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Drops what pods send to pods of other nodes, unless it is encrypted.
const STRICT_NETWORK: &str = "nft 'add table bridge strict
add chain bridge strict forward { type filter hook forward priority 0; }
add rule bridge strict forward ip saddr 10.244.0.0/16 ip daddr 10.244.0.0/16 drop'";
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

/// Where a request comes from.
#[derive(Clone, Copy, Debug)]
enum Visitor {
    Host,
    Node(&'static str),
    PodOn(&'static str),
}

impl Visitor {
    fn all(nodes: &[&'static str]) -> Vec<Visitor> {
        nodes.iter().flat_map(|node| [Visitor::Node(node), Visitor::PodOn(node)]).chain([Visitor::Host]).collect()
    }

    async fn curl(self, cluster: &Cluster, arguments: &[&str]) -> Result<String, String> {
        let mut command = match self {
            Visitor::Host => Command::new("curl"),
            Visitor::Node(node) => {
                let mut command = Command::new("nsenter");
                command.args(["--net", "--target", &cluster.pid(node).to_string(), "curl"]);
                command
            }
            Visitor::PodOn(node) => cluster.kubectl().command(&["exec", &format!("visitor-{node}"), "--", "curl"]),
        };
        // Each request has a connection of its own, which may go to another pod.
        command.args(["--silent", "--show-error", "--fail", "--fail-early", "--max-time", "3", "--header", "Connection: close"]);
        let output = command.args(arguments).output().map_err(|error| error.to_string())?;
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() { Ok(text) } else { Err(format!("{}{text}", String::from_utf8_lossy(&output.stderr))) }
    }
}

/// The URLs at which everybody reaches the guestbook, and how each is called.
async fn urls(client: &Client) -> Vec<(String, String)> {
    let services: Api<Service> = Api::default_namespaced(client.clone());
    let ((cluster_ip, node_port), balanced) = until("the frontend has an address for clients outside", TIMEOUT, || async {
        let service = services.get("frontend").await.map_err(|error| error.to_string())?;
        let spec = service.spec.clone().unwrap_or_default();
        let node_port = spec.ports.and_then(|ports| ports.first()?.node_port);
        let ingress = service.status.and_then(|status| status.load_balancer?.ingress?.first()?.ip.clone());
        spec.cluster_ip.zip(node_port).zip(ingress).ok_or_else(|| "pending".to_owned())
    })
    .await;
    let mut urls = vec![
        ("the cluster IP".to_owned(), format!("http://{cluster_ip}")),
        ("the load balancer's address".to_owned(), format!("http://{balanced}")),
    ];
    let nodes: Api<Node> = Api::all(client.clone());
    for node in nodes.list(&ListParams::default()).await.expect("the nodes can be listed") {
        let addresses = node.status.iter().flat_map(|status| status.addresses.iter().flatten());
        let address = addresses.clone().find(|address| address.type_ == "InternalIP").expect("a node has an address");
        urls.push((format!("the port of {}", node.name_any()), format!("http://{}:{node_port}", address.address)));
    }
    urls
}

/// Starts the guestbook, and a pod on each node from which the test makes requests.
fn deploy(cluster: &Cluster) {
    let kubectl = cluster.kubectl();
    guestbook::load_images(cluster);
    kubectl.ok_with_input(&["apply", "-f", "-"], guestbook::MANIFESTS);
    for node in NODES {
        let overrides = format!(r#"{{"spec": {{"nodeName": "{node}", "terminationGracePeriodSeconds": 0}}}}"#);
        kubectl.ok(&["run", &format!("visitor-{node}"), "--image", CURL, "--overrides", &overrides]);
    }
    for name in ["redis-leader", "redis-follower", "guestbook-api", "frontend"] {
        kubectl.ok(&["rollout", "status", &format!("deployment/{name}"), "--timeout=90s"]);
    }
    kubectl.ok(&["wait", "--for=condition=Ready", "--timeout=60s", "pods", "--all"]);
}

/// Writes one entry through each URL. Returns all entries.
async fn sign(cluster: &Cluster, urls: &[(String, String)]) -> String {
    let mut entries = String::new();
    for (number, (way, url)) in (1..).zip(urls) {
        let api = format!("{url}/api/");
        wait_for_entries(cluster, Visitor::Host, url, &entries, TIMEOUT).await;
        assert_eq!(Visitor::Host.curl(cluster, &[url]).await.as_deref(), Ok(PAGE), "by {way}");
        assert_eq!(Visitor::Host.curl(cluster, &["--data", way, &api]).await, Ok(format!("{number}\n")), "written by {way}");
        entries += &format!("{way}\n");
    }
    entries
}

/// Waits until 20 requests in a row return these entries.
async fn wait_for_entries(cluster: &Cluster, visitor: Visitor, url: &str, entries: &str, timeout: Duration) {
    let api = format!("{url}/api/");
    until(&format!("{visitor:?} reads all entries at {url}"), timeout, || async {
        let listed = visitor.curl(cluster, &[api.as_str(); 20]).await?;
        if listed == entries.repeat(20) { Ok(()) } else { Err(listed) }
    })
    .await;
}

/// Everybody reads the entries through each URL, and pods through each form of the name too.
async fn read_everywhere(cluster: &Cluster, nodes: &[&'static str], urls: &[(String, String)], entries: &str, timeout: Duration) {
    for visitor in Visitor::all(nodes) {
        let names = ["frontend", "frontend.default", "frontend.default.svc.cluster.local"];
        let names = names.into_iter().filter(|_| matches!(visitor, Visitor::PodOn(_)));
        for url in urls.iter().map(|(_, url)| url.as_str()).chain(names) {
            wait_for_entries(cluster, visitor, url, entries, timeout).await;
        }
    }
}

async fn visit_while_a_node_dies(flags: &[&str]) {
    let cluster = Cluster::start_with(Pods::Real, 3, &[&["--node-grace-seconds", NODE_GRACE_SECONDS], flags].concat());
    deploy(&cluster);
    let client = cluster.client("trireme").await;
    let mut urls = urls(&client).await;
    assert_eq!(urls.len(), 5, "{urls:?}");
    let entries = sign(&cluster, &urls).await;
    read_everywhere(&cluster, &NODES, &urls, &entries, TIMEOUT).await;

    // A zone without Redis' leader loses its power.
    let pods: Api<Pod> = Api::default_namespaced(client);
    let leader = pods.list(&ListParams::default().labels("role=leader")).await.expect("the pods can be listed");
    let leader_node = node_of(leader.items.first().expect("Redis has a leader"));
    let (dying, zone) = if leader_node == "node-1" { ("node-2", "zone-b") } else { ("node-1", "zone-a") };
    cluster.trireme(&["kill", zone]);
    urls.retain(|(way, _)| !way.ends_with(dying));
    let survivors: Vec<&str> = NODES.into_iter().filter(|node| *node != dying).collect();
    read_everywhere(&cluster, &survivors, &urls, &entries, RECOVERY_TIMEOUT).await;
}

// These tests have one thread, so all their work is in the new network.
#[tokio::test]
async fn a_guestbook_is_reached_in_every_way_also_while_a_node_dies() {
    isolated_network::enter();
    isolated_network::configure("sysctl -w net.bridge.bridge-nf-call-iptables=0");
    visit_while_a_node_dies(&[]).await;
}

#[tokio::test]
async fn it_also_works_with_encryption_and_where_bridges_pass_packets_to_the_firewall() {
    isolated_network::enter();
    isolated_network::configure("sysctl -w net.bridge.bridge-nf-call-iptables=1");
    isolated_network::configure(STRICT_NETWORK);
    visit_while_a_node_dies(&["--encrypt-pods"]).await;
}
