//! Network faults: lost and delayed packets. The packet filter of the victim's machine drops packets silently.

use std::{net::IpAddr, time::Duration};

use anyhow::{Context, Result};
use rand::{RngExt, seq::IndexedRandom};

use super::{active_fault::ActiveFault, relay};
use crate::cluster::{FailPoints, Machine};

const DELAYS_MS: std::ops::Range<u64> = 20..250;
/// In percent.
const LOSS_PERCENT: std::ops::Range<u32> = 5..40;

/// The direction of the packets that a fault affects, as seen from the victim.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Both,
    Sent,
    Received,
}

impl Direction {
    /// The hooks of the packet filter, and the address that they match.
    fn hooks(self) -> &'static [(&'static str, &'static str)] {
        const SENT: (&str, &str) = ("output", "daddr");
        const RECEIVED: (&str, &str) = ("input", "saddr");
        match self {
            Self::Both => &[SENT, RECEIVED],
            Self::Sent => &[SENT],
            Self::Received => &[RECEIVED],
        }
    }
}

/// Sets rules on machines and removes them after the fault's duration. `verdict` is the action for packets to or from `others`.
async fn filter(
    fault: &ActiveFault<'_>,
    name: &str,
    machines: Vec<(&Machine, Vec<IpAddr>)>,
    direction: Direction,
    verdict: &str,
) -> Result<()> {
    for (machine, others) in &machines {
        let others: Vec<String> = others.iter().map(IpAddr::to_string).collect();
        let chains = direction.hooks().iter().map(|(hook, side)| {
            let rule =
                if others.is_empty() { verdict.to_owned() } else { format!("ip {side} {{ {} }} {verdict}", others.join(", ")) };
            format!("chain {hook} {{ type filter hook {hook} priority -300; {rule}; }}\n")
        });
        machine.filter(&format!("table inet {name} {{\n{}}}\n", chains.collect::<String>()))?;
    }
    fault.wait(1.0).await;
    machines.iter().try_for_each(|(machine, _)| machine.filter(&format!("delete table inet {name}\n")))
}

impl ActiveFault<'_> {
    /// The addresses of all members that are not affected. If all are affected, those of all other members.
    fn other_members(&self, of: &Machine) -> Vec<IpAddr> {
        let cluster = &self.context.cluster;
        let is_victim = |position: &usize| self.victims.members.contains(position);
        let everybody = cluster.all().all(|position| is_victim(&position));
        let others = cluster.all().filter(|position| everybody || !is_victim(position));
        let addresses = others.map(|position| cluster.members[position].addresses.peer.ip());
        addresses.filter(|address| *address != of.address).collect()
    }

    fn machines_with_other_members(&self) -> Result<Vec<(&Machine, Vec<IpAddr>)>> {
        Ok(self.machines()?.into_iter().map(|machine| (machine, self.other_members(machine))).collect())
    }

    /// The addresses of the members and nodes in each zone that is not affected.
    fn other_zones(&self) -> Vec<Vec<IpAddr>> {
        let cluster = &self.context.cluster;
        let others = cluster.all().filter(|position| !self.victims.members.contains(position));
        let addresses = others.map(|position| &cluster.members[position]).map(|member| {
            let nodes = cluster.nodes.iter().filter(|node| node.zone == member.zone).map(|node| &node.machine);
            nodes.chain([&member.machine]).flatten().map(|machine| machine.address).collect()
        });
        addresses.collect()
    }

    fn machines_with(&self, others: &[IpAddr]) -> Result<Vec<(&Machine, Vec<IpAddr>)>> {
        Ok(self.machines()?.into_iter().map(|machine| (machine, others.to_vec())).collect())
    }

    fn one_way(&mut self) -> Direction {
        if self.random.random_bool(0.5) { Direction::Sent } else { Direction::Received }
    }
}

pub async fn partition(fault: &ActiveFault<'_>, direction: Direction) -> Result<()> {
    filter(fault, "partition", fault.machines_with_other_members()?, direction, "drop").await
}

pub async fn one_way_partition(mut fault: ActiveFault<'_>) -> Result<()> {
    let direction = fault.one_way();
    filter(&fault, "one_way", fault.machines_with_other_members()?, direction, "drop").await
}

pub async fn partial_partition(mut fault: ActiveFault<'_>) -> Result<()> {
    let choice = fault.random.random_range(0..usize::MAX);
    let mut machines = fault.machines_with_other_members()?;
    for (_, others) in &mut machines {
        let other = others.get(choice % others.len().max(1)).copied().context("there is no other member")?;
        *others = vec![other];
    }
    filter(&fault, "partial", machines, Direction::Both, "drop").await
}

pub async fn zone_partition(fault: &ActiveFault<'_>) -> Result<()> {
    filter(fault, "zone", fault.machines_with(&fault.other_zones().concat())?, Direction::Both, "drop").await
}

pub async fn one_way_zone_partition(mut fault: ActiveFault<'_>) -> Result<()> {
    let direction = fault.one_way();
    filter(&fault, "one_way_zone", fault.machines_with(&fault.other_zones().concat())?, direction, "drop").await
}

pub async fn partial_zone_partition(mut fault: ActiveFault<'_>) -> Result<()> {
    let zones = fault.other_zones();
    let other = zones.choose(&mut fault.random).context("there is no other zone")?;
    filter(&fault, "partial_zone", fault.machines_with(other)?, Direction::Both, "drop").await
}

pub async fn cut_off(fault: &ActiveFault<'_>) -> Result<()> {
    let machines = fault.machines_with(&[])?;
    let name = if fault.victims.members.is_empty() { "nodes_cut_off" } else { "cut_off" };
    filter(fault, name, machines, Direction::Both, "drop").await
}

pub async fn lose_packets(mut fault: ActiveFault<'_>) -> Result<()> {
    let share = fault.random.random_range(LOSS_PERCENT);
    let verdict = format!("numgen random mod 100 < {share} drop");
    filter(&fault, "loss", fault.machines_with_other_members()?, Direction::Both, &verdict).await
}

pub async fn delay(mut fault: ActiveFault<'_>) -> Result<()> {
    let delay = Duration::from_millis(fault.random.random_range(DELAYS_MS));
    let relays = fault.machines_with_other_members()?.into_iter().map(|(machine, others)| {
        let log = fault.context.cluster.folder().join(format!("{}.relay.log", machine.namespace));
        relay::process(machine, &others, delay, log)
    });
    let relays = relays.collect::<Result<Vec<_>>>()?;
    relays.iter().try_for_each(|relay| relay.start(FailPoints::None))?;
    fault.wait(1.0).await;
    for relay in &relays {
        relay.check_alive()?;
        // The routes to the device disappear with it.
        relay.kill().await?;
    }
    Ok(())
}
