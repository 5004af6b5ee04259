//! The metrics of zones. Only the leader has values for the gauges.

use prometheus_client::{
    metrics::{counter::Counter, family::Family, gauge::Gauge},
    registry::Registry,
};
use trireme_placement::zones::{ZoneState, ZoneStatus};

type Labels = Vec<(&'static str, String)>;

/// Clones share their values.
#[derive(Clone, Debug, Default)]
pub struct ZoneMetrics {
    state: Family<Labels, Gauge>,
    nodes: Family<Labels, Gauge>,
    ready_nodes: Family<Labels, Gauge>,
    pods: Family<Labels, Gauge>,
    pub(crate) suspected_nodes: Counter,
    pub(crate) replaced_pods: Counter,
    pub(crate) moved_pods: Counter,
}

impl ZoneMetrics {
    pub fn register(&self, registry: &mut Registry) {
        registry.register("trireme_zone_state", "1 for the state that each zone is in", self.state.clone());
        registry.register("trireme_zone_nodes", "Nodes by zone", self.nodes.clone());
        registry.register("trireme_zone_ready_nodes", "Ready nodes by zone", self.ready_nodes.clone());
        registry.register("trireme_zone_pods", "Pods by zone", self.pods.clone());
        let help = "Nodes that were marked Unknown because probes failed";
        registry.register("trireme_zone_suspected_nodes", help, self.suspected_nodes.clone());
        registry.register("trireme_zone_replaced_pods", "Pods deleted because their zone was lost", self.replaced_pods.clone());
        registry.register("trireme_zone_moved_pods", "Pods moved because a zone has returned", self.moved_pods.clone());
    }

    pub(crate) fn show(&self, zone: &ZoneStatus) {
        let labels: Labels = vec![("zone", zone.label.clone())];
        self.nodes.get_or_create(&labels).set(zone.nodes.into());
        self.ready_nodes.get_or_create(&labels).set(zone.ready_nodes.into());
        self.pods.get_or_create(&labels).set(zone.pods.into());
        for state in ZoneState::ALL {
            let labels = vec![("zone", zone.label.clone()), ("state", format!("{state:?}"))];
            self.state.get_or_create(&labels).set((state == zone.state).into());
        }
    }

    pub(crate) fn forget_zones(&self) {
        for gauges in [&self.state, &self.nodes, &self.ready_nodes, &self.pods] {
            gauges.clear();
        }
    }
}
