//! Named places in the store and in consensus where a test can crash a member.
//!
//! `fail_point!("name")` marks such a place. Without the feature `fail-points` it compiles to nothing: the workspace's tests
//! switch the feature on, the released binary does not have it. [`FAIL_POINTS`] is the only list of them. A test compares it with
//! the code, and the crash tests iterate over it, so a new fail point needs one line there.

/// A fail point, and how a test makes a member reach it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FailPoint {
    /// The subject, the action, and whether the point lies before or after the action.
    pub name: &'static str,
    pub reached_by: &'static [Role],
    pub trigger: Trigger,
    pub engines: Engines,
}

/// The role of the member that reaches a fail point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Leader,
    Follower,
}

/// What makes a member reach a fail point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    /// Writes are enough. They also run during every other trigger.
    Writes,
    /// A follower is elected. [`Role::Leader`] is that follower, [`Role::Follower`] is one that votes for it.
    Election,
    /// The leader hands the leadership to a follower.
    LeadershipTransfer,
    Compaction,
    LeaseExpiry,
    /// A learner is added.
    MembershipChange,
    /// A follower was away for so long that the leader sends it a snapshot.
    Snapshot,
    /// A former leader has uncommitted entries, which the next leader makes it delete.
    LogTruncation,
    /// A new group forms: its members look for each other.
    Bootstrap,
    /// The members of a new group have found each other, and initialize Raft. Each crash needs a new group.
    Initialization,
}

/// The engines under which a fail point exists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Engines {
    All,
    RocksDb,
}

