//! Full disks.

use anyhow::{Context, Result};

use super::active_fault::ActiveFault;
use crate::cluster::Member;

pub async fn fill(fault: &ActiveFault<'_>) -> Result<()> {
    if let Some(machines) = fault.members().map(Member::simulated_machine).collect::<Option<Vec<_>>>() {
        for machine in &machines {
            machine.set_disk_full(true);
        }
        fault.wait(1.0).await;
        for machine in &machines {
            machine.set_disk_full(false);
        }
        return Ok(());
    }
    let disks = fault.members().map(|member| member.disk.as_ref());
    let disks: Vec<_> = disks.collect::<Option<_>>().context("the members have no disks of their own")?;
    let fillers = futures::future::try_join_all(disks.into_iter().map(|disk| disk.fill())).await?;
    fault.wait(1.0).await;
    drop(fillers);
    Ok(())
}
