//! Intentional bugs. A test build can switch one on, to prove that the fault-injection tests find it.
//!
//! `planted_bug!("name")` is true if this process has that bug. Without the feature `fail-points` it is always false: the
//! released binary does not have that feature. `docs/concepts/reliability.md` says which test finds each bug.

/// Every bug that a test build can have. Real stores have made each of these mistakes.
pub const NAMES: &[&str] = &[
    // Log entries and votes count as durable before they are synced.
    "log/unsynced",
    // An atomic batch is written to disk in two parts.
    "apply/two-batches",
    // The control loops of a former leader continue, and the store accepts their writes.
    "fence/ignored",
    // A leader answers linearizable reads without confirming its leadership with a quorum.
    "read/unconfirmed",
    // A follower answers linearizable reads from its state, without asking the leader.
    "read/own-state",
    // A follower sends a proposal to the leader twice.
    "forward/twice",
    // A proposal whose response was lost is reported as not applied.
    "forward/lost-as-refused",
    // The response to a write with an unknown outcome invites clients to send it again.
    "unknown/retry-after",
    // Leases expire by the wall clock.
    "lease/wall-clock",
    // A client that waited for a lock gets it even if its lease has ended.
    "lock/unchecked",
    // A watch over the etcd API that starts in the past misses the first event.
    "watch/first-event",
    // A watch over the Kubernetes API starts one revision too late.
    "watch/late-start",
    // An update replaces an object that changed since the client read it.
    "update/unchecked",
    // An object with finalizers is deleted.
    "delete/finalizers",
    // As `fence/ignored`. Also, a pod that has a node can be bound to another one.
    "binding/twice",
    // A node counts as off as soon as its provider has been asked to power it off.
    "fencing/unconfirmed",
];

/// Whether this process has the bug. The name is one of [`NAMES`].
#[macro_export]
macro_rules! planted_bug {
    ($name:literal) => {
        $crate::planted_bug::is_planted($name)
    };
}

/// Why a bug cannot be planted.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq)]
pub enum PlantError {
    #[error("there is no planted bug `{0}`")]
    Unknown(String),
    #[error("this build has no planted bugs")]
    Absent,
}

#[cfg(feature = "fail-points")]
mod planted {
    use std::sync::OnceLock;

    use super::{NAMES, PlantError};

    static PLANTED: OnceLock<&'static str> = OnceLock::new();

    /// Switches on a bug for the life of this process. Later calls have no effect.
    ///
    /// # Errors
    /// [`PlantError::Unknown`].
    pub fn plant(name: &str) -> Result<(), PlantError> {
        let known = NAMES.iter().find(|known| **known == name).ok_or_else(|| PlantError::Unknown(name.to_owned()))?;
        PLANTED.get_or_init(|| known);
        Ok(())
    }

    /// See [`crate::planted_bug!`].
    pub fn is_planted(name: &'static str) -> bool {
        PLANTED.get().is_some_and(|planted| *planted == name)
    }
}

#[cfg(not(feature = "fail-points"))]
mod planted {
    use super::PlantError;

    /// # Errors
    /// [`PlantError::Absent`], always.
    pub fn plant(_: &str) -> Result<(), PlantError> {
        Err(PlantError::Absent)
    }

    #[inline(always)]
    pub const fn is_planted(_: &'static str) -> bool {
        false
    }
}

pub use planted::{is_planted, plant};
