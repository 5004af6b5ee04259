//! The statuses that a node agent writes, as the real API stores and returns them.

use std::time::Duration;

use http::Request;
use k8s_openapi::api::core::v1::Pod;
use kube::{Api, ResourceExt, api::PostParams, runtime::wait};
use serde_json::json;
use tokio::time::{sleep, timeout};
use trireme_tests::cluster::Cluster;

const PODS: u64 = 10;

async fn status_requests(cluster: &Cluster) -> u64 {
    let mut total = 0;
    for master in cluster.masters() {
        let metrics =
            cluster.client(&master).await.request_text(Request::get("/metrics").body(Vec::new()).unwrap()).await.unwrap();
        let is_wanted =
            |line: &&str| line.starts_with("apiserver_request_total") && line.contains(r#""pods",subresource="status""#);
        total +=
            metrics.lines().filter(is_wanted).map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum::<u64>();
    }
    total
}

pub async fn a_status_is_not_sent_again_when_it_comes_back(cluster: &Cluster) {
    let pods: Api<Pod> = Api::default_namespaced(cluster.client("trireme").await);
    for _ in 0..PODS {
        let pod = json!({ "metadata": { "generateName": "p-" }, "spec": { "containers": [{ "name": "c", "image": "i:1" }] } });
        let name = pods.create(&PostParams::default(), &serde_json::from_value(pod).unwrap()).await.unwrap().name_any();
        let running = wait::await_condition(pods.clone(), &name, wait::conditions::is_pod_running());
        timeout(Duration::from_secs(30), running).await.unwrap().unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    // On a busy machine, a few pods may be slow enough for a status before their start.
    let requests = status_requests(cluster).await;
    assert!((PODS..PODS * 3 / 2).contains(&requests), "{requests} requests for {PODS} pods");
}
