//! A pod's place on a node, with the volumes and devices that it takes there, before anything is written.

use std::sync::Arc;

use rand::rngs::StdRng;
use trireme_placement::volumes::VolumeWrite;

use crate::{
    cluster::Cluster,
    devices::writes::{ClaimWrite, Outcome},
    diagnosis::Diagnosis,
    plugins::{DeviceFilter, VolumeFilter},
    pod::PodInfo,
    schedule::Decision,
};

#[derive(Debug)]
pub struct Reservation {
    pub pod: Arc<PodInfo>,
    pub node: Arc<str>,
    /// `None` if all claims of volumes are bound.
    pub volume_writes: Option<Vec<VolumeWrite>>,
    pub claim_writes: Vec<ClaimWrite>,
}

impl Reservation {
    /// # Errors
    /// Why the pod has no node.
    pub fn of(pod: &Arc<PodInfo>, decision: Decision, cluster: &mut Cluster, rng: &mut StdRng) -> Result<Self, Diagnosis> {
        match decision {
            Decision::Node(node) => Self::make(Arc::clone(pod), node, cluster, rng),
            Decision::Unschedulable(diagnosis) => Err(diagnosis),
        }
    }

    /// The node has passed the filters. The search for devices is done again, and can run out of steps if caches have changed.
    fn make(pod: Arc<PodInfo>, node: Arc<str>, cluster: &mut Cluster, rng: &mut StdRng) -> Result<Self, Diagnosis> {
        let mut claim_writes = Vec::new();
        if let Ok(Some(devices)) = DeviceFilter::new(&pod, cluster.devices()) {
            let (_, spec) = cluster.node_named(&node).and_then(|index| cluster.node(index)).expect("a chosen node exists");
            claim_writes = devices.writes(&pod, (&node, spec), cluster.devices(), rng).map_err(|rejection| {
                let mut diagnosis = Diagnosis::new(cluster.node_count());
                diagnosis.add_rejections(&rejection, 1);
                diagnosis
            })?;
            cluster.change_devices(|view| claim_writes.iter().for_each(|write| view.assume(&pod.uid, write)));
        }
        cluster.assign(&pod, &node);
        let spec = pod.claims.0.first().and_then(|_| cluster.node(cluster.node_named(&node)?));
        let volume_writes = spec.and_then(|(_, spec)| VolumeFilter::new(&pod, &cluster.storage).writes(&node, spec));
        volume_writes.iter().flatten().for_each(|write| cluster.storage.assume(write));
        Ok(Self { pod, node, volume_writes, claim_writes })
    }

    pub fn cancel(self, cluster: &mut Cluster) {
        cluster.remove_pod(&self.pod.uid);
        self.volume_writes.iter().flatten().for_each(|write| _ = cluster.storage.forget(write));
        for write in &self.claim_writes {
            cluster.change_devices(|view| view.finish(&self.pod.uid, write, &Outcome::Untouched));
        }
    }
}
