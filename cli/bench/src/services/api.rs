//! Creates the pods and Services that are measured.

use std::{net::IpAddr, ops::Range, time::Duration};

use anyhow::{Context, Result, ensure};
use futures::{StreamExt, TryStreamExt, stream};
use http::Request;
use kube::Client;
use serde_json::{Value, json};

use crate::{measured_cluster::IMAGE, stopwatch::now};

/// The port of each Service, and of the server behind it.
pub const PORT: u16 = 18080;
const PODS: &str = "/api/v1/namespaces/default/pods";
/// The condition that decides whether a pod is ready.
const READINESS_GATE: &str = "trireme.io/bench";
const POLL: Duration = Duration::from_millis(100);
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// How many requests are sent at the same time.
const CONCURRENT_REQUESTS: usize = 16;

pub struct Api(pub Client);

impl Api {
    pub async fn create(&self, path: &str, object: &Value) -> Result<Value> {
        let request = Request::post(path).header("content-type", "application/json").body(serde_json::to_vec(object)?)?;
        Ok(self.0.request(request).await?)
    }

    /// Starts an idle pod with its name as the label `app`, and returns its address. It is not ready until [`Api::set_ready`].
    pub async fn start_pod(&self, name: &str, node: &str) -> Result<IpAddr> {
        let container = json!({ "name": "idle", "image": IMAGE, "command": ["sleep", "1000000"] });
        let spec =
            json!({ "nodeName": node, "containers": [container], "readinessGates": [{ "conditionType": READINESS_GATE }] });
        let mut pod =
            self.create(PODS, &json!({ "metadata": { "name": name, "labels": { "app": name } }, "spec": spec })).await?;
        let began = now();
        while pod["status"]["phase"] != "Running" {
            ensure!(began.elapsed() < START_TIMEOUT, "the pod {name} does not start: {}", pod["status"]);
            tokio::time::sleep(POLL).await;
            pod = self.0.request(Request::get(format!("{PODS}/{name}")).body(Vec::new())?).await?;
        }
        Ok(pod["status"]["podIP"].as_str().context("the pod has no address")?.parse()?)
    }

    /// Sets the pod's readiness gate to `True` or `False`. Its node then changes its condition `Ready`.
    pub async fn set_ready(&self, pod: &str, status: &str) -> Result<()> {
        let patch = json!({ "status": { "conditions": [{ "type": READINESS_GATE, "status": status }] } });
        self.patch(&format!("{PODS}/{pod}/status"), &patch).await
    }

    pub async fn patch(&self, path: &str, patch: &Value) -> Result<()> {
        let request = Request::patch(path).header("content-type", "application/strategic-merge-patch+json");
        self.0.request::<Value>(request.body(serde_json::to_vec(patch)?)?).await?;
        Ok(())
    }

    /// Creates a Service for a pod, or one without a selector. Returns its cluster IP.
    pub async fn create_service(&self, name: &str, pod: Option<&str>) -> Result<IpAddr> {
        let selector = pod.map(|pod| json!({ "app": pod }));
        let service = json!({ "metadata": { "name": name }, "spec": { "selector": selector, "ports": [{ "port": PORT }] } });
        let created = self.create("/api/v1/namespaces/default/services", &service).await?;
        Ok(created["spec"]["clusterIP"].as_str().context("the Service has no cluster IP")?.parse()?)
    }

    async fn add_endpoint(&self, service: &str, address: IpAddr) -> Result<()> {
        let slice = json!({
            "metadata": { "name": service, "labels": { "kubernetes.io/service-name": service } },
            "addressType": "IPv4",
            "ports": [{ "port": PORT }],
            "endpoints": [{ "addresses": [address] }],
        });
        self.create("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", &slice).await.map(drop)
    }

    /// Creates Services with one endpoint each.
    pub async fn create_services(&self, numbers: Range<u32>, endpoint: IpAddr) -> Result<()> {
        let create = async |number| {
            let name = format!("service-{number}");
            self.create_service(&name, None).await?;
            self.add_endpoint(&name, endpoint).await
        };
        stream::iter(numbers).map(create).buffer_unordered(CONCURRENT_REQUESTS).try_collect().await
    }
}