/// Every fail point of `storage` and `consensus`.
pub const FAIL_POINTS: &[FailPoint] = {
    const LEADER: &[Role] = &[Role::Leader];
    const FOLLOWER: &[Role] = &[Role::Follower];
    const BOTH: &[Role] = &[Role::Leader, Role::Follower];
    const fn point(name: &'static str, reached_by: &'static [Role], trigger: Trigger) -> FailPoint {
        FailPoint { name, reached_by, trigger, engines: Engines::All }
    }
    const fn rocksdb_point(name: &'static str, reached_by: &'static [Role], trigger: Trigger) -> FailPoint {
        FailPoint { name, reached_by, trigger, engines: Engines::RocksDb }
    }
    &[
        // An engine syncs its writes.
        point("engine/sync/before", BOTH, Trigger::Writes),
        // The Raft log and the vote.
        point("log/append/before", BOTH, Trigger::Writes),
        point("log/append/after", BOTH, Trigger::Writes),
        point("log/truncate/before", FOLLOWER, Trigger::LogTruncation),
        point("log/truncate/after", FOLLOWER, Trigger::LogTruncation),
        point("log/purge/before", BOTH, Trigger::Writes),
        point("log/purge/after", BOTH, Trigger::Writes),
        point("vote/save/before", BOTH, Trigger::Election),
        point("vote/save/after", BOTH, Trigger::Election),
        // A proposal, and one that a follower forwards.
        point("proposal/append/before", LEADER, Trigger::Writes),
        point("proposal/answer/before", LEADER, Trigger::Writes),
        point("forward/send/before", FOLLOWER, Trigger::Writes),
        point("forward/receive/after", LEADER, Trigger::Writes),
        point("forward/answer/before", LEADER, Trigger::Writes),
        point("forward/answer/after", FOLLOWER, Trigger::Writes),
        // Committed entries are applied.
        point("apply/evaluate/before", BOTH, Trigger::Writes),
        point("apply/write/before", BOTH, Trigger::Writes),
        point("apply/write/after", BOTH, Trigger::Writes),
        point("apply/publish/after", BOTH, Trigger::Writes),
        point("apply/answer/before", BOTH, Trigger::Writes),
        point("apply/membership/before", BOTH, Trigger::MembershipChange),
        point("compaction/evaluate/before", BOTH, Trigger::Compaction),
        point("compaction/publish/after", BOTH, Trigger::Compaction),
        point("compaction/discard/before", BOTH, Trigger::Compaction),
        point("compaction/discard/after", BOTH, Trigger::Compaction),
        // The state is synced before the log entries that it covers are purged.
        point("snapshot/flush/before", BOTH, Trigger::Writes),
        point("snapshot/flush/after", BOTH, Trigger::Writes),
        // A snapshot is taken, sent, received and installed.
        point("snapshot/begin/before", LEADER, Trigger::Snapshot),
        point("snapshot/checkpoint/after", LEADER, Trigger::Snapshot),
        point("snapshot/file/after", LEADER, Trigger::Snapshot),
        point("snapshot/manifest/after", LEADER, Trigger::Snapshot),
        point("snapshot/send/before", LEADER, Trigger::Snapshot),
        point("snapshot/send/piece", LEADER, Trigger::Snapshot),
        point("snapshot/send/install", LEADER, Trigger::Snapshot),
        point("snapshot/receive/begin", FOLLOWER, Trigger::Snapshot),
        point("snapshot/receive/piece", FOLLOWER, Trigger::Snapshot),
        point("snapshot/receive/finish", FOLLOWER, Trigger::Snapshot),
        point("snapshot/install/before", FOLLOWER, Trigger::Snapshot),
        rocksdb_point("snapshot/install/rename-before", FOLLOWER, Trigger::Snapshot),
        rocksdb_point("snapshot/install/rename-after", FOLLOWER, Trigger::Snapshot),
        rocksdb_point("snapshot/install/pointer-before", FOLLOWER, Trigger::Snapshot),
        rocksdb_point("snapshot/install/pointer-after", FOLLOWER, Trigger::Snapshot),
        rocksdb_point("snapshot/install/remove-before", FOLLOWER, Trigger::Snapshot),
        point("snapshot/install/after", FOLLOWER, Trigger::Snapshot),
        point("lease/expire/before", LEADER, Trigger::LeaseExpiry),
        point("lease/expire/after", LEADER, Trigger::LeaseExpiry),
        // A new group.
        point("bootstrap/own-id/before", FOLLOWER, Trigger::Bootstrap),
        point("bootstrap/own-id/after", FOLLOWER, Trigger::Bootstrap),
        point("bootstrap/known-id/before", FOLLOWER, Trigger::Bootstrap),
        point("bootstrap/known-id/after", FOLLOWER, Trigger::Bootstrap),
        point("bootstrap/admit/before", FOLLOWER, Trigger::Bootstrap),
        point("bootstrap/admit/after", FOLLOWER, Trigger::Bootstrap),
        point("bootstrap/initialize/before", FOLLOWER, Trigger::Initialization),
        point("bootstrap/initialize/after", FOLLOWER, Trigger::Initialization),
        // Changes of the members and of the leader.
        point("membership/change/before", LEADER, Trigger::MembershipChange),
        point("membership/change/after", LEADER, Trigger::MembershipChange),
        point("leadership/transfer/before", LEADER, Trigger::LeadershipTransfer),
        point("leadership/transfer/after", LEADER, Trigger::LeadershipTransfer),
        point("leadership/transfer/received", FOLLOWER, Trigger::LeadershipTransfer),
    ]
};

/// Whether this build has fail points.
pub const ENABLED: bool = cfg!(feature = "fail-points");

/// Why a fail point cannot be armed.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum ArmError {
    #[error("there is no fail point `{0}`")]
    Unknown(String),
    #[error("this build has no fail points")]
    Absent,
}

/// One of several members that share a process. Threads are marked with the member that they run for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Owner(pub u64);

/// Marks a fail point; the name is one of [`FAIL_POINTS`].
#[macro_export]
macro_rules! fail_point {
    ($name:literal) => {
        $crate::fail_point::reach($name)
    };
}

#[cfg(not(feature = "fail-points"))]
pub use absent::{arm, disarm, kills_are_power_cuts, make_kills_power_cuts, owner, reach, set_owner};
#[cfg(feature = "fail-points")]
pub use armed::{arm, disarm, kills_are_power_cuts, make_kills_power_cuts, owner, reach, set_owner};

#[cfg(feature = "fail-points")]
mod armed {
    use std::{
        cell::Cell,
        sync::atomic::{AtomicBool, Ordering},
    };

    use parking_lot::Mutex;

    use super::{ArmError, FAIL_POINTS, FailPoint, Owner};
    use crate::format_number::Purpose;

    struct Armed {
        point: &'static str,
        owner: Option<Owner>,
        /// The action runs when this count reaches 0.
        left: u64,
        action: Box<dyn FnOnce() + Send>,
    }

