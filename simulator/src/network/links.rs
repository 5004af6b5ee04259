//! Decides whether a packet arrives, and how long it takes.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use rand::{RngExt, rngs::SmallRng};

/// A packet takes one step, and this share of them takes two.
const SLOWER_PACKETS: f64 = 0.2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    Drop,
    /// Drops this many of a hundred packets.
    Loss(u32),
    Delay(Duration),
}

/// A fault of the packets in one direction.
#[derive(Clone, Debug)]
pub struct Rule {
    pub name: String,
    /// Empty for all machines.
    pub from: Vec<IpAddr>,
    /// Empty for all machines.
    pub to: Vec<IpAddr>,
    pub effect: Effect,
}

impl Rule {
    fn matches(&self, from: IpAddr, to: IpAddr) -> bool {
        (self.from.is_empty() || self.from.contains(&from)) && (self.to.is_empty() || self.to.contains(&to))
    }
}

pub struct Links {
    pub rules: Vec<Rule>,
    /// The machines that exist and have power.
    pub powered: BTreeSet<IpAddr>,
    pub random: SmallRng,
}

impl Links {
    /// `None` if the packet is lost.
    pub fn transit_ms(&mut self, from: IpAddr, to: IpAddr) -> Option<u64> {
        if !self.powered.contains(&from) || !self.powered.contains(&to) {
            return None;
        }
        if from == to {
            return Some(1);
        }
        let mut transit_ms = 1 + u64::from(self.random.random_bool(SLOWER_PACKETS));
        for rule in self.rules.iter().filter(|rule| rule.matches(from, to)) {
            match rule.effect {
                Effect::Drop => return None,
                Effect::Loss(percent) if self.random.random_range(0..100) < percent => return None,
                Effect::Loss(_) => {}
                Effect::Delay(delay) => transit_ms += delay.as_millis() as u64,
            }
        }
        Some(transit_ms)
    }
}
