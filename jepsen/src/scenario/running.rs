//! The pods that really run, as their machines know it.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::cluster::ScenarioCluster;

/// The node of each pod that has a running container, whether or not the node is reachable. By the pod's namespace and name.
pub type RunningPods = BTreeMap<String, String>;

/// One reading at the end of each second.
pub async fn record(cluster: &ScenarioCluster, seconds: u64) -> Vec<RunningPods> {
    let mut end = Instant::now();
    let mut readings = Vec::new();
    for _ in 0..seconds {
        end += Duration::from_secs(1);
        sleep_until(end).await;
        let mut running = RunningPods::new();
        for kernel in cluster.subnet.kernels() {
            let Some(node) = cluster.machines.iter().find(|one| one.simulated.host.address() == kernel.host.address()) else {
                continue;
            };
            for sandbox in kernel.running_pods().await {
                running.insert(format!("{}/{}", sandbox.pod.namespace, sandbox.pod.name), node.simulated.name.clone());
            }
        }
        readings.push(running);
    }
    readings
}
