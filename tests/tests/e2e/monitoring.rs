//! A real Prometheus scrapes a cluster with the alerts of `examples/monitoring`, and a collector gets spans.

use std::{
    convert::Infallible,
    path::PathBuf,
    process::{Command, Stdio},
    sync::{Arc, Mutex},
    time::Duration,
};

use http_body_util::BodyExt;
use hyper::{body::Incoming, server::conn::http2, service::service_fn};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use trireme_tests::{
    cache,
    cluster::{Cluster, Pods},
    wait,
};

const TIMEOUT: Duration = Duration::from_secs(60);
/// What kube-prometheus' alerts and dashboards select of the masters, where a healthy cluster has it.
const OF_MASTERS: [&str; 14] = [
    r#"apiserver_request_total{verb="POST",code="201"}"#,
    r#"apiserver_request_sli_duration_seconds_bucket{verb="PUT",scope="resource",le=~"1(\\.0)?"}"#,
    "apiserver_client_certificate_expiration_seconds_count > 0",
    r#"rest_client_requests_total{code="200"}"#,
    r#"kubernetes_build_info{git_version=~"v1.36.*"}"#,
    r#"kubernetes_healthcheck{name="etcd",type="readyz"} == 1"#,
    "etcd_network_peer_round_trip_time_seconds_count > 0",
    "etcd_network_peer_sent_failures_total",
    "etcd_disk_backend_commit_duration_seconds_bucket",
    r#"scheduler_scheduling_attempt_duration_seconds_count{result="scheduled"} > 0"#,
    "scheduler_pod_scheduling_sli_duration_seconds_bucket > 0",
    "scheduler_scheduling_algorithm_duration_seconds_count > 0",
    r#"workqueue_depth{name="deployment-controller"}"#,
    "workqueue_adds_total > 0 and workqueue_queue_duration_seconds_count > 0",
];
const OF_NODES: [&str; 7] = [
    r#"kubelet_node_name{node="node-1"} 1"#,
    r#"kubelet_pod_worker_duration_seconds_bucket{le="60.0",operation_type="sync"}"#,
    "kubelet_pod_start_duration_seconds_count 1",
    "kubelet_certificate_manager_client_ttl_seconds ",
    "kubelet_certificate_manager_server_ttl_seconds ",
    "kubelet_server_expiration_renew_errors 0",
    "kubernetes_build_info{",
];

fn example(name: &str) -> PathBuf {
    std::env::current_dir().unwrap().join("../examples/monitoring").join(name)
}

fn program(name: &str) -> PathBuf {
    let path = cache::dir().join("prometheus/usr/bin").join(name);
    assert!(path.is_file(), "{} is missing; run `cargo xtask packages test`", path.display());
    path
}

/// The lines of the result.
fn query(address: &str, expression: &str) -> Vec<String> {
    let output =
        Command::new(program("promtool")).args(["query", "instant", &format!("http://{address}"), expression]).output().unwrap();
    String::from_utf8_lossy(&output.stdout).lines().filter(|line| !line.is_empty()).map(str::to_owned).collect()
}

async fn until_data(address: &str, expression: &str) {
    wait::until(expression, TIMEOUT, || async { query(address, expression).pop().ok_or("no data") }).await;
}

