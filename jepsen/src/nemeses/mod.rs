//! Fault injection: faults of processes, networks, clocks and disks, and changes of the group.
//!
//! Each fault is a function that breaks something, waits, and undoes it. [`schedule`] chooses the faults and their times,
//! [`inject`] runs one of them, and [`heal`] repairs the cluster after any combination of faults.

mod active_fault;
mod clocks;
mod damage;
mod disks;
mod lost_data;
mod machines;
mod members;
mod network;
mod processes;
pub mod relay;
pub mod schedule;
mod storms;

use std::time::Duration;

use anyhow::{Result, anyhow};
use rand::{RngExt, SeedableRng, rngs::StdRng, seq::SliceRandom};
use trireme_simulator::Disk;

pub use self::active_fault::FaultContext;
use self::{
    active_fault::{ActiveFault, Victims},
    schedule::ScheduledFault,
};
use crate::{
    cluster::{Cluster, Direction, FailPoints, Software},
    fault::{Fault, FaultTarget},
    history::{FaultPeriod, Record},
    wait::soon,
};

/// How much longer than planned a fault may take, for example because another fault blocks a change of the group.
const MAX_OVERTIME: Duration = Duration::from_secs(15);
/// The timeout for the recovery of the cluster.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(90);

/// Runs one step of the schedule and records it.
pub async fn inject(context: &FaultContext, step: &ScheduledFault) {
    if !step.fault.damages_data() {
        let _shared = context.fault_lock.read().await;
        return run_step(context, step, step.duration + MAX_OVERTIME).await;
    }
    let _alone = context.fault_lock.write().await;
    // Healing would hide a member that has exited. The end of the round reports it.
    let is_sound = exited_members(&context.cluster).await.is_ok_and(|exited| exited.is_empty());
    if is_sound && heal(&context.cluster).await.is_ok() {
        run_step(context, step, step.duration + RECOVERY_TIMEOUT).await;
    }
}

/// Injects one scheduled fault, and records it in the history, together with its error if it fails or exceeds `time_limit`. All
/// random choices follow from the step's seed.
async fn run_step(context: &FaultContext, step: &ScheduledFault, time_limit: Duration) {
    let mut random = StdRng::seed_from_u64(step.seed);
    let victims = choose_victims(&context.cluster, step.target, &mut random).await;
    let names = victims.members.iter().map(|position| context.cluster.members[*position].name.clone());
    let nodes = victims.nodes.iter().map(|position| context.cluster.nodes[*position].name.clone());
    let names = names.chain(nodes).collect();
    let began_us = context.history.now_us();
    let fault = ActiveFault { context, victims, duration: step.duration, random };
    let injection = async {
        match step.fault {
            Fault::Kill => processes::kill(&fault).await,
            Fault::Pause => processes::pause(&fault).await,
            Fault::Partition => network::partition(&fault, Direction::Both).await,
            Fault::OneWayPartition => network::one_way_partition(fault).await,
            Fault::PartialPartition => network::partial_partition(fault).await,
            Fault::CutOff => network::cut_off(&fault).await,
            Fault::Delay => network::delay(fault).await,
            Fault::PacketLoss => network::lose_packets(fault).await,
            Fault::ClockJump => clocks::jump(fault).await,
            Fault::FullDisk => disks::fill(&fault).await,
            Fault::TornWrite => damage::tear_last_write(fault).await,
            Fault::FlipLog => damage::flip_stored_bit(fault, "log").await,
            Fault::FlipState => damage::flip_stored_bit(fault, "state").await,
            Fault::FlipSnapshot => damage::flip_snapshot(fault).await,
            Fault::EmptyDisk => lost_data::return_with_empty_disk(&fault).await,
            Fault::OldDisk => lost_data::return_with_old_disk(&fault).await,
            Fault::FailingSync => damage::fail_syncs(&fault).await,
            Fault::ReplaceMember => members::replace(&fault).await,
            Fault::AddMember => members::add(&fault).await,
            Fault::MoveLeader => storms::move_leader(fault).await,
            Fault::Compact => storms::compact(fault).await,
            Fault::Snapshot => storms::snapshot(&fault).await,
            Fault::CutOffNodes => network::cut_off(&fault).await,
            Fault::ZonePartition => network::zone_partition(&fault).await,
            Fault::OneWayZonePartition => network::one_way_zone_partition(fault).await,
            Fault::PartialZonePartition => network::partial_zone_partition(fault).await,
            Fault::PowerOff | Fault::ZonePowerOff => machines::power_off(&fault).await,
            Fault::ClockDrift => machines::drift_clocks(fault).await,
            Fault::SlowDisk => machines::slow_disks(fault).await,
            Fault::HungDisk => machines::change_disks(&fault, Disk::Hung).await,
            Fault::LaggingWatchCache => machines::stall_watch_caches(&fault).await,
            Fault::OneWayLoss => network::one_way_loss(fault).await,
            Fault::OneWayDelay => network::one_way_delay(fault).await,
        }
    };
    let done = match tokio::time::timeout(time_limit, injection).await {
        Ok(done) => done,
        Err(_) => Err(anyhow!("it took longer than {time_limit:?}")),
    };
    let ended_us = context.history.now_us();
    let failure = done.err().map(|error| format!("{error:#}"));
    context.history.write(Record::Fault(FaultPeriod { fault: step.fault, victims: names, began_us, ended_us, failure }));
}

