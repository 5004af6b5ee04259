//! Outages from public incident reports and issues.

use std::net::IpAddr;

use serde_json::{Value, json};
use trireme_tests::kubectl::Kubectl;

use super::*;

const ALLOW_EVERYTHING: &str = r#"
import http.server, json, ssl
class Review(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
        review["response"] = {"uid": review.pop("request")["uid"], "allowed": True, "warnings": ["reviewed"]}
        body = json.dumps(review).encode()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)
server = http.server.ThreadingHTTPServer(("", 8443), Review)
tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
tls.load_cert_chain("/tls/tls.crt", "/tls/tls.key")
server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
server.serve_forever()
"#;

/// `pod` is the spec of its pods, whose one container needs no name.
fn deploy(kubectl: &Kubectl, name: &str, replicas: usize, mut pod: Value) {
    let labels = json!({ "app": name });
    pod["containers"][0]["name"] = json!("main");
    pod["terminationGracePeriodSeconds"] = json!(1);
    let template = json!({ "metadata": { "labels": labels }, "spec": pod });
    let spec = json!({ "replicas": replicas, "selector": { "matchLabels": labels }, "template": template });
    kubectl
        .apply(&json!({ "apiVersion": "apps/v1", "kind": "Deployment", "metadata": { "name": name }, "spec": spec }).to_string());
    kubectl.line(&format!("rollout status deployment/{name}"));
}

/// One pod on each node, for a Deployment with as many replicas.
fn spread(name: &str) -> Value {
    let selector = json!({ "matchLabels": { "app": name } });
    json!([{ "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway", "labelSelector": selector }])
}

/// Waits until the Deployment has this many running pods outside the given node.
async fn wait_for_pods_outside(kubectl: &Kubectl, name: &str, node: &str, expected: usize) {
    let running = format!("get pods -l app={name} -o name --field-selector status.phase=Running,spec.nodeName!={node}");
    kubectl.until(&running, |pods| pods.lines().count() == expected).await;
}

/// `process` gets no packet to `address`, while both reach all others.
fn break_link(cluster: &Cluster, process: &str, address: IpAddr) {
    isolated_network::configure(&format!("nsenter --net --target {} ip route add blackhole {address}", cluster.pid(process)));
}

