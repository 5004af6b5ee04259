//! Applications that people run on Kubernetes, with their usual kind of manifests. The images are large, so only `make test-long`
//! runs these tests.

use std::collections::BTreeSet;

use tokio::process::Command;
use trireme_tests::{
    cluster::{Cluster, Pods},
    image, isolated_network,
};

use crate::workloads::namespace::{Namespace, eventually, name_of, require};

fn cluster_with(images: &[&str]) -> Cluster {
    isolated_network::enter();
    let cluster = Cluster::start(Pods::Real, 3);
    image::load(&cluster);
    for name in images {
        image::load_packaged(&cluster, name);
    }
    cluster
}

/// The URL of a Service's load balancer.
async fn url_of(namespace: &Namespace<'_>, service: &str) -> String {
    format!("http://{}", namespace.text(&format!("services/{service}"), "/status/loadBalancer/ingress/0/ip").await)
}

async fn curl(arguments: &[&str]) -> Result<String, String> {
    let options = ["--silent", "--show-error", "--fail-with-body", "--max-time", "30"];
    let output = Command::new("curl").args(options).args(arguments).output().await.expect("curl runs");
    let output = require(output, |output| output.status.success())?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

async fn wait_for_response(arguments: &[&str], expected: &str) {
    let what = format!("{arguments:?} answers with {expected}");
    eventually(&what, async || require(curl(arguments).await?, |response| response.contains(expected))).await;
}

#[tokio::test]
async fn spark_submit_runs_a_job_with_10_executors() {
    let cluster = cluster_with(&["spark"]);
    let namespace = Namespace::with(&cluster, "spark", include_str!("manifests/spark.yaml")).await;
    namespace.wait_for("pods/driver", "/status/phase", "Running").await;
    let executors = async || namespace.pods("spark-role=executor").await;
    let started = eventually("there are 10 executors", async || require(executors().await, |pods| pods.len() == 10)).await;

    namespace.wait_for("pods/driver", "/status/phase", "Succeeded").await;
    namespace.wait_for("batch/v1 jobs/submit", "/status/succeeded", 1).await;
    let log = namespace.kubectl("logs driver").await;
    let used: BTreeSet<&str> = log.lines().filter_map(|line| line.strip_prefix("executor: ")).collect();
    assert_eq!(used, started.iter().map(name_of).collect(), "{log}");
    assert!(log.contains("sums: [(0, 2499950000), (1, 2500000000)]"), "{log}");
    eventually("the executors are deleted", async || require(executors().await, Vec::is_empty)).await;
}

#[tokio::test]
async fn a_web_shop_keeps_a_cart_while_all_its_pods_are_replaced() {
    let cluster = cluster_with(&["python", "redis"]);
    let namespace = Namespace::with(&cluster, "shop", include_str!("manifests/shop.yaml")).await;
    let cart = format!("{}/carts/alice", url_of(&namespace, "frontend").await);
    wait_for_response(&["-X", "PUT", "--data", "count=2", &format!("{cart}/oar")], "saved").await;
    wait_for_response(&["-X", "PUT", "--data", "count=1", &format!("{cart}/sail")], "saved").await;
    wait_for_response(&[&cart], r#"{"total":380}"#).await;

    namespace.kubectl("delete pods --all").await;
    wait_for_response(&[&cart], r#"{"total":380}"#).await;
}

#[tokio::test]
async fn prometheus_discovers_and_scrapes_masters_nodes_and_pods() {
    let cluster = cluster_with(&["prometheus"]);
    let namespace = Namespace::with(&cluster, "monitoring", include_str!("manifests/prometheus.yaml")).await;
    let url = format!("{}/api/v1/query", url_of(&namespace, "prometheus").await);
    let wait_for_count = async |series: &str, count: usize| {
        wait_for_response(&["--data-urlencode", &format!("query=count({series})"), &url], &format!(r#","{count}"]"#)).await;
    };
    for (series, count) in [
        (r#"up{job="apiservers"} == 1"#, 3),
        (r#"up{job="nodes"} == 1"#, 3),
        (r#"node_cpu_usage_seconds_total{job="resources"} > 0"#, 3),
        (r#"container_memory_working_set_bytes{job="cadvisor", namespace="monitoring", container="exporter"} > 0"#, 2),
        (r#"rate(container_cpu_usage_seconds_total{job="cadvisor", container="prometheus"}[1m]) > 0"#, 1),
        ("rowers == 170", 2),
    ] {
        wait_for_count(series, count).await;
    }
    namespace.kubectl("scale deployment/exporter --replicas=3").await;
    wait_for_count("rowers == 170", 3).await;
}

#[tokio::test]
async fn rabbitmq_forms_a_cluster_and_keeps_a_message_through_a_rolling_update() {
    let cluster = cluster_with(&["rabbitmq"]);
    let namespace = Namespace::with(&cluster, "messaging", include_str!("manifests/rabbitmq.yaml")).await;
    namespace.wait_for_rollout("statefulset/rabbitmq").await;
    let api = format!("{}:15672/api", url_of(&namespace, "rabbitmq").await);
    let request = async |method: &str, path: &str, body: &str, expected: &str| {
        wait_for_response(&["--user", "admin:only-for-tests", "-X", method, "--data", body, &format!("{api}/{path}")], expected)
            .await;
    };
    let all_running = [r#"{"running":true}"#; 3].join(",");
    request("GET", "nodes?columns=running", "", &all_running).await;
    request("PUT", "queues/%2F/orders", r#"{"durable": true, "arguments": {"x-queue-type": "quorum"}}"#, "").await;
    let message = r#"{"routing_key": "orders", "payload": "two oars", "payload_encoding": "string", "properties": {}}"#;
    request("POST", "exchanges/%2F/amq.default/publish", message, r#""routed":true"#).await;

    namespace.kubectl("rollout restart statefulset/rabbitmq").await;
    namespace.wait_for_rollout("statefulset/rabbitmq").await;
    request("GET", "nodes?columns=running", "", &all_running).await;
    request("POST", "queues/%2F/orders/get", r#"{"count": 1, "ackmode": "ack_requeue_true", "encoding": "auto"}"#, "two oars")
        .await;
}
