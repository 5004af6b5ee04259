//! Faults of whole machines, which only the simulator can inject.

use std::{ops::Range, sync::Arc, time::Duration};

use anyhow::{Context, Result};
use rand::RngExt;
use trireme_simulator::Disk;

use super::active_fault::ActiveFault;
use crate::{fault::CLOCK_RATES, simulated::SimulatedMachine};

const SLOWEST_DISK_MS: Range<u64> = 20..600;

impl ActiveFault<'_> {
    fn simulated_machines(&self) -> Result<Vec<Arc<SimulatedMachine>>> {
        let machines = self.machines()?.into_iter().map(|machine| machine.simulated().cloned());
        machines.collect::<Option<_>>().context("the machines are not simulated")
    }
}

pub async fn power_off(fault: &ActiveFault<'_>) -> Result<()> {
    let processes = fault.processes();
    let machines = fault.simulated_machines()?;
    // Do not hide a process that has died before.
    for process in &processes {
        process.check_alive()?;
    }
    for (machine, process) in machines.iter().zip(&processes) {
        machine.power_off();
        process.switch_off();
    }
    fault.wait(1.0).await;
    for (machine, process) in machines.iter().zip(&processes) {
        machine.host.power_on();
        process.switch_on()?;
    }
    Ok(())
}

pub async fn drift_clocks(mut fault: ActiveFault<'_>) -> Result<()> {
    let machines = fault.simulated_machines()?;
    for machine in &machines {
        machine.host.set_clock_rate(fault.random.random_range(CLOCK_RATES));
    }
    fault.wait(1.0).await;
    for machine in &machines {
        machine.host.set_clock_rate(1.0);
        machine.host.set_wall_clock(0);
    }
    Ok(())
}

pub async fn slow_disks(mut fault: ActiveFault<'_>) -> Result<()> {
    let slowest = Duration::from_millis(fault.random.random_range(SLOWEST_DISK_MS));
    change_disks(&fault, Disk::Slow(slowest / 10..=slowest)).await
}

pub async fn change_disks(fault: &ActiveFault<'_>, disk: Disk) -> Result<()> {
    let machines = fault.simulated_machines()?;
    for machine in &machines {
        machine.host.set_disk(disk.clone());
    }
    fault.wait(1.0).await;
    for machine in &machines {
        machine.host.set_disk(Disk::Healthy);
    }
    Ok(())
}

pub async fn stall_watch_caches(fault: &ActiveFault<'_>) -> Result<()> {
    let processes: Vec<_> = fault.simulated_machines()?.iter().map(|machine| machine.process()).collect();
    for process in &processes {
        process.stall_extra_threads(true);
    }
    fault.wait(1.0).await;
    for process in &processes {
        process.stall_extra_threads(false);
    }
    Ok(())
}
