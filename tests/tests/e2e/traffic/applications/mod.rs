//! Django on gunicorn, oauth2-proxy and a gRPC server behind the gateway, and HAProxy in front of it. `make test-apps` runs this.

use std::{
    fs,
    io::{Read, Write},
    net::TcpStream,
    path::Path,
};

use serde_json::json;
use tokio::process::{Child, Command};
use trireme_tests::{
    cache,
    cluster::{Cluster, Pods},
    isolated_network,
};

use super::{apply, curl, expect, field, ingress};

/// The programs run beside the cluster, at this address of the test's network.
const SERVERS: &str = "192.168.77.1";
const HAPROXY: &str = "192.168.77.2";
const CLIENT: &str = "192.168.77.3";
/// Debian's, which has Django and gRPC.
const PYTHON: &str = "/usr/bin/python3";
const FILES: &str = "tests/e2e/traffic/applications";

const CLASS: &str = "
apiVersion: v1
kind: ConfigMap
metadata: { name: nginx, namespace: kube-system }
data: { use-proxy-protocol: 'true', proxy-real-ip-cidr: 192.168.77.2/32 }
---
apiVersion: networking.k8s.io/v1
kind: IngressClass
metadata: { name: nginx }
spec: { controller: trireme.io/gateway, parameters: { kind: ConfigMap, scope: Namespace, namespace: kube-system, name: nginx } }
";

fn start(program: impl AsRef<Path>, arguments: &str) -> Child {
    let mut command = Command::new(program.as_ref());
    command.args(arguments.split_whitespace()).current_dir(FILES).env("PYTHONDONTWRITEBYTECODE", "1");
    command.kill_on_drop(true).spawn().unwrap()
}

fn expose(cluster: &Cluster, name: &str, port: u16) {
    let service =
        json!({ "apiVersion": "v1", "kind": "Service", "metadata": { "name": name }, "spec": { "ports": [{ "port": 80 }] } });
    let slice = json!({ "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": { "name": name, "labels": { "kubernetes.io/service-name": name } },
        "ports": [{ "name": "", "port": port }], "endpoints": [{ "addresses": [SERVERS] }] });
    apply(cluster, &format!("{service}\n{slice}"));
}

#[tokio::test]
async fn real_programs_work_on_both_sides_of_the_gateway() {
    isolated_network::enter();
    for address in [SERVERS, HAPROXY, CLIENT] {
        isolated_network::ip(&format!("address add {address}/32 dev lo"));
    }
    let cluster = &Cluster::start_with(Pods::Real, 1, &["--masters", "1"]);
    let _django = start(PYTHON, &format!("-m gunicorn --bind {SERVERS}:8000 --timeout 5 shop:application"));
    expose(cluster, "django", 8000);
    apply(cluster, CLASS);
    apply(cluster, &ingress("shop", "django", &[("proxy-body-size", "8m")]));
    let address = field(cluster, "ingress/shop", ".status.loadBalancer.ingress[0].ip").await;
    let get = |arguments: &str| curl(&format!("--connect-to ::{address}: {arguments}"));
    expect("user= ", || get("http://shop.test/")).await;
    uploads_arrive_whole(cluster, get);
    a_login_opens_the_site(cluster, get).await;
    a_grpc_stream_goes_both_ways(cluster, &address).await;
    haproxy_tells_the_address_of_the_client(cluster, &address).await;
}

/// Django takes a body without a length for an empty one.
fn uploads_arrive_whole(cluster: &Cluster, get: impl Fn(&str) -> String) {
    let file = cluster.dir().join("upload");
    let ways =
        ["http://shop.test/", "-H transfer-encoding:chunked http://shop.test/", "-k -H content-length: https://shop.test/"];
    // In HTTP/2, curl 7 may drop a response that comes before the end of its upload.
    for (megabytes, ways, expected) in [(5, &ways[..], "uploaded=5000000"), (9, &ways[..2], " 413")] {
        fs::write(&file, vec![b'x'; megabytes * 1_000_000]).unwrap();
        for way in ways {
            let response = get(&format!("-F file=@{} {way}", file.display()));
            assert!(response.contains(expected), "{way}: {response}");
        }
    }
}

