//! The names of a cluster: pods resolve them, and so does everybody else while no master answers.

use std::{
    io::{Read, Write},
    net::TcpStream,
    process::Command,
    time::Duration,
};

use k8s_openapi::api::core::v1::Pod;
use kube::Api;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image, isolated_network,
    wait::until,
};

const TIMEOUT: Duration = Duration::from_secs(60);
const DNS_SERVER: &str = "10.96.0.10";

/// A pod with a name of its own in a headless Service, a Service without pods, and an alias for that one.
const OBJECTS: &str = "
apiVersion: v1
kind: Pod
metadata: { name: db-0, labels: { app: db } }
spec:
  hostname: db-0
  subdomain: db
  terminationGracePeriodSeconds: 0
  containers: [{ name: main, image: example.test/busybox:1, command: [sleep, '1000000'] }]
---
apiVersion: v1
kind: Service
metadata: { name: db }
spec: { clusterIP: None, selector: { app: db }, ports: [{ name: sql, port: 5432 }] }
---
apiVersion: v1
kind: Service
metadata: { name: web }
spec: { clusterIP: 10.96.0.77, ports: [{ name: http, port: 80 }] }
---
apiVersion: v1
kind: Service
metadata: { name: alias }
spec: { type: ExternalName, externalName: web.default.svc.cluster.local }
";

/// Asks the cluster's DNS server from outside of the cluster.
async fn resolve(name: &str) -> Result<String, String> {
    let output = Command::new("busybox").args(["nslookup", name, DNS_SERVER]).output().map_err(|error| error.to_string())?;
    Ok(String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned())
}

