//! The life cycle of a member.
//!
//! ```text
//! Bootstrapping ──> Active ──> Removed
//!                     ^           ^
//!                  Joining ───────┘
//! ```

use std::sync::Arc;

use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use crate::{
    error::ConsensusError,
    group_rules::Refusal,
    membership::{
        bootstrap::Bootstrap,
        joining::{REGISTRATION_INTERVAL, RETRY_DELAY, Registration, permanent_reason},
        removal::{Removal, RemovalReason},
    },
};

/// The state of a member. [`MemberState::run`] leads to the next one.
pub enum MemberState {
    /// It is in the initial list, and waits for the others to form the group.
    Bootstrapping(Bootstrap, MemberLifecycle),
    /// It is not in the initial list, and registers with the leader until it is admitted.
    Joining(MemberLifecycle),
    /// It takes part, and registers from time to time to learn of its removal.
    Active(MemberLifecycle),
    /// The group has removed it, or refuses its data or its version.
    Removed(RemovalReason, Arc<Removal>),
}

impl MemberState {
    /// Runs this state. Returns the next one, or `None` when the member has ended.
    ///
    /// # Errors
    /// When the group cannot be formed. Only `Bootstrapping` fails.
    pub async fn run(self, shutdown: &CancellationToken) -> Result<Option<Self>, ConsensusError> {
        match self {
            Self::Bootstrapping(bootstrap, member) => {
                bootstrap.run().await?;
                Ok(Some(Self::Active(member)))
            }
            Self::Joining(member) => Ok(match member.registration.wait_for_admission(shutdown).await {
                Some(Ok(())) => Some(Self::Active(member)),
                Some(Err(reason)) => Some(Self::Removed(reason, member.removal)),
                None => None,
            }),
            Self::Active(member) => {
                let reason = tokio::select! {
                    reason = member.wait_for_removal() => reason,
                    reason = member.wait_for_forgotten_group() => reason,
                    () = shutdown.cancelled() => return Ok(None),
                };
                Ok(Some(Self::Removed(reason, member.removal)))
            }
            Self::Removed(reason, removal) => {
                removal.end_member(reason).await;
                Ok(None)
            }
        }
    }

    /// Runs this state and all that follow.
    pub async fn run_to_end(self, shutdown: CancellationToken) {
        let mut state = self;
        while let Ok(Some(next)) = state.run(&shutdown).await {
            state = next;
        }
    }
}

/// What a member needs to enter and leave its group.
pub struct MemberLifecycle {
    pub registration: Registration,
    pub removal: Arc<Removal>,
}

impl MemberLifecycle {
    async fn wait_for_removal(&self) -> RemovalReason {
        // Until the core has started, openraft reports an empty membership. It answers requests only after that.
        let _has_stopped = self.registration.context.raft.is_initialized().await;
        loop {
            let delay = match self.registration.register_with_leader().await {
                Ok(()) => REGISTRATION_INTERVAL,
                Err(ConsensusError::Refused(Refusal::NotMember(id))) => return RemovalReason::Removed(id),
                Err(error) => match permanent_reason(&error) {
                    Some(reason) => return reason,
                    None => RETRY_DELAY,
                },
            };
            sleep(delay).await;
        }
    }

    /// Returns when this member is alone in its group, and another group knows it by another directory. It has then lost its
    /// data, and has formed a second cluster while the first did not run.
    async fn wait_for_forgotten_group(&self) -> RemovalReason {
        let Registration { context, dir, .. } = &self.registration;
        loop {
            dir.other_dir_expected.notified().await;
            if context.stored_membership().membership().nodes().count() == 1 {
                return RemovalReason::RolledBack(context.id);
            }
        }
    }
}
