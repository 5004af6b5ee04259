//! What the loops for zones share.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use tokio::sync::watch;
use trireme_controlloop::{Informer, ObjectKey};
use trireme_placement::{
    nodes::is_ready,
    pod_summary::PodSummary,
    zones::{Room, ZoneStatus, zone_label},
};

use super::workloads::Workloads;
use crate::{common::pod_status, context::ControllerContext, node_lifecycle::node_of};

pub const DEFINITIONS: &str = include_str!("definitions.yaml");

/// By their labels.
pub type Zones = BTreeMap<String, ZoneStatus>;

pub struct Controller {
    pub context: ControllerContext,
    pub nodes: Arc<Informer<Node>>,
    pub pods: Arc<Informer<PodSummary>>,
    pub workloads: Workloads,
    /// The tracker writes it.
    pub zones: watch::Sender<Arc<Zones>>,
    /// The mover writes it: the zones to which it has nothing left to move, each with the start of that recovery.
    pub spread_zones: watch::Sender<HashMap<String, Timestamp>>,
}

impl Controller {
    pub fn now(&self) -> Timestamp {
        self.context.clock.now()
    }

    /// Waits for the tracker's first pass. Before it, the cluster seems to have no zones.
    pub async fn zones_known(&self) {
        // Cannot fail, because `self` owns the sender.
        let _ = self.zones.subscribe().wait_for(|zones| !zones.is_empty()).await.map(drop);
    }

    /// `None` while the pod has no node.
    pub fn zone_of(&self, pod: &PodSummary) -> Option<String> {
        let node = self.nodes.get(&ObjectKey::new("", node_of(pod)?))?;
        Some(zone_label(&node).to_owned())
    }

    /// Visits every pod of the cluster.
    pub fn room(&self) -> Room {
        let nodes = self.nodes.list();
        let pods = self.pods.list();
        let ready = nodes.iter().map(Arc::as_ref).filter(|node| is_ready(node));
        Room::of(ready, pods.iter().map(Arc::as_ref).filter(|pod| !pod_status::is_finished(pod)))
    }
}
