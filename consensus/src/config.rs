//! The configuration of a member.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use trireme_primitives::member::MemberId;
use trireme_storage::{
    command::{COMMAND_VERSION, Command},
    engine::Engine,
};
use trireme_transport::tcp::Listener;

use crate::{
    error::ConsensusError,
    member::Member,
    timing::Timing,
    transport::{Dialer, PeerTls},
};

/// Returns the time of day in Unix milliseconds.
pub type WallClock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Everything that a master needs to take part in the group.
pub struct MasterConfig {
    /// The id of this member. It belongs to one data directory, and is never used for another one.
    pub member_id: MemberId,
    /// A random number, which becomes the id of the data directory if that is new.
    pub new_dir_id: u64,
    pub name: String,
    pub zone: String,
    /// The name of the cluster: a DNS label (lower case letters, digits, hyphens). Stored with the data. Members of other
    /// clusters are refused.
    pub cluster_id: String,
    /// The socket for the other members, already bound.
    pub listener: Listener,
    /// `host:port` at which the other members reach this one.
    pub advertise: String,
    /// URLs at which clients reach this member. Part of its status.
    pub client_urls: Vec<String>,
    /// A tie-breaker stores the log and the state and votes, but serves no clients. It leads only until another voter can.
    pub is_tie_breaker: bool,
    /// The wall clock. It sets the deadlines of leases, but a lease expires by the time that passes on the leader.
    pub now_ms: WallClock,
    pub tls: PeerTls,
    /// Opens connections to other members: [`crate::TcpDialer`] outside tests.
    pub dialer: Arc<dyn Dialer>,
    /// The initial list: all members of a new cluster, including this one. The group is formed when all of them run. Empty for a
    /// member that joins a running cluster. Ignored once the data directory belongs to a group.
    pub members: Vec<(MemberId, Member)>,
    /// Addresses (`host:port`) of members, for one that joins a running cluster.
    pub join: Vec<String>,
    /// Holds the Raft log and the vote. Nothing else may write to it.
    pub log_engine: Arc<dyn Engine>,
    /// Holds the state machine. Nothing else may write to it.
    pub state_engine: Arc<dyn Engine>,
    /// [`Commands::default`] outside tests.
    pub commands: Commands,
    pub timing: Timing,
    pub limits: Limits,
}

impl MasterConfig {
    /// The initial list by id.
    ///
    /// # Errors
    /// When this member is missing.
    pub(crate) fn initial_members(&self) -> Result<BTreeMap<MemberId, Member>, ConsensusError> {
        let members: BTreeMap<MemberId, Member> = self.members.iter().cloned().collect();
        if !members.is_empty() && !members.contains_key(&self.member_id) {
            let reason = format!("{} is not among the initial members of the cluster", self.member_id);
            return Err(ConsensusError::Configuration(reason));
        }
        Ok(members)
    }

    /// This member, as it describes itself to the others.
    pub(crate) fn own_member(&self) -> Member {
        Member { command_version: self.commands.version, ..Member::new(&self.name, &self.zone, &self.advertise) }
    }
}

/// The commands of the state machine that this member knows, by version.
#[derive(Clone, Copy, Debug)]
pub struct Commands {
    pub version: u32,
    /// The version in which a command was added.
    pub since: fn(&Command) -> u32,
}

impl Default for Commands {
    fn default() -> Self {
        Self { version: COMMAND_VERSION, since: Command::since }
    }
}

/// Limits on memory, log and batches.
#[derive(Clone, Debug)]
pub struct Limits {
    /// An entry holds waiting commands up to this many bytes. A single command may be larger.
    pub entry_bytes: usize,
    /// How many commands an entry holds at most.
    pub entry_commands: usize,
    /// How many proposed entries may wait to be applied.
    pub entries_in_flight: usize,
    /// How long a small entry waits for an earlier one to be applied, to collect more commands meanwhile.
    pub linger: Duration,
    /// Larger commands are refused.
    pub command_bytes: usize,
    /// How many bytes the waiting commands of this member may take. Further ones are refused.
    pub waiting_bytes: usize,
    /// A snapshot is taken each time the log has grown by this many entries.
    pub snapshot_entries: u64,
    /// A snapshot is also taken each time the log has grown by this many bytes.
    pub snapshot_bytes: u64,
    /// How many entries that a snapshot covers stay in the log, for followers that are slightly behind.
    pub kept_entries: u64,
    /// How many bytes of such entries stay.
    pub kept_bytes: u64,
    /// The size of the current keys and values at which writes that grow the store are refused. The lowest of all members
    /// applies.
    pub store_bytes: Option<u64>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            entry_bytes: 1 << 20,
            entry_commands: 4096,
            entries_in_flight: 8,
            linger: Duration::from_millis(1),
            command_bytes: 16 << 20,
            waiting_bytes: 128 << 20,
            snapshot_entries: 20_000,
            snapshot_bytes: 64 << 20,
            kept_entries: 10_000,
            kept_bytes: 64 << 20,
            store_bytes: None,
        }
    }
}
