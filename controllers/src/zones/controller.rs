//! What the loops for zones share.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
    time::Duration,
};

use jiff::Timestamp;
use k8s_openapi::api::core::v1::Node;
use tokio::sync::watch;
use trireme_controlloop::{Change, Informer, ObjectKey};
use trireme_placement::{
    nodes::{is_ready, silent_for},
    pod_summary::PodSummary,
    zones::{EvacuationSpec, Room, ZoneStatus, zone_label},
};

use super::workloads::Workloads;
use crate::{common::pod_status, context::ControllerContext, node_lifecycle::node_of};

pub const CRDS: &str = include_str!("crds.yaml");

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
    /// The evacuation that is in effect, as the loop for evacuations last saw it.
    pub evacuation: watch::Sender<Option<EvacuationSpec>>,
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

    pub fn node_of(&self, pod: &PodSummary) -> Option<Arc<Node>> {
        self.nodes.get(&ObjectKey::new("", node_of(pod)?))
    }

    /// `None` while the pod has no node.
    pub fn zone_of(&self, pod: &PodSummary) -> Option<String> {
        self.node_of(pod).map(|node| zone_label(&node).to_owned())
    }

    /// For how long the node has been Unknown. Zero if it is not.
    pub fn silent_for(&self, node: &Node) -> Duration {
        silent_for(node, self.now()).unwrap_or_default()
    }

    /// Visits every pod of the cluster.
    pub fn room(&self) -> Room {
        let nodes = self.nodes.list();
        let pods = self.pods.list();
        let ready = nodes.iter().map(Arc::as_ref).filter(|node| is_ready(node));
        Room::of(ready, pods.iter().map(Arc::as_ref).filter(|pod| !pod_status::is_finished(pod)))
    }
}

/// The active pods of the cache that meet a condition, including those that an earlier leader has marked.
pub struct FollowedPods {
    pods: Arc<Informer<PodSummary>>,
    keys: watch::Receiver<BTreeSet<ObjectKey>>,
    is_followed: fn(&PodSummary) -> bool,
}

impl FollowedPods {
    pub fn new(pods: &Arc<Informer<PodSummary>>, is_followed: fn(&PodSummary) -> bool) -> Self {
        let (sender, keys) = watch::channel(BTreeSet::new());
        pods.on_change(move |change| {
            let pod = change.object();
            sender.send_if_modified(|keys| {
                if is_followed(pod) && pod_status::is_active(pod) && !matches!(change, Change::Deleted(_)) {
                    keys.insert(ObjectKey::of(&**pod))
                } else {
                    !keys.is_empty() && keys.remove(&ObjectKey::of(&**pod))
                }
            });
        });
        Self { pods: pods.clone(), keys, is_followed }
    }

    pub fn list(&self) -> Vec<Arc<PodSummary>> {
        let keys = self.keys.borrow().clone();
        // The cache may be ahead of the handler.
        keys.iter().filter_map(|key| self.pods.get(key)).filter(|pod| (self.is_followed)(pod)).collect()
    }

    pub async fn until_any(&self) {
        // Cannot fail, because the informer owns the sender.
        let _ = self.keys.clone().wait_for(|keys| !keys.is_empty()).await.map(drop);
    }
}