/// kubernetes#80313, kubernetes#127335 and kubernetes#62845.
#[tokio::test]
async fn a_webhook_a_rollout_and_an_autoscaler_outlast_a_stopped_agent_and_a_lost_zone() {
    let demo = Demo::start(3).await;
    let cluster = &demo.cluster;
    let kubectl = cluster.kubectl();
    image::load_packaged(cluster, "patroni");
    let tls = rcgen::generate_simple_self_signed(["hook.default.svc".to_owned()]).expect("a certificate can be made");
    let files = json!({ "tls.crt": tls.cert.pem(), "tls.key": tls.signing_key.serialize_pem() });
    kubectl
        .apply(&json!({ "apiVersion": "v1", "kind": "Secret", "metadata": { "name": "hook" }, "stringData": files }).to_string());
    let container = json!({
        "image": "example.test/patroni:1", "command": ["python3", "-c", ALLOW_EVERYTHING],
        "volumeMounts": [{ "name": "tls", "mountPath": "/tls" }], "readinessProbe": { "tcpSocket": { "port": 8443 }, "periodSeconds": 1 },
    });
    let volumes = json!([{ "name": "tls", "secret": { "secretName": "hook" } }]);
    deploy(
        &kubectl,
        "hook",
        3,
        json!({ "containers": [container], "volumes": volumes, "topologySpreadConstraints": spread("hook") }),
    );
    kubectl.line("expose deployment hook --port 443 --target-port 8443");
    let ca = kubectl.line(r"get secret hook -o jsonpath={.data.tls\.crt}");
    let webhook = json!({
        "name": "hook.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
        "clientConfig": { "service": { "namespace": "default", "name": "hook" }, "caBundle": ca },
        "rules": [{ "apiGroups": [""], "apiVersions": ["v1"], "resources": ["pods"], "operations": ["CREATE"] }],
    });
    let kind = "ValidatingWebhookConfiguration";
    let metadata = json!({ "name": "hook" });
    kubectl.apply(
        &json!({ "apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": metadata, "webhooks": [webhook] })
            .to_string(),
    );
    let is_reviewed = || {
        let output = kubectl.run(&["run", "probe", "--image=demo:1", "--dry-run=server"], "");
        if output.status.success() && String::from_utf8_lossy(&output.stderr).contains("reviewed") { Ok(()) } else { Err(output) }
    };
    until("the webhook is called", TIMEOUT, || async { is_reviewed() }).await;

    cluster.trireme(&["stop", "node-3"]);
    for _ in 0..12 {
        is_reviewed().expect("another pod of the webhook responds");
    }
    cluster.trireme(&["start", "node-3"]);

    kubectl.line("autoscale deployment demo --min 6 --max 9 --cpu-percent 5000");
    kubectl.line("rollout restart deployment/demo");
    cluster.trireme(&["kill", "zone-b"]);
    kubectl.until("rollout status deployment/demo --watch=false", |printed| printed.contains("successfully")).await;
    wait_for_pods_outside(&kubectl, "demo", "node-2", 6).await;
    kubectl
        .until_shows("hpa/demo", r#"{.status.conditions[?(@.type=="ScalingActive")].status},{.status.desiredReplicas}"#, "True,6")
        .await;
}

/// Cloudflare's outage of November 2020.
#[tokio::test]
async fn broken_links_between_two_nodes_and_between_two_masters_cost_no_pod_and_no_election() {
    let demo = Demo::start(3).await;
    let cluster = &demo.cluster;
    let callers = demo.callers("node-1").await;
    let spec = ClusterSpec::load_existing(cluster.layout()).expect("the cluster has a spec");
    let leader = cluster.leader().await;
    let follower = spec.masters.iter().find(|master| master.name != leader).expect("there are three masters");
    let pods = || cluster.kubectl().line(&format!("--context {leader} get pods --output=name"));
    let before = pods();

    break_link(cluster, "node-1", spec.nodes[1].address);
    break_link(cluster, &leader, follower.peer.ip());
    sleep(FAULT_TIME).await;
    wait_until_served(&callers[..1]).await;
    // Longer than the wait before the pods of a single machine are replaced.
    sleep(6 * FAULT_TIME).await;
    assert_no_failure(&callers[..1], "while a link is broken");
    assert_eq!((cluster.leader().await, pods()), (leader.clone(), before));
}

/// kubernetes#82494.
#[tokio::test]
async fn a_zone_that_stays_away_after_a_power_loss_of_all_zones_loses_its_pods() {
    let demo = Demo::start(3).await;
    demo.cluster.trireme(&["kill", "zone-a", "zone-b", "zone-c"]);
    demo.cluster.trireme(&["start", "zone-a", "zone-c"]);
    demo.wait_for_zones("{.status.state}", "Healthy Lost Healthy").await;
    demo.wait_for_pods([3, 0, 3]).await;
}

/// kubernetes#131182.
#[tokio::test]
async fn with_too_little_room_the_pods_of_a_higher_priority_run() {
    let demo = Demo::start(3).await;
    let kubectl = demo.cluster.kubectl();
    let slots = r#"{"status":{"capacity":{"example.com/slot":"2"},"allocatable":{"example.com/slot":"2"}}}"#;
    for node in ["node-1", "node-2", "node-3"] {
        kubectl.line(&format!("patch node {node} --subresource status --patch {slots}"));
    }
    kubectl.line("create priorityclass high --value 1000");
    kubectl.line("annotate namespace default trireme.io/when-zones-are-full=preempt");
    for (name, class) in [("shop", Some("high")), ("batch", None)] {
        let container =
            json!({ "image": "demo:1", "command": ["sleep", "3600"], "resources": { "limits": { "example.com/slot": 1 } } });
        deploy(
            &kubectl,
            name,
            3,
            json!({ "containers": [container], "priorityClassName": class, "topologySpreadConstraints": spread(name) }),
        );
    }

    demo.cluster.trireme(&["kill", "zone-b"]);
    wait_for_pods_outside(&kubectl, "shop", "node-2", 3).await;
    wait_for_pods_outside(&kubectl, "batch", "node-2", 1).await;
}

/// The outages of AWS in Sydney in 2016 and in Frankfurt in 2021, with kubernetes#48696 and kubernetes#104098.
#[tokio::test]
async fn when_most_of_a_zone_is_lost_an_only_pod_is_replaced_despite_a_full_quota_and_its_connections_are_reset() {
    let demo = Demo::start(9).await;
    let kubectl = demo.cluster.kubectl();
    let on_node_2 = json!({ "matchExpressions": [{ "key": "kubernetes.io/hostname", "operator": "In", "values": ["node-2"] }] });
    let affinity = json!({ "nodeAffinity": { "preferredDuringSchedulingIgnoredDuringExecution": [{ "weight": 100, "preference": on_node_2 }] } });
    let echo = json!({ "image": "demo:1", "command": ["nc", "-ll", "-p", "6379", "-e", "cat"] });
    deploy(&kubectl, "cache", 1, json!({ "containers": [echo], "affinity": affinity }));
    kubectl.until_shows("pods -l app=cache", "{..nodeName}", "node-2").await;
    kubectl.line("expose deployment cache --port 6379");
    let script = "until nc cache 6379 < /dev/null; do sleep 1; done; while echo sent; do sleep 1; done | nc cache 6379; echo ended; sleep 3600";
    deploy(
        &kubectl,
        "client",
        1,
        json!({ "containers": [{ "image": "demo:1", "command": ["sh", "-c", script] }], "nodeName": "node-1" }),
    );
    kubectl.until("logs deployment/client", |log| log.contains("sent")).await;
    kubectl.line("create quota full --hard pods=8");
    kubectl.until_shows("quota/full", "{.status.used.pods}", "8").await;

    demo.cluster.trireme(&["cut", "node-2"]);
    demo.cluster.trireme(&["cut", "node-5"]);
    wait_for_pods_outside(&kubectl, "cache", "node-2", 1).await;
    kubectl.until("logs deployment/client", |log| log.contains("ended")).await;
}

/// sourcegraph#2076.
#[tokio::test]
async fn a_pod_with_a_built_in_volume_or_a_disk_of_its_own_waits_for_its_zone() {
    let demo = Demo::start(3).await;
    let kubectl = demo.cluster.kubectl();
    kubectl.line("cordon node-1 node-3");
    let claim = json!({ "accessModes": ["ReadWriteOnce"], "resources": { "requests": { "storage": "16Mi" } } });
    kubectl.apply(
        &json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": { "name": "db" }, "spec": claim }).to_string(),
    );
    let mounts = json!([{ "name": "data", "mountPath": "/data" }]);
    let container = json!({ "image": "demo:1", "command": ["sh", "-c", "echo started >> /data/log; sync; cat /data/log; sleep 3600"], "volumeMounts": mounts });
    deploy(
        &kubectl,
        "db",
        1,
        json!({ "containers": [container], "volumes": [{ "name": "data", "persistentVolumeClaim": { "claimName": "db" } }] }),
    );
    // No container mounts the disk, so it needs no server.
    let disk =
        json!({ "name": "disk", "iscsi": { "targetPortal": "127.0.0.1", "iqn": "iqn.2026-01.test.example:disks", "lun": 1 } });
    deploy(
        &kubectl,
        "disk",
        1,
        json!({ "containers": [{ "image": "demo:1", "command": ["sleep", "3600"] }], "volumes": [disk] }),
    );
    kubectl.line("uncordon node-1 node-3");

    demo.cluster.trireme(&["kill", "zone-b"]);
    demo.wait_for_pods([3, 0, 3]).await;
    assert_eq!(kubectl.line("get pods -l app!=demo --output=jsonpath={..nodeName}"), "node-2 node-2");
    demo.cluster.trireme(&["start", "zone-b"]);
    kubectl.until("logs deployment/db", |log| log == "started\nstarted\n").await;
}
