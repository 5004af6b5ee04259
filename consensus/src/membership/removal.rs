//! The end of a member that its group no longer counts on.

use std::sync::Arc;

use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use trireme_primitives::member::MemberId;

use crate::{error::ConsensusError, membership::dir::DirRecord};

/// Why the group no longer counts on this member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RemovalReason {
    Removed(MemberId),
    /// The group knows the member by another data directory.
    OtherDir(MemberId),
    /// The member lacks entries that it had acknowledged.
    RolledBack(MemberId),
    /// The group uses commands that the member does not know.
    TooOld {
        known: u32,
        needed: u32,
    },
}

impl From<RemovalReason> for ConsensusError {
    fn from(reason: RemovalReason) -> Self {
        match reason {
            RemovalReason::Removed(id) => Self::Removed(id),
            RemovalReason::OtherDir(id) => Self::LostData(id),
            RemovalReason::RolledBack(id) => Self::RolledBack(id),
            RemovalReason::TooOld { known, needed } => Self::TooOld { known, needed },
        }
    }
}

/// Ends this member when its group no longer counts on it.
pub struct Removal {
    dir: Arc<DirRecord>,
    reason: watch::Sender<Option<RemovalReason>>,
    shutdown: CancellationToken,
}

impl Removal {
    pub fn new(dir: Arc<DirRecord>, shutdown: CancellationToken) -> Self {
        Self { dir, reason: watch::Sender::default(), shutdown }
    }

    /// Why this member has ended, if the group no longer counts on it.
    pub fn reason(&self) -> Option<RemovalReason> {
        *self.reason.borrow()
    }

    /// Records the reason in the data directory if the directory cannot be used again, and shuts this member down.
    pub async fn end_member(&self, reason: RemovalReason) {
        let dir = self.dir.clone();
        let recording = trireme_system::spawn_blocking(move || match reason {
            RemovalReason::Removed(_) => dir.record_removed(),
            RemovalReason::RolledBack(_) => dir.record_rolled_back(),
            RemovalReason::OtherDir(_) | RemovalReason::TooOld { .. } => Ok(()),
        });
        if let Ok(Err(error)) = recording.await {
            tracing::warn!(%error, "failed to mark the data directory as one that must not be used again");
        }
        tracing::error!("{}", ConsensusError::from(reason));
        self.reason.send_replace(Some(reason));
        self.shutdown.cancel();
    }
}
