//! The kinds of faults, whom they can affect, and what they need.

use std::ops::Range;

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// The rates of the clocks during [`Fault::ClockDrift`]. No quartz is that wrong, but the clock of a virtual machine can be.
pub const CLOCK_RATES: Range<f64> = 0.8..1.25;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Fault {
    /// Kill processes with SIGKILL, and start them again.
    Kill,
    /// Freeze processes with SIGSTOP, and continue them.
    Pause,
    /// Cut the connections between some members and the others. Clients reach all of them.
    Partition,
    /// Like a partition, but only packets in one direction are lost.
    OneWayPartition,
    /// Cut the connection between two members only.
    PartialPartition,
    /// Cut machines off from all others, also from clients.
    CutOff,
    /// Delay the packets that members send to each other.
    Delay,
    /// Drop a share of the packets between members.
    PacketLoss,
    /// Set the clocks of members forward or back, and then correct them.
    ClockJump,
    /// Fill the disks of members.
    FullDisk,
    /// Kill members, and leave a last record in their logs that is cut short or has sectors of zeros.
    TornWrite,
    /// Flip a bit in the log of a member, start it, and replace it later.
    FlipLog,
    /// Flip a bit in the state of a member, start it, and replace it later.
    FlipState,
    /// Flip a bit in the state of the leader before it sends a snapshot, and replace it later.
    FlipSnapshot,
    /// Start a member with an empty disk under its old id, and replace it later.
    EmptyDisk,
    /// Start a member with an earlier copy of its disk, and replace it later.
    OldDisk,
    /// Make the syncs of a member fail.
    FailingSync,
    /// Remove a member, and add it again with an empty disk and a new id.
    ReplaceMember,
    /// Add a fourth member, make it a voter, and remove it again.
    AddMember,
    /// Transfer the leadership repeatedly.
    MoveLeader,
    /// Compact the history of the store repeatedly.
    Compact,
    /// Stop a member until it is so far behind that it needs a snapshot, repeatedly.
    Snapshot,
    /// Cut node agents off from the masters.
    CutOffNodes,
    /// Cut the connections between the machines of one zone and all others, for long enough that its pods are replaced.
    ZonePartition,
    /// Like a zone partition, but only packets in one direction are lost.
    OneWayZonePartition,
    /// Cut the connections between two zones only.
    PartialZonePartition,
    /// Cut the power of masters: they become silent, and lose unsynced data. Only in the simulator.
    PowerOff,
    /// Cut the power of a zone, for long enough that its pods are replaced. Only in the simulator.
    ZonePowerOff,
    /// Let the clocks of machines run up to a quarter too fast, or a fifth too slow. Only in the simulator.
    ClockDrift,
    /// Make the disks of members slow. Only in the simulator.
    SlowDisk,
    /// Make the disks of members hang. Only in the simulator.
    HungDisk,
    /// Stop the thread that feeds the watch cache of masters. Only in the simulator.
    LaggingWatchCache,
    /// Drop a share of the packets that machines send, or of those that they receive. Only in the simulator.
    OneWayLoss,
    /// Delay the packets that machines send, or those that they receive. Only in the simulator.
    OneWayDelay,
}

/// Which members or nodes a fault affects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultTarget {
    Leader,
    /// Any one member.
    Minority,
    Majority,
    /// The members and the nodes of a zone.
    Zone,
    All,
    Nodes,
}

/// What a fault requires from the machine and the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Requirement {
    /// Nothing but processes that this program has started.
    Processes,
    /// Members in their own network namespaces, which needs root.
    Machines,
    /// Clocks that can be set, which needs the package libfaketime.
    Clocks,
    /// Disks that can be filled, which needs root.
    Disks,
    /// Trireme's data directories.
    DataDirs,
    /// System calls that can be made to fail, which needs root and the package strace.
    Tracing,
    /// Node agents in their own network namespaces.
    Nodes,
    /// Only the API of the store.
    Api,
    /// Machines of the simulator.
    Simulator,
}

