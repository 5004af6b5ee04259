//! A web server gets more pods under load, and fewer afterwards. Nothing has to be installed for the metrics.

use tokio::time::Instant;
use trireme_tests::cluster::Cluster;

use crate::workloads::namespace::{Namespace, STEP_TIMEOUT, eventually, require};

const DEPLOYMENT: &str = "apps/v1 deployments/web";

pub struct WebServer<'a>(Namespace<'a>);

impl<'a> WebServer<'a> {
    /// Ends the load before it returns.
    pub async fn scale_up_under_load(cluster: &'a Cluster) -> Self {
        let namespace = Namespace::with(cluster, "scaling", include_str!("manifests/autoscaling.yaml")).await;
        namespace.kubectl(&format!("wait hpa/web --for=condition=ScalingActive --timeout={}s", STEP_TIMEOUT.as_secs())).await;
        namespace.wait_for(DEPLOYMENT, "/spec/replicas", 1).await;

        let start = Instant::now();
        namespace.kubectl("scale deployment/load --replicas=1").await;
        namespace.wait_for(DEPLOYMENT, "/status/readyReplicas", 2).await;
        println!("load → new pod: {:.1?}", start.elapsed());

        for (subject, prefix) in [("pods", "web-"), ("nodes", "node-4")] {
            let is_busy = |line: &str| line.starts_with(prefix) && millicores(line) > Some(0);
            let top = async || require(namespace.try_kubectl(&format!("top {subject}")).await?, |top| top.lines().any(is_busy));
            print!("{}", eventually("kubectl top shows the load", top).await);
        }
        namespace.kubectl("scale deployment/load --replicas=0").await;
        Self(namespace)
    }

    pub async fn has_scaled_down(&self) {
        self.0.wait_for(DEPLOYMENT, "/spec/replicas", 1).await;
        self.0.wait_for(DEPLOYMENT, "/status/replicas", 1).await;
    }
}

/// The CPU usage in a line of `kubectl top`.
fn millicores(line: &str) -> Option<u64> {
    line.split_whitespace().nth(1)?.strip_suffix('m')?.parse().ok()
}
