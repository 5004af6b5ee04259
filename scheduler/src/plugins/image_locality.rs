//! ImageLocality: prefers nodes that already have the pod's images. Images on few nodes count less, so that not all pods go to
//! the same node.

use super::normalize::MAX_NODE_SCORE;
use crate::{cluster::Cluster, node::NodeSpec, pod::PodInfo};

/// Fewer bytes give no score.
const MIN_BYTES: i64 = 23 * 1024 * 1024;
/// More bytes, for each container, give no higher score.
const MAX_BYTES_PER_CONTAINER: i64 = 1000 * 1024 * 1024;

pub fn score(pod: &PodInfo, spec: &NodeSpec, cluster: &Cluster) -> i64 {
    let node_count = cluster.node_count();
    if pod.images.is_empty() || spec.images.is_empty() || node_count == 0 {
        return 0;
    }
    let mut bytes: i64 = 0;
    for image in &pod.images {
        let Some(size) = spec.images.get(image) else { continue };
        let weighted = *size as f64 * cluster.nodes_with_image(image) as f64 / node_count as f64;
        // A node can report any size.
        bytes = bytes.saturating_add(weighted as i64);
    }
    let max_bytes = MAX_BYTES_PER_CONTAINER * pod.images.len() as i64;
    MAX_NODE_SCORE * (bytes.clamp(MIN_BYTES, max_bytes) - MIN_BYTES) / (max_bytes - MIN_BYTES)
}