#[tokio::test]
async fn alerts_and_the_dashboard_have_their_data_and_see_a_lost_master() {
    let checked = Command::new(program("promtool")).args(["check", "rules"]).arg(example("alerts.yaml")).output().unwrap();
    assert!(checked.status.success(), "{checked:?}");
    let cluster = Cluster::start(Pods::Hollow, 1);
    let kubectl = cluster.kubectl();
    kubectl.ok(&["run", "a", "--image=i"]);
    kubectl.ok(&["wait", "pod/a", "--for=condition=Ready"]);
    let of_node = |path: &str| kubectl.ok(&["get", "--raw", &format!("/api/v1/nodes/node-1/proxy/{path}")]);
    let metrics = of_node("metrics");
    assert_eq!(OF_NODES.iter().find(|series| !metrics.contains(*series)), None, "{metrics}");
    assert!(of_node("metrics/slis").contains("kubernetes_healthcheck{") && of_node("metrics/probes").ends_with("# EOF\n"));

    let pki = cluster.layout().pki();
    let tls = json!({ "ca_file": pki.join("ca.crt"), "cert_file": pki.join("admin.crt"), "key_file": pki.join("admin.key") });
    let masters =
        json!([{ "targets": Vec::from_iter((1..=3).map(|number| format!("127.0.0.1:{}", cluster.port_base() + number))) }]);
    let jobs = ["/metrics", "/metrics/slis"].map(
        |path| json!({ "job_name": path, "metrics_path": path, "scheme": "https", "tls_config": tls, "static_configs": masters }),
    );
    let every = json!({ "scrape_interval": "1s", "evaluation_interval": "1s" });
    let dir = tempfile::tempdir().unwrap();
    let config = json!({ "global": every, "rule_files": [example("alerts.yaml")], "scrape_configs": jobs });
    std::fs::write(dir.path().join("prometheus.yml"), config.to_string()).unwrap();
    let address = &std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let mut prometheus = tokio::process::Command::new(program("prometheus"));
    prometheus.args(["--config.file=prometheus.yml", "--storage.tsdb.path=data", "--web.listen-address", address]);
    let _running = prometheus.current_dir(&dir).stderr(Stdio::null()).kill_on_drop(true).spawn().unwrap();

    let dashboard: Value = serde_json::from_slice(&std::fs::read(example("dashboard.json")).unwrap()).unwrap();
    let panels = dashboard["panels"].as_array().unwrap().iter().filter_map(|panel| panel["targets"][0]["expr"].as_str());
    for expression in panels.chain(OF_MASTERS).chain(["sum(up) == 6"]) {
        until_data(address, &expression.replace("$__rate_interval", "1m")).await;
    }
    assert_eq!(query(address, r#"ALERTS{alertstate="firing"}"#), [""; 0]);

    let leader = cluster.leader().await;
    cluster.trireme(&["kill", cluster.masters().iter().find(|master| **master != leader).unwrap()]);
    until_data(address, r#"ALERTS{alertname="TriremeMemberUnreachable"}"#).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spans_reach_a_collector() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let (address, received) = (listener.local_addr().unwrap(), Arc::new(Mutex::new(String::new())));
    let kept = received.clone();
    let export = service_fn(move |request: http::Request<Incoming>| {
        let kept = kept.clone();
        async move {
            assert_eq!(request.uri().path(), "/opentelemetry.proto.collector.trace.v1.TraceService/Export");
            let message = request.into_body().collect().await.map(|body| body.to_bytes()).unwrap_or_default();
            kept.lock().unwrap().push_str(&String::from_utf8_lossy(&message));
            Ok::<_, Infallible>(tonic::Status::ok("").into_http::<String>())
        }
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(http2::Builder::new(TokioExecutor::new()).serve_connection(TokioIo::new(stream), export.clone()));
        }
    });

    let cluster = Cluster::start(Pods::Hollow, 1);
    cluster.trireme(&["down"]);
    let variables = [("TRIREME_TRACING_ENDPOINT", address.to_string()), ("TRIREME_TRACING_RATIO", "1".to_owned())];
    assert!(cluster.command(&["up", "--detach"]).envs(variables).status().unwrap().success());
    cluster.kubectl().ok(&["create", "deployment", "traced", "--image=i"]);
    wait::until("the spans arrive", TIMEOUT, || async {
        let expected = ["service.name", "/apis/apps/v1/namespaces/default/deployments", "reconcile", "execute"];
        expected.into_iter().find(|text| !received.lock().unwrap().contains(text)).map_or(Ok(()), Err)
    })
    .await;
}
