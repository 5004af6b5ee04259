//! The metrics of zones. Only the leader has values for the gauges.

use std::sync::atomic::AtomicU64;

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
    evacuated: Family<Labels, Gauge>,
    link_loss: Family<Labels, Gauge<f64, AtomicU64>>,
    link_round_trip: Family<Labels, Gauge<f64, AtomicU64>>,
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
        registry.register("trireme_zone_evacuated", "1 for the zone that traffic avoids", self.evacuated.clone());
        let help = "The share of the probes from one zone to another that get no response";
        registry.register("trireme_zone_link_loss_ratio", help, self.link_loss.clone());
        let help = "The round-trip time of probes from one zone to another";
        registry.register("trireme_zone_link_round_trip_seconds", help, self.link_round_trip.clone());
        let help = "Nodes that were marked Unknown because probes failed";
        registry.register("trireme_zone_suspected_nodes", help, self.suspected_nodes.clone());
        registry.register(
            "trireme_zone_replaced_pods",
            "Pods deleted because their machine was lost",
            self.replaced_pods.clone(),
        );
        registry.register("trireme_zone_moved_pods", "Pods moved because a zone has returned", self.moved_pods.clone());
    }

    pub(crate) fn show(&self, zone: &ZoneStatus) {
        let labels: Labels = vec![("zone", zone.label.clone())];
        self.nodes.get_or_create(&labels).set(zone.nodes.into());
        self.ready_nodes.get_or_create(&labels).set(zone.ready_nodes.into());
        self.pods.get_or_create(&labels).set(zone.pods.into());
        self.evacuated.get_or_create(&labels).set(zone.evacuation().is_some().into());
        for link in &zone.links {
            let labels = vec![("zone", zone.label.clone()), ("to_zone", link.zone.clone())];
            self.link_loss.get_or_create(&labels).set(f64::from(link.loss_percent) / 100.0);
            self.link_round_trip.get_or_create(&labels).set(f64::from(link.round_trip_millis) / 1000.0);
        }
        for state in ZoneState::ALL {
            let labels = vec![("zone", zone.label.clone()), ("state", format!("{state:?}"))];
            self.state.get_or_create(&labels).set((state == zone.state).into());
        }
    }

    pub(crate) fn forget_zones(&self) {
        for gauges in [&self.state, &self.nodes, &self.ready_nodes, &self.pods, &self.evacuated] {
            gauges.clear();
        }
        self.link_loss.clear();
        self.link_round_trip.clear();
    }
}
