//! A pod's place on a node, with the volumes that it takes there, before anything is written.

use std::sync::Arc;

use trireme_placement::volumes::VolumeWrite;

use crate::{cluster::Cluster, plugins::VolumeFilter, pod::PodInfo};

#[derive(Debug)]
pub struct Reservation {
    pub pod: Arc<PodInfo>,
    pub node: Arc<str>,
    /// `None` if all claims are bound.
    pub volume_writes: Option<Vec<VolumeWrite>>,
}

impl Reservation {
    /// The node must have passed the filters.
    pub fn make(pod: Arc<PodInfo>, node: Arc<str>, cluster: &mut Cluster) -> Self {
        cluster.assign(&pod, &node);
        let spec = pod.claims.0.first().and_then(|_| cluster.node(cluster.node_named(&node)?));
        let volume_writes = spec.and_then(|(_, spec)| VolumeFilter::new(&pod, &cluster.storage).writes(&node, spec));
        volume_writes.iter().flatten().for_each(|write| cluster.storage.assume(write));
        Self { pod, node, volume_writes }
    }

    pub fn cancel(self, cluster: &mut Cluster) {
        cluster.remove_pod(&self.pod.uid);
        self.volume_writes.iter().flatten().for_each(|write| _ = cluster.storage.forget(write));
    }
}