/// Asks for the IPv4 address of a name over TCP. Returns the last one in the response.
fn resolve_over_tcp(name: &str) -> std::io::Result<[u8; 4]> {
    let mut query = vec![0, 7, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    for label in name.split('.') {
        query.push(u8::try_from(label.len()).expect("labels are short"));
        query.extend(label.as_bytes());
    }
    query.extend([0, 0, 1, 0, 1]);
    let mut stream = TcpStream::connect((DNS_SERVER, 53))?;
    stream.write_all(&[&u16::try_from(query.len()).expect("queries are short").to_be_bytes(), query.as_slice()].concat())?;
    let mut length = [0; 2];
    stream.read_exact(&mut length)?;
    let mut response = vec![0; u16::from_be_bytes(length).into()];
    stream.read_exact(&mut response)?;
    Ok(*response.last_chunk().expect("a response has a header"))
}

#[test]
fn names_are_resolved_in_pods_and_without_masters() {
    isolated_network::enter();
    let runtime = tokio::runtime::Runtime::new().expect("a runtime");
    runtime.block_on(async {
        let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
        image::load(&cluster);
        let kubectl = cluster.kubectl();
        kubectl.ok_with_input(&["apply", "-f", "-"], OBJECTS);
        kubectl.ok(&["wait", "--for=condition=Ready", "--timeout=60s", "pod/db-0"]);
        let pods: Api<Pod> = Api::default_namespaced(cluster.client("trireme").await);
        let pod = pods.get("db-0").await.expect("the pod exists");
        let pod_ip = pod.status.and_then(|status| status.pod_ip).expect("a ready pod has an address");

        // Pods also know the short names. `ping` prints the address before it sends anything.
        let ping = "for name in kubernetes.default web alias db db-0.db; do ping -c 1 -W 1 $name; done";
        until("the pod resolves every name", TIMEOUT, || async {
            let output = String::from_utf8_lossy(&kubectl.run(&["exec", "db-0", "--", "sh", "-c", ping], "").stdout).into_owned();
            let found: Vec<&str> = output.lines().filter(|line| line.starts_with("PING")).collect();
            let addresses = ["10.96.0.1", "10.96.0.77", "10.96.0.77", &pod_ip, &pod_ip];
            let is_complete = found.len() == addresses.len()
                && found.iter().zip(addresses).all(|(line, address)| line.contains(&format!("({address})")));
            if is_complete { Ok(()) } else { Err(output) }
        })
        .await;

        // The node's agent starts again while no master answers.
        let saved = cluster.layout().process("node-1").join("dns.json");
        until("the names are on disk", TIMEOUT, || async {
            let text = std::fs::read_to_string(&saved).map_err(|error| error.to_string())?;
            if text.contains("db-0") { Ok(()) } else { Err(text) }
        })
        .await;
        cluster.trireme(&["kill", "master-1"]);
        cluster.trireme(&["kill", "node-1"]);
        cluster.trireme(&["start", "node-1"]);
        let names = [
            ("kubernetes.default.svc.cluster.local", "10.96.0.1"),
            ("web.default.svc.cluster.local", "10.96.0.77"),
            ("alias.default.svc.cluster.local", "10.96.0.77"),
            ("db.default.svc.cluster.local", &pod_ip),
            ("db-0.db.default.svc.cluster.local", &pod_ip),
            ("10.96.0.77", "web.default.svc.cluster.local"),
            (&pod_ip, "db-0.db.default.svc.cluster.local"),
        ];
        for (name, expected) in names {
            until(&format!("{name} leads to {expected} without a master"), TIMEOUT, || async {
                let response = resolve(name).await?;
                if response.contains(expected) { Ok(()) } else { Err(response) }
            })
            .await;
        }
        assert_eq!(resolve_over_tcp("web.default.svc.cluster.local").expect("the server answers over TCP"), [10, 96, 0, 77]);
    });
}

// One thread, so that all its work is in the new network.
#[tokio::test]
async fn a_cluster_can_have_another_domain() {
    isolated_network::enter();
    let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    cluster.trireme(&["down"]);
    assert!(cluster.command(&["up", "--detach"]).env("TRIREME_CLUSTER_DOMAIN", "Corp.Example.").status().unwrap().success());
    image::load(&cluster);
    let kubectl = cluster.kubectl();
    kubectl.apply(OBJECTS);
    kubectl.until("exec db-0 -- hostname -f", |name| name.trim() == "db-0.db.default.svc.corp.example").await;
    let search = kubectl.line("exec db-0 -- cat /etc/resolv.conf");
    assert!(search.contains("search default.svc.corp.example svc.corp.example corp.example"), "{search}");
    kubectl.until("exec db-0 -- nslookup -type=a web.default.svc.corp.example", |response| response.contains("10.96.0.77")).await;
    // The alias still leads to the usual domain.
    kubectl.ok(&["-n=kube-system", "annotate", "service/kube-dns", "trireme.io/dns-rewrite=*.cluster.local *.corp.example"]);
    kubectl
        .until("exec db-0 -- nslookup -type=a alias.default.svc.corp.example", |response| response.contains("10.96.0.77"))
        .await;
}

#[test]
fn a_broken_resolv_conf_gets_an_event_and_pods_still_find_the_api() {
    isolated_network::enter();
    isolated_network::configure("mount --bind /bin/true /etc/resolv.conf");
    let cluster = Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    image::load(&cluster);
    let kubectl = cluster.kubectl();
    // In another namespace than that of the Service `kubernetes`.
    let in_namespace = |arguments: &[&str]| kubectl.ok(&[&["--namespace=kube-system"], arguments].concat());
    in_namespace(&["run", "asker", "--image", image::BUSYBOX, "--", "sleep", "1000000"]);
    in_namespace(&["wait", "--for=condition=Ready", "--timeout=60s", "pod/asker"]);
    let script = "echo $KUBERNETES_SERVICE_HOST; ping -c 1 -W 1 kubernetes.default | head -n 1";
    let output = in_namespace(&["exec", "asker", "--", "sh", "-c", script]);
    assert!(output.starts_with("10.96.0.1\nPING kubernetes.default (10.96.0.1)"), "{output}");
    let events = kubectl.ok(&["get", "events", "--field-selector=reason=CheckLimitsForResolvConf"]);
    assert!(events.contains("node/node-1") && events.contains("cannot read /etc/resolv.conf"), "{events}");
}
