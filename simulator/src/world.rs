//! What all machines of a run share: the true time, and the network between them.

use std::{net::IpAddr, sync::Arc, time::Duration};

use parking_lot::{Mutex, MutexGuard};

use crate::network::{Network, SharedNetwork, links::Rule};

/// Clones refer to the same world.
#[derive(Clone)]
pub struct World(pub(crate) SharedNetwork);

impl World {
    pub(crate) fn new(seed: u64) -> Self {
        Self(Arc::new(Mutex::new(Network::new(seed))))
    }

    pub(crate) fn network(&self) -> MutexGuard<'_, Network> {
        self.0.lock()
    }

    /// The true time since the start of the run.
    pub fn elapsed(&self) -> Duration {
        Duration::from_millis(self.network().now_ms)
    }

    /// Adds a fault to the network. Several rules may have one name.
    pub fn add_rule(&self, rule: Rule) {
        self.network().links.rules.push(rule);
    }

    /// Removes the rules with this name.
    pub fn remove_rules(&self, name: &str) {
        self.network().links.rules.retain(|rule| rule.name != name);
    }

    pub fn remove_all_rules(&self) {
        self.network().links.rules.clear();
    }

    /// Sends one packet that is no part of a connection. Returns how long it takes, or `None` if it is lost.
    pub fn send_packet(&self, from: IpAddr, to: IpAddr) -> Option<Duration> {
        self.network().links.transit_ms(from, to).map(Duration::from_millis)
    }

    /// The same for a packet and its response.
    pub fn round_trip(&self, from: IpAddr, to: IpAddr) -> Option<Duration> {
        Some(self.send_packet(from, to)? + self.send_packet(to, from)?)
    }
}
