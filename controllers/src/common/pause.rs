//! The pauses of loops that visit all nodes or all pods. They grow with the cluster, so that each loop takes a few percent of a
//! core at any size. After the loss of a zone, the leader needs the rest to replace pods.

use std::time::Duration;

const PER_NODE: Duration = Duration::from_micros(200);
const PER_POD: Duration = Duration::from_micros(50);

pub fn after_nodes(count: usize, shortest: Duration) -> Duration {
    PER_NODE.mul_f64(count as f64).max(shortest)
}

pub fn after_pods(count: usize, shortest: Duration) -> Duration {
    PER_POD.mul_f64(count as f64).max(shortest)
}