async fn a_login_opens_the_site(cluster: &Cluster, get: impl Fn(&str) -> String) {
    let [passwords, cookies] = ["passwords", "cookies"].map(|name| cluster.dir().join(name).display().to_string());
    fs::write(&passwords, "ada:{SHA}5en6G6MezRroT3XKqkdPOmY/BfQ=\n").unwrap();
    let flags = format!(
        "--http-address={SERVERS}:4180 --htpasswd-file={passwords} --cookie-secret=0123456789abcdef --cookie-secure=false \
         --provider=github --client-id=unused --client-secret=unused --email-domain=* --set-xauthrequest --reverse-proxy \
         --whitelist-domain=private.test"
    );
    let mut server = start(cache::dir().join("oauth2-proxy/bin/oauth2-proxy"), &flags);
    expose(cluster, "oauth2-proxy", 4180);
    let annotations = [
        ("auth-url", "http://$host/oauth2/auth"),
        ("auth-signin", "http://$host/oauth2/sign_in?rd=$escaped_request_uri"),
        ("auth-response-headers", "X-Auth-Request-User"),
    ];
    apply(cluster, &ingress("private", "django", &annotations));
    cluster.kubectl().line("create ingress login --class=nginx --rule=private.test/oauth2*=oauth2-proxy:80");
    expect("/oauth2/sign_in?rd=%2Forders%3Fpage%3D2", || get("http://private.test/orders?page=2")).await;
    let login = |password: &str| {
        get(&format!("-L -c {cookies} -d username=ada&password={password}&rd=/orders http://private.test/oauth2/sign_in"))
    };
    assert!(login("wrong").contains(" 401"));
    let response = login("secret");
    assert!(response.contains("user=ada "), "{response}");
    let forged = format!("-b {cookies} -H X-Auth-Request-User:root http://private.test/");
    assert!(get(&forged).contains("user=ada "));
    server.kill().await.unwrap();
    assert!(get(&forged).starts_with("HTTP/1.1 500"));
}

async fn a_grpc_stream_goes_both_ways(cluster: &Cluster, address: &str) {
    let _server = start(PYTHON, &format!("chat.py serve {SERVERS}:50051"));
    expose(cluster, "chat", 50051);
    apply(cluster, &ingress("chat", "chat", &[("backend-protocol", "GRPC"), ("proxy-read-timeout", "2")]));
    expect("5 answers, then ABORTED: enough", || {
        let output = std::process::Command::new(PYTHON).args(["chat.py", "call", address]).current_dir(FILES).output().unwrap();
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
    })
    .await;
}

async fn haproxy_tells_the_address_of_the_client(cluster: &Cluster, address: &str) {
    let listen = |port, version| {
        format!("listen {port}\n bind {HAPROXY}:{port}\n server gateway {address}:{port} {version} source {HAPROXY}\n")
    };
    let defaults = "defaults\n mode tcp\n timeout connect 5s\n timeout client 5s\n timeout server 5s\n";
    let configuration = cluster.dir().join("haproxy.cfg");
    fs::write(&configuration, [defaults, &listen(80, "send-proxy"), &listen(443, "send-proxy-v2")].concat()).unwrap();
    let _haproxy = start("haproxy", &format!("-db -f {}", configuration.display()));
    apply(cluster, &ingress("office", "django", &[("whitelist-source-range", CLIENT)]));
    for scheme in ["http", "https"] {
        let from = |source: &str| curl(&format!("-k --interface {source} --connect-to ::{HAPROXY}: {scheme}://office.test/"));
        expect(&format!("client={CLIENT} scheme={scheme} "), || from(CLIENT)).await;
        assert!(from(SERVERS).contains(" 403"));
    }
    // Only HAProxy may tell an address.
    let mut direct = TcpStream::connect((address, 80)).unwrap();
    write!(direct, "PROXY TCP4 {CLIENT} {address} 4711 80\r\nGET / HTTP/1.0\r\nHost: office.test\r\n\r\n").unwrap();
    let mut status = [0; 12];
    direct.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 400");
}
