//! The pods that really run, as their machines know it.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::{Instant, sleep_until};

use super::cluster::ScenarioCluster;

/// The node of each pod that has a running container, whether or not the node is reachable. By the pod's namespace and name.
pub type RunningPods = BTreeMap<String, String>;

/// One reading at the end of each second, and a warning for each pod of a StatefulSet that runs on two nodes at once.
pub async fn record(cluster: &ScenarioCluster, seconds: u64) -> (Vec<RunningPods>, Vec<String>) {
    let mut end = Instant::now();
    let mut readings = Vec::new();
    let mut warnings = BTreeMap::new();
    for second in 0..seconds {
        end += Duration::from_secs(1);
        sleep_until(end).await;
        let mut running = RunningPods::new();
        for kernel in cluster.subnet.kernels() {
            let Some(node) = cluster.machines.iter().find(|one| one.simulated.host.address() == kernel.host.address()) else {
                continue;
            };
            for sandbox in kernel.running_pods().await {
                let pod = format!("{}/{}", sandbox.pod.namespace, sandbox.pod.name);
                let name = &node.simulated.name;
                if let Some(other) = running.insert(pod.clone(), name.clone()).filter(|other| other != name) {
                    let warning = format!("{pod} runs twice in second {second}, on {other} and on {name}");
                    warnings.entry(pod).or_insert(warning);
                }
            }
        }
        readings.push(running);
    }
    (readings, warnings.into_values().collect())
}