impl std::fmt::Display for Fault {
    /// The name on the command line.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.to_possible_value().as_ref().map_or("", |value| value.get_name()))
    }
}

impl Fault {
    pub fn requirement(self) -> Requirement {
        match self {
            Self::Kill | Self::Pause | Self::ReplaceMember | Self::AddMember | Self::Snapshot => Requirement::Processes,
            Self::Partition | Self::OneWayPartition | Self::PartialPartition | Self::CutOff | Self::Delay | Self::PacketLoss => {
                Requirement::Machines
            }
            Self::ClockJump => Requirement::Clocks,
            Self::FullDisk => Requirement::Disks,
            Self::TornWrite | Self::FlipLog | Self::FlipState | Self::FlipSnapshot | Self::EmptyDisk | Self::OldDisk => {
                Requirement::DataDirs
            }
            Self::FailingSync => Requirement::Tracing,
            Self::CutOffNodes | Self::ZonePartition | Self::OneWayZonePartition | Self::PartialZonePartition => {
                Requirement::Nodes
            }
            Self::MoveLeader | Self::Compact => Requirement::Api,
            Self::PowerOff
            | Self::ZonePowerOff
            | Self::ClockDrift
            | Self::SlowDisk
            | Self::HungDisk
            | Self::LaggingWatchCache
            | Self::OneWayLoss
            | Self::OneWayDelay => Requirement::Simulator,
        }
    }

    /// The simulator keeps a master's data in memory, and cannot inject such a fault.
    pub fn needs_real_files(self) -> bool {
        matches!(self, Self::TornWrite | Self::FlipLog | Self::FlipState | Self::FlipSnapshot | Self::FailingSync)
    }

    /// Such a fault runs alone, in a sound cluster. Beside another one, it could cost a majority its data.
    pub fn damages_data(self) -> bool {
        matches!(self.requirement(), Requirement::DataDirs | Requirement::Tracing)
    }

    pub fn partitions_zones(self) -> bool {
        matches!(self, Self::ZonePartition | Self::OneWayZonePartition | Self::PartialZonePartition)
    }

    /// Whether the nodes among its victims look like lost machines.
    pub fn cuts_nodes(self) -> bool {
        self.partitions_zones()
            || matches!(self, Self::CutOff | Self::CutOffNodes | Self::ZonePowerOff | Self::OneWayLoss | Self::OneWayDelay)
    }

    /// The possible choices of victims. One that is listed twice is twice as likely.
    pub fn targets(self) -> &'static [FaultTarget] {
        use FaultTarget::{All, Leader, Majority, Minority, Nodes, Zone};
        match self {
            Self::Kill | Self::Pause => &[Leader, Leader, Minority, Majority, Zone, All],
            Self::CutOff => &[Leader, Leader, Minority, Majority, Zone],
            Self::Partition | Self::OneWayPartition | Self::PartialPartition => &[Leader, Leader, Minority],
            Self::Delay | Self::PacketLoss | Self::ClockJump | Self::FullDisk => &[Leader, Minority, Majority, All],
            Self::TornWrite => &[Leader, Minority, Majority, All],
            Self::ReplaceMember | Self::FlipLog | Self::FlipState | Self::EmptyDisk | Self::OldDisk | Self::FailingSync => {
                &[Leader, Minority]
            }
            Self::FlipSnapshot => &[Leader],
            Self::Snapshot => &[Minority],
            Self::AddMember | Self::MoveLeader | Self::Compact => &[All],
            Self::CutOffNodes => &[Nodes],
            Self::ZonePartition | Self::OneWayZonePartition | Self::PartialZonePartition | Self::ZonePowerOff => &[Zone],
            Self::PowerOff | Self::SlowDisk | Self::HungDisk | Self::LaggingWatchCache => {
                &[Leader, Leader, Minority, Majority, All]
            }
            Self::ClockDrift => &[Leader, Minority, Zone, All],
            Self::OneWayLoss | Self::OneWayDelay => &[Leader, Minority, Zone, Nodes],
        }
    }
}
