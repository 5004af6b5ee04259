//! A pod that is assumed on a node, with the volumes and devices that it takes there, before anything is written.

use std::sync::Arc;

use rand::rngs::StdRng;
use trireme_placement::volumes::VolumeWrite;

use crate::{
    cluster::Cluster,
    devices::writes::{ClaimOutcome, ClaimWrite},
    diagnosis::Diagnosis,
    plugins::{DeviceFilter, VolumeFilter},
    pod::PodInfo,
    schedule::Decision,
};

#[derive(Debug)]
pub struct Reservation {
    pub pod: Arc<PodInfo>,
    pub node: Arc<str>,
    /// `None` if all PVCs are bound.
    pub volume_writes: Option<Vec<VolumeWrite>>,
    pub resource_claim_writes: Vec<ClaimWrite>,
}

impl Reservation {
    /// Assumes the pod on the node that `decision` names: from here on, `cluster` counts the pod, its volumes and its devices as
    /// taken, although nothing is written yet. [`Self::cancel`] undoes that.
    ///
    /// # Errors
    /// Why the pod has no node.
    pub fn assume(pod: &Arc<PodInfo>, decision: Decision, cluster: &mut Cluster, rng: &mut StdRng) -> Result<Self, Diagnosis> {
        match decision {
            Decision::Node(node) => Self::assume_on(Arc::clone(pod), node, cluster, rng),
            Decision::Unschedulable(diagnosis) => Err(diagnosis),
        }
    }

    /// The node has passed the filters. The search for devices is done again, and can run out of steps if caches have changed.
    fn assume_on(pod: Arc<PodInfo>, node: Arc<str>, cluster: &mut Cluster, rng: &mut StdRng) -> Result<Self, Diagnosis> {
        let mut resource_claim_writes = Vec::new();
        if let Ok(Some(devices)) = DeviceFilter::new(&pod, cluster.devices()) {
            let (_, spec) = cluster.node_named(&node).and_then(|index| cluster.node(index)).expect("a chosen node exists");
            resource_claim_writes = devices.writes(&pod, &node, spec, cluster.devices(), rng).map_err(|rejection| {
                let mut diagnosis = Diagnosis::new(cluster.node_count());
                diagnosis.add_rejections(&rejection, 1);
                diagnosis
            })?;
            cluster.change_devices(|view| {
                for write in &resource_claim_writes {
                    view.assume(&pod.uid, write);
                }
            });
        }
        cluster.assign(&pod, &node);
        let mut volume_writes = None;
        if !pod.pvcs.0.is_empty()
            && let Some((_, spec)) = cluster.node_named(&node).and_then(|index| cluster.node(index))
        {
            volume_writes = VolumeFilter::new(&pod, &cluster.storage).writes(&node, spec);
        }
        for write in volume_writes.iter().flatten() {
            cluster.storage.assume(write);
        }
        Ok(Self { pod, node, volume_writes, resource_claim_writes })
    }

    pub fn cancel(self, cluster: &mut Cluster) {
        cluster.remove_pod(&self.pod.uid);
        for write in self.volume_writes.iter().flatten() {
            cluster.storage.forget(write);
        }
        for write in &self.resource_claim_writes {
            cluster.change_devices(|view| view.finish(&self.pod.uid, write, &ClaimOutcome::Untouched));
        }
    }
}
