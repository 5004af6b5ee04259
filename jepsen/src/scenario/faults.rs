//! Injects the faults of a scenario. They may overlap: a machine recovers from a kind of fault when the last one of that kind ends.

use std::{net::IpAddr, time::Duration};

use anyhow::Result;
use tokio::time::{Instant, sleep_until};
use trireme_simulator::{Disk, Effect, Rule};

use super::{
    cluster::{ScenarioCluster, ScenarioMachine},
    file::{FaultKind, OneWay, PlannedFault},
};

/// Returns after the last change.
pub async fn inject_all(cluster: &ScenarioCluster, faults: &[PlannedFault]) -> Result<()> {
    let zero = Instant::now();
    let mut changes: Vec<Duration> = faults.iter().flat_map(|fault| [Some(fault.at), fault.end()]).flatten().collect();
    changes.sort_unstable();
    changes.dedup();
    let mut before: Vec<&PlannedFault> = Vec::new();
    for now in changes {
        sleep_until(zero + now).await;
        let active: Vec<&PlannedFault> = faults.iter().filter(|fault| fault.is_active(now)).collect();
        cluster.subnet.world.remove_all_rules();
        for fault in &active {
            add_rules(cluster, fault);
        }
        for machine in &cluster.machines {
            change(machine, &MachineFaults::of(machine, &before), MachineFaults::of(machine, &active))?;
        }
        before = active;
    }
    Ok(())
}

fn affects(fault: &PlannedFault, machine: &ScenarioMachine) -> bool {
    fault.zone.as_ref() == Some(&machine.zone) || fault.machines.contains(&machine.simulated.name)
}

/// The victims still reach each other.
fn add_rules(cluster: &ScenarioCluster, fault: &PlannedFault) {
    let effect = match (fault.fault, fault.percent, fault.delay) {
        (FaultKind::Partition, ..) => Effect::Drop,
        (FaultKind::PacketLoss, Some(percent), _) => Effect::Loss(percent),
        (FaultKind::Delay, _, Some(delay)) => Effect::Delay(delay),
        _ => return,
    };
    let mut victims: Vec<IpAddr> = Vec::new();
    let mut others = vec![cluster.subnet.client.address()];
    for machine in &cluster.machines {
        let side = if affects(fault, machine) { &mut victims } else { &mut others };
        side.push(machine.simulated.host.address());
    }
    // An empty list would stand for all machines.
    if victims.is_empty() {
        return;
    }
    let world = &cluster.subnet.world;
    if fault.one_way != Some(OneWay::In) {
        world.add_rule(Rule { name: fault.to_string(), from: victims.clone(), to: others.clone(), effect });
    }
    if fault.one_way != Some(OneWay::Out) {
        world.add_rule(Rule { name: fault.to_string(), from: others, to: victims, effect });
    }
}

/// What all active faults together do to one machine.
struct MachineFaults {
    is_off: bool,
    is_killed: bool,
    is_paused: bool,
    disk: Disk,
}

impl MachineFaults {
    fn of(machine: &ScenarioMachine, active: &[&PlannedFault]) -> Self {
        let find = |kind: FaultKind| active.iter().find(|fault| fault.fault == kind && affects(fault, machine));
        let disk = match find(FaultKind::SlowDisk).and_then(|fault| fault.delay) {
            _ if find(FaultKind::HungDisk).is_some() => Disk::Hung,
            Some(delay) => Disk::Slow(delay..=delay),
            None => Disk::Healthy,
        };
        let is_off = find(FaultKind::PowerOff).is_some();
        Self { is_off, is_killed: is_off || find(FaultKind::Kill).is_some(), is_paused: find(FaultKind::Pause).is_some(), disk }
    }
}

fn change(machine: &ScenarioMachine, before: &MachineFaults, now: MachineFaults) -> Result<()> {
    let simulated = &machine.simulated;
    simulated.host.set_disk(now.disk);
    if now.is_off {
        simulated.power_off();
    } else {
        simulated.host.power_on();
    }
    if now.is_killed {
        simulated.kill();
    } else if before.is_killed {
        machine.start()?;
    }
    if now.is_paused {
        simulated.process().pause();
    } else {
        simulated.process().resume();
    }
    Ok(())
}
