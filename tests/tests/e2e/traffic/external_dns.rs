//! The names of the cluster in a zone of BIND.

use std::{fs, process::Command};

use trireme_tests::cluster::Cluster;

use super::{apply, expect, field};

const PORT: &str = "5300";
const KEY: &str = "dHJpcmVtZSB0ZXN0cyBrZWVwIG5vIHNlY3JldHMgaGVyZQ==";
const ZONE: &str = "$TTL 60
@ SOA ns admin 1 60 60 60 60
@ NS ns
ns A 192.0.2.53
shop MX 10 ns
theirs A 192.0.2.99
";

fn service(names: &str, target: &str) -> String {
    let annotation = format!("external-dns.alpha.kubernetes.io/hostname: '{names}'");
    format!(
        "---\n{{apiVersion: v1, kind: Service, metadata: {{name: named, annotations: {{{annotation}}}}}, spec: {{{target}}}}}"
    )
}

fn zone(key: &str) -> String {
    let data = format!("server: '127.0.0.1:{PORT}', zone: example.test, key-name: cluster, key-secret: \"{key}\\n\"");
    format!(
        "---\n{{apiVersion: v1, kind: Secret, metadata: {{name: example, namespace: kube-system}}, type: trireme.io/dns-zone, stringData: {{{data}}}}}"
    )
}

/// Its records, with single spaces and without the zone's name.
fn records() -> String {
    let output =
        Command::new("dig").args(["@127.0.0.1", "-p", PORT, "+noall", "+answer", "example.test", "AXFR"]).output().unwrap();
    let text = String::from_utf8_lossy(&output.stdout).replace(".example.test.", "");
    text.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" ") + "\n").collect()
}

fn start_bind(dir: &std::path::Path) -> tokio::process::Child {
    fs::write(dir.join("zone"), ZONE).unwrap();
    let settings = format!(
        "options {{ directory {dir:?}; listen-on port {PORT} {{ 127.0.0.1; }}; listen-on-v6 {{ none; }}; recursion no; notify no;
         dnssec-validation no; pid-file none; session-keyfile none; allow-transfer {{ any; }}; }}; controls {{ }};
         key cluster {{ algorithm hmac-sha256; secret \"{KEY}\"; }};
         zone example.test {{ type primary; file \"zone\"; allow-update {{ key cluster; }}; }};"
    );
    fs::write(dir.join("named.conf"), settings).unwrap();
    // AppArmor keeps the installed program out of this directory.
    fs::copy("/usr/sbin/named", dir.join("named")).expect("the package bind9 is installed");
    tokio::process::Command::new(dir.join("named"))
        .args(["-f", "-n1", "-c"])
        .arg(dir.join("named.conf"))
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

/// The Ingress is older than the Service that has the name.
async fn a_name_stays_in_its_namespace(cluster: &Cluster, address: &str) {
    let held = service("held.example.test", "type: ExternalName, externalName: ns.example.test");
    cluster.kubectl().ok_with_input(&["apply", "--namespace=kube-public", "-f", "-"], &held);
    expect("held 60 IN CNAME ns", records).await;
    let annotate = |change: &str| cluster.kubectl().ok(&["annotate", "ingress/shop", change]);
    annotate("external-dns.alpha.kubernetes.io/hostname=held.example.test");
    expect("held.example.test belongs to the Service named", || cluster.kubectl().ok(&["events", "--for=ingress/shop"])).await;
    cluster.kubectl().ok(&["delete", "--namespace=kube-public", "service/named"]);
    expect(&format!("held 60 IN A {address}"), records).await;
    annotate("external-dns.alpha.kubernetes.io/hostname-");
}

pub async fn names_follow_their_objects(cluster: &Cluster, address: &str) {
    let dir = tempfile::tempdir().unwrap();
    let _bind = start_bind(dir.path());
    expect("theirs 60 IN A", records).await;
    let events = || cluster.kubectl().ok(&["events", "--all-namespaces", "--types=Warning"]);
    apply(cluster, &zone("d3Jvbmc="));
    expect("has no valid signature", events).await;
    apply(
        cluster,
        &service("Theirs.example.test, *.any.example.test., elsewhere.test", "externalIPs: [192.0.2.8], ports: [{port: 80}]"),
    );
    apply(cluster, &zone(KEY));
    let gateway = field(cluster, "gateway/edge", ".status.addresses[0].value").await;
    for record in [format!("shop 60 IN A {address}"), format!("edge 60 IN A {gateway}"), "*.any 60 IN A 192.0.2.8".to_owned()] {
        expect(&record, records).await;
    }
    expect(
        "Failed to update the name theirs.example.test at 127.0.0.1:5300: the name has records that belong to another owner",
        events,
    )
    .await;

    let annotate =
        |change: &str| cluster.kubectl().ok(&["annotate", "ingress/shop", &format!("external-dns.alpha.kubernetes.io/{change}")]);
    annotate("target=ns.example.test");
    expect("Failed to update the name shop.example.test", events).await;
    assert!(records().contains("shop 60 IN A"), "an alias cannot stand beside its MX record");
    annotate("target-");

    // The next leader knows which names to delete, and who holds them.
    let leader = cluster.leader().await;
    cluster.trireme(&["stop", &leader]);
    cluster.trireme(&["start", &leader]);
    apply(cluster, &service("*.any.example.test", "type: ExternalName, externalName: ns.example.test"));
    expect("*.any 60 IN CNAME ns", records).await;
    a_name_stays_in_its_namespace(cluster, address).await;
    cluster.kubectl().ok(&["delete", "service/named", "gateway/edge"]);
    expect("4 names", || {
        format!("{} names", records().lines().filter(|line| line.contains(" IN A ") || line.contains(" TXT ")).count())
    })
    .await;
    let rest = records();
    assert!(rest.contains("theirs 60 IN A 192.0.2.99") && rest.contains("shop 60 IN MX") && !rest.contains("any"), "{rest}");
    expect("no front", || cluster.kubectl().ok(&["get", "services"]).find("gateway-edge").map_or("no front", |_| "").to_owned())
        .await;
}