async fn choose_victims(cluster: &Cluster, target: FaultTarget, random: &mut StdRng) -> Victims {
    let mut members: Vec<usize> = cluster.all().collect();
    members.shuffle(random);
    match target {
        FaultTarget::Leader => {
            // Without a leader, any member will do.
            let leader = cluster.probable_leader().await.unwrap_or(members[0]);
            Victims { members: vec![leader], ..Victims::default() }
        }
        FaultTarget::Minority => Victims { members: members[..1].to_vec(), ..Victims::default() },
        FaultTarget::Majority => Victims { members: members[..members.len() / 2 + 1].to_vec(), ..Victims::default() },
        FaultTarget::Zone => {
            let zone = &cluster.members[members[0]].zone;
            members.retain(|member| cluster.members[*member].zone == *zone);
            Victims { members, nodes: (0..cluster.nodes.len()).filter(|node| cluster.nodes[*node].zone == *zone).collect() }
        }
        FaultTarget::All => Victims { members, ..Victims::default() },
        FaultTarget::Nodes => {
            let count = random.random_range(1..=cluster.nodes.len().max(1)).min(cluster.nodes.len());
            Victims { nodes: (0..count).collect(), ..Victims::default() }
        }
    }
}

/// Members that belong to the group but have exited, each with its last output. There must be none.
///
/// # Errors
/// When no member can list the group.
pub async fn exited_members(cluster: &Cluster) -> Result<Vec<String>> {
    if cluster.software == Software::Elsewhere { Ok(Vec::new()) } else { members::exited_members(cluster).await }
}

/// Undoes all faults, and waits until all members are voters and up to date.
///
/// # Errors
/// When they do not recover in time.
pub async fn heal(cluster: &Cluster) -> Result<()> {
    if cluster.software == Software::Elsewhere {
        return soon("a member leads", || cluster.probable_leader()).await.map(drop);
    }
    let machines = cluster.members.iter().map(|member| &member.machine).chain(cluster.nodes.iter().map(|node| &node.machine));
    for machine in machines.flatten() {
        machine.repair()?;
    }
    for member in &cluster.members {
        member.process.signal(nix::sys::signal::Signal::SIGCONT)?;
        if member.has_own_clock() {
            member.set_clock(0)?;
        }
        member.process.start(FailPoints::None)?;
    }
    for node in &cluster.nodes {
        node.process.signal(nix::sys::signal::Signal::SIGCONT)?;
        node.process.start(FailPoints::None)?;
    }
    let restored = tokio::time::timeout(RECOVERY_TIMEOUT, members::restore(cluster)).await;
    restored.unwrap_or_else(|_| Err(anyhow!("it took longer than {RECOVERY_TIMEOUT:?}")))
}