    /// Whether [`LIST`] holds anything. While it does not, reaching a fail point costs one load.
    static ANY: AtomicBool = AtomicBool::new(false);
    static LIST: Mutex<Vec<Armed>> = Mutex::new(Vec::new());

    /// The engines that lose unsynced writes when the process is killed.
    static POWER_CUTS: Mutex<Vec<Purpose>> = Mutex::new(Vec::new());

    fn find(name: &str) -> Option<&'static FailPoint> {
        FAIL_POINTS.iter().find(|point| point.name == name)
    }

    /// From now on, engines of this purpose keep writes in this process until they are synced, so that a kill loses them.
    ///
    /// # Errors
    /// Never, in a build with fail points.
    pub fn make_kills_power_cuts(purpose: Purpose) -> Result<(), ArmError> {
        POWER_CUTS.lock().push(purpose);
        Ok(())
    }

    pub fn kills_are_power_cuts(purpose: Purpose) -> bool {
        POWER_CUTS.lock().contains(&purpose)
    }

    thread_local! {
        static OWNER: Cell<Option<Owner>> = const { Cell::new(None) };
    }

    /// Runs `action` once, on the thread that is the `nth` to reach `point`. If an owner is given, only its threads count.
    ///
    /// # Errors
    /// [`ArmError::Unknown`].
    pub fn arm(point: &str, owner: Option<Owner>, nth: u64, action: impl FnOnce() + Send + 'static) -> Result<(), ArmError> {
        let known = find(point).ok_or_else(|| ArmError::Unknown(point.to_owned()))?;
        let mut list = LIST.lock();
        list.push(Armed { point: known.name, owner, left: nth.max(1), action: Box::new(action) });
        ANY.store(true, Ordering::Release);
        Ok(())
    }

    /// Removes the actions that were armed for `owner`.
    pub fn disarm(owner: Option<Owner>) {
        let mut list = LIST.lock();
        list.retain(|armed| armed.owner != owner);
        ANY.store(!list.is_empty(), Ordering::Release);
    }

    /// The member that this thread runs for.
    pub fn owner() -> Option<Owner> {
        OWNER.get()
    }

    /// Marks this thread as running for `owner`.
    pub fn set_owner(owner: Option<Owner>) {
        OWNER.set(owner);
    }

    /// Runs what is armed at a fail point. See [`crate::fail_point!`].
    pub fn reach(point: &'static str) {
        if ANY.load(Ordering::Acquire)
            && let Some(action) = take_due_action(point)
        {
            action();
        }
    }

    fn take_due_action(point: &'static str) -> Option<Box<dyn FnOnce() + Send>> {
        assert!(find(point).is_some(), "the fail point {point} is not listed");
        let own = owner();
        let mut list = LIST.lock();
        let position = list.iter().position(|armed| armed.point == point && (armed.owner.is_none() || armed.owner == own))?;
        let armed = list.get_mut(position)?;
        armed.left -= 1;
        if armed.left > 0 {
            return None;
        }
        let armed = list.remove(position);
        ANY.store(!list.is_empty(), Ordering::Release);
        Some(armed.action)
    }
}

#[cfg(not(feature = "fail-points"))]
mod absent {
    use super::{ArmError, Owner};
    use crate::format_number::Purpose;

    /// # Errors
    /// [`ArmError::Absent`], always.
    pub fn arm(_: &str, _: Option<Owner>, _: u64, _: impl FnOnce() + Send + 'static) -> Result<(), ArmError> {
        Err(ArmError::Absent)
    }

    /// # Errors
    /// [`ArmError::Absent`], always.
    pub fn make_kills_power_cuts(_: Purpose) -> Result<(), ArmError> {
        Err(ArmError::Absent)
    }

    #[inline(always)]
    pub const fn kills_are_power_cuts(_: Purpose) -> bool {
        false
    }

    #[inline(always)]
    pub fn disarm(_: Option<Owner>) {}

    #[inline(always)]
    pub fn owner() -> Option<Owner> {
        None
    }

    #[inline(always)]
    pub fn set_owner(_: Option<Owner>) {}

    #[inline(always)]
    pub fn reach(_: &'static str) {}
}
