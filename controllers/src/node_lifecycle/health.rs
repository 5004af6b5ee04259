//! Heartbeats of nodes, and the conditions of a node that stopped sending them.

use std::time::Duration;

use jiff::Timestamp;
use k8s_openapi::{
    api::{
        coordination::v1::Lease,
        core::v1::{Node, NodeCondition},
    },
    apimachinery::pkg::apis::meta::v1::Time,
};
use tokio::time::Instant;
use trireme_controlloop::meta::uid;

/// The conditions that become Unknown when a node sends no heartbeats.
const REPORTED_CONDITIONS: [&str; 4] = ["Ready", "MemoryPressure", "DiskPressure", "PIDPressure"];

/// The last heartbeat of a node, and when this process saw it. Clocks of different machines are never compared.
#[derive(Clone, Debug)]
pub struct Heartbeat {
    uid: String,
    status_at: Option<Timestamp>,
    lease_at: Option<Timestamp>,
    /// When the last change was seen, by this machine's clock.
    pub seen: Instant,
}

impl Heartbeat {
    /// The heartbeat as it is now, first seen `now`.
    pub fn observe(node: &Node, lease: Option<&Lease>, now: Instant) -> Self {
        Heartbeat {
            uid: uid(&node.metadata).to_owned(),
            status_at: condition(node, "Ready").and_then(|ready| ready.last_heartbeat_time.as_ref()).map(|time| time.0),
            lease_at: renewal_of(lease),
            seen: now,
        }
    }

    /// Replaces the heartbeat by the current one. Any difference shows that the node is alive. If there is one, returns how long
    /// the node was silent before.
    pub fn update(&mut self, current: Heartbeat) -> Option<Duration> {
        let same = (&self.uid, self.status_at, self.lease_at) == (&current.uid, current.status_at, current.lease_at);
        let seen = if same { self.seen } else { current.seen };
        let pause = (!same).then(|| seen.saturating_duration_since(self.seen));
        *self = Heartbeat { seen, ..current };
        pause
    }

    pub fn has_renewal_of(&self, lease: Option<&Lease>) -> bool {
        self.lease_at == renewal_of(lease)
    }
}

fn renewal_of(lease: Option<&Lease>) -> Option<Timestamp> {
    Some(lease?.spec.as_ref()?.renew_time.as_ref()?.0)
}

/// One condition of a node.
pub fn condition<'a>(node: &'a Node, type_: &str) -> Option<&'a NodeCondition> {
    node.status.as_ref()?.conditions.as_ref()?.iter().find(|condition| condition.type_ == type_)
}

/// Whether the node's readiness is unknown.
pub fn is_unknown(node: &Node) -> bool {
    condition(node, "Ready").is_some_and(|ready| ready.status == "Unknown")
}

/// How long the node may miss its heartbeats. A node that has never posted its status has more time.
pub fn grace_period(node: &Node, grace: Duration, startup_grace: Duration) -> Duration {
    if condition(node, "Ready").is_some() { grace } else { startup_grace }
}

/// The conditions of a node that has missed its heartbeats for too long; `None` if it has them already.
pub fn unknown_conditions(node: &Node, now: Timestamp) -> Option<Vec<NodeCondition>> {
    let current: Vec<NodeCondition> = node.status.as_ref().and_then(|status| status.conditions.clone()).unwrap_or_default();
    let mut next = current.clone();
    for type_ in REPORTED_CONDITIONS {
        match next.iter_mut().find(|condition| condition.type_ == type_) {
            None => next.push(NodeCondition {
                type_: type_.to_owned(),
                status: "Unknown".to_owned(),
                reason: Some("NodeStatusNeverUpdated".to_owned()),
                message: Some("Kubelet never posted node status.".to_owned()),
                last_heartbeat_time: node.metadata.creation_timestamp.clone(),
                last_transition_time: Some(Time(now)),
            }),
            Some(condition) if condition.status != "Unknown" => {
                condition.status = "Unknown".to_owned();
                condition.reason = Some("NodeStatusUnknown".to_owned());
                condition.message = Some("Kubelet stopped posting node status.".to_owned());
                condition.last_transition_time = Some(Time(now));
            }
            Some(_) => {}
        }
    }
    (next != current).then_some(next)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn node(heartbeat: &str) -> Node {
        serde_json::from_value(json!({"metadata": {"name": "n", "uid": "1"}, "status": {"conditions": [
            {"type": "Ready", "status": "True", "lastHeartbeatTime": heartbeat},
            {"type": "DiskPressure", "status": "Unknown", "reason": "Own"},
            {"type": "NetworkUnavailable", "status": "False"}]}}))
        .unwrap()
    }

    fn lease(renewed: &str) -> Lease {
        serde_json::from_value(json!({"spec": {"renewTime": renewed}})).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn any_change_is_a_heartbeat() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        let node_one = node("2026-01-01T00:00:00Z");
        let lease_one = lease("2026-01-01T00:00:00.000000Z");
        let mut heartbeat = Heartbeat::observe(&node_one, Some(&lease_one), at(0));
        heartbeat.update(Heartbeat::observe(&node_one, Some(&lease_one), at(10)));
        assert_eq!(heartbeat.seen, at(0));
        // A machine whose clock is behind is alive, too.
        let earlier = lease("2020-01-01T00:00:00.000000Z");
        heartbeat.update(Heartbeat::observe(&node_one, Some(&earlier), at(20)));
        assert_eq!(heartbeat.seen, at(20));
        heartbeat.update(Heartbeat::observe(&node("2026-01-01T00:00:10Z"), Some(&earlier), at(30)));
        assert_eq!(heartbeat.seen, at(30));
    }

    #[test]
    fn all_conditions_of_an_unreachable_node_become_unknown() {
        let now: Timestamp = "2026-01-01T01:00:00Z".parse().unwrap();
        let mut node = node("2026-01-01T00:00:00Z");
        let conditions = unknown_conditions(&node, now).unwrap();
        let shown: Vec<(&str, &str, &str)> = conditions
            .iter()
            .map(|condition| (&*condition.type_, &*condition.status, condition.reason.as_deref().unwrap_or_default()))
            .collect();
        assert_eq!(
            shown,
            [
                ("Ready", "Unknown", "NodeStatusUnknown"),
                ("DiskPressure", "Unknown", "Own"),
                ("NetworkUnavailable", "False", ""),
                ("MemoryPressure", "Unknown", "NodeStatusNeverUpdated"),
                ("PIDPressure", "Unknown", "NodeStatusNeverUpdated"),
            ]
        );
        assert_eq!(conditions[0].message.as_deref(), Some("Kubelet stopped posting node status."));
        assert_eq!(conditions[0].last_heartbeat_time.as_ref().unwrap().0, "2026-01-01T00:00:00Z".parse().unwrap());
        node.status.as_mut().unwrap().conditions = Some(conditions);
        assert_eq!(unknown_conditions(&node, now), None);
    }
}
