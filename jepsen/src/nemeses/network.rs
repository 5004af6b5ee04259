//! Network faults: lost and delayed packets. The packet filter of the victim's machine drops packets silently.

use std::{collections::BTreeMap, net::IpAddr, time::Duration};

use anyhow::{Context, Result};
use rand::{RngExt, seq::IndexedRandom};
use trireme_simulator::Effect;

use super::{active_fault::ActiveFault, relay};
use crate::cluster::{Direction, FailPoints, Machine};

const DELAYS_MS: std::ops::Range<u64> = 20..250;
/// Up to more than an election timeout.
const ONE_WAY_DELAYS_MS: std::ops::Range<u64> = 20..1500;
/// In percent.
const LOSS_PERCENT: std::ops::Range<u32> = 5..40;

/// Sets filters on machines, each for its packets to or from some others, and removes them after the fault's duration.
async fn filter(
    fault: &ActiveFault<'_>,
    name: &str,
    machines: Vec<(&Machine, Vec<IpAddr>)>,
    direction: Direction,
    effect: Effect,
) -> Result<()> {
    for (machine, others) in &machines {
        machine.add_filter(name, direction, others, effect)?;
    }
    fault.wait(1.0).await;
    for (machine, _) in &machines {
        machine.remove_filter(name)?;
    }
    Ok(())
}

impl ActiveFault<'_> {
    /// The addresses of all members that are not affected. If all are affected, the addresses of all other members.
    fn other_members(&self, of: &Machine) -> Vec<IpAddr> {
        let cluster = &self.context.cluster;
        let is_victim = |position: &usize| self.victims.members.contains(position);
        let everybody = cluster.all().all(|position| is_victim(&position));
        let others = cluster.all().filter(|position| everybody || !is_victim(position));
        let addresses = others.map(|position| cluster.members[position].addresses.peer.ip());
        addresses.filter(|address| *address != of.address()).collect()
    }

    fn machines_with_other_members(&self) -> Result<Vec<(&Machine, Vec<IpAddr>)>> {
        Ok(self.machines()?.into_iter().map(|machine| (machine, self.other_members(machine))).collect())
    }

    /// The addresses of the members and nodes in each zone that is not affected.
    fn other_zones(&self) -> Vec<Vec<IpAddr>> {
        let cluster = &self.context.cluster;
        let members = cluster.members.iter().map(|member| (&member.zone, &member.machine));
        let nodes = cluster.nodes.iter().map(|node| (&node.zone, &node.machine));
        let mut zones: BTreeMap<&String, Vec<IpAddr>> = BTreeMap::new();
        for (zone, machine) in nodes.chain(members) {
            if self.members().all(|victim| victim.zone != *zone) {
                zones.entry(zone).or_default().extend(machine.as_ref().map(Machine::address));
            }
        }
        zones.into_values().collect()
    }

    fn machines_with(&self, others: &[IpAddr]) -> Result<Vec<(&Machine, Vec<IpAddr>)>> {
        Ok(self.machines()?.into_iter().map(|machine| (machine, others.to_vec())).collect())
    }

    fn one_way(&mut self) -> Direction {
        if self.random.random_bool(0.5) { Direction::Sent } else { Direction::Received }
    }
}

pub async fn partition(fault: &ActiveFault<'_>, direction: Direction) -> Result<()> {
    filter(fault, "partition", fault.machines_with_other_members()?, direction, Effect::Drop).await
}

pub async fn one_way_partition(mut fault: ActiveFault<'_>) -> Result<()> {
    let direction = fault.one_way();
    filter(&fault, "one_way", fault.machines_with_other_members()?, direction, Effect::Drop).await
}

pub async fn partial_partition(mut fault: ActiveFault<'_>) -> Result<()> {
    let choice = fault.random.random_range(0..usize::MAX);
    let mut machines = fault.machines_with_other_members()?;
    for (_, others) in &mut machines {
        let other = others.get(choice % others.len().max(1)).copied().context("there is no other member")?;
        *others = vec![other];
    }
    filter(&fault, "partial", machines, Direction::Both, Effect::Drop).await
}

pub async fn zone_partition(fault: &ActiveFault<'_>) -> Result<()> {
    filter(fault, "zone", fault.machines_with(&fault.other_zones().concat())?, Direction::Both, Effect::Drop).await
}

pub async fn one_way_zone_partition(mut fault: ActiveFault<'_>) -> Result<()> {
    let direction = fault.one_way();
    filter(&fault, "one_way_zone", fault.machines_with(&fault.other_zones().concat())?, direction, Effect::Drop).await
}

pub async fn partial_zone_partition(mut fault: ActiveFault<'_>) -> Result<()> {
    let zones = fault.other_zones();
    let other = zones.choose(&mut fault.random).context("there is no other zone")?;
    filter(&fault, "partial_zone", fault.machines_with(other)?, Direction::Both, Effect::Drop).await
}

pub async fn cut_off(fault: &ActiveFault<'_>) -> Result<()> {
    let machines = fault.machines_with(&[])?;
    let name = if fault.victims.members.is_empty() { "nodes_cut_off" } else { "cut_off" };
    filter(fault, name, machines, Direction::Both, Effect::Drop).await
}

pub async fn lose_packets(mut fault: ActiveFault<'_>) -> Result<()> {
    let share = fault.random.random_range(LOSS_PERCENT);
    filter(&fault, "loss", fault.machines_with_other_members()?, Direction::Both, Effect::Loss(share)).await
}

pub async fn one_way_loss(mut fault: ActiveFault<'_>) -> Result<()> {
    let effect = Effect::Loss(fault.random.random_range(LOSS_PERCENT));
    let direction = fault.one_way();
    filter(&fault, "one_way_loss", fault.machines_with(&[])?, direction, effect).await
}

pub async fn one_way_delay(mut fault: ActiveFault<'_>) -> Result<()> {
    let effect = Effect::Delay(Duration::from_millis(fault.random.random_range(ONE_WAY_DELAYS_MS)));
    let direction = fault.one_way();
    filter(&fault, "one_way_delay", fault.machines_with(&[])?, direction, effect).await
}

pub async fn delay(mut fault: ActiveFault<'_>) -> Result<()> {
    let delay = Duration::from_millis(fault.random.random_range(DELAYS_MS));
    if fault.machines()?.iter().all(|machine| machine.simulated().is_some()) {
        return filter(&fault, "delay", fault.machines_with_other_members()?, Direction::Sent, Effect::Delay(delay)).await;
    }
    let relays = fault.machines_with_other_members()?.into_iter().map(|(machine, others)| {
        let log = fault.context.cluster.dir().join(format!("{}.relay.log", machine.address()));
        relay::process(machine, &others, delay, log)
    });
    let relays = relays.collect::<Result<Vec<_>>>()?;
    for relay in &relays {
        relay.start(FailPoints::None)?;
    }
    fault.wait(1.0).await;
    for relay in &relays {
        relay.check_alive()?;
        // The routes to the device disappear with it.
        relay.kill().await?;
    }
    Ok(())
}
