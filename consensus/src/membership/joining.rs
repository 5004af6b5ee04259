//! How a member joins the group: it registers with the leader until it is admitted, and then from time to time.
//!
//! By registering, a member tells the group which data directory it has. The group records the directory in the membership, for
//! every member to know. So a member that joins later takes part only once its directory is recorded, and a member that comes
//! with another directory under its old id is recognised by any leader. A member that was removed, perhaps while it did not run,
//! learns of it and ends. **Invariant**: a member that was not in the initial list votes and takes entries only when the group
//! knows it by its directory.

use std::{sync::Arc, time::Duration};

use tokio::time::{Instant, sleep, timeout};
use tokio_util::sync::CancellationToken;

use crate::{
    context::MemberContext,
    error::ConsensusError,
    group_rules::Refusal,
    member::Member,
    membership::{
        admin::{GroupAdmin, parse_response},
        dir::DirRecord,
        removal::RemovalReason,
    },
    raft::{
        types::StoredMembership,
        wire::proto::{JoinRequest, administer_request::Action},
    },
    transport::{Addressee, TrafficClass},
};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(2);
/// How often an active member registers again.
pub const REGISTRATION_INTERVAL: Duration = Duration::from_secs(2);
/// The pause after a registration that failed.
pub const RETRY_DELAY: Duration = Duration::from_millis(200);
/// How often a member logs that it waits for its admission.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Registers one member with the group.
pub struct Registration {
    pub context: MemberContext,
    pub dir: Arc<DirRecord>,
    pub admin: Arc<GroupAdmin>,
    /// This member, as it describes itself.
    pub member: Member,
    /// Addresses of members, for a member that has no membership yet.
    pub join: Vec<String>,
}

impl Registration {
    /// Registers until this member is admitted, and starts consensus. Returns the reason if it never will be, and `None` at the
    /// shutdown.
    pub async fn wait_for_admission(&self, shutdown: &CancellationToken) -> Option<Result<(), RemovalReason>> {
        let mut logged_at = Instant::now();
        loop {
            match shutdown.run_until_cancelled(self.register_with_leader()).await? {
                Ok(()) => match self.admit().await {
                    Ok(()) => {
                        // The leader has just confirmed the membership.
                        shutdown.run_until_cancelled(sleep(REGISTRATION_INTERVAL)).await?;
                        return Some(Ok(()));
                    }
                    Err(error) => tracing::error!(%error, "failed to record the admission to the cluster; retrying"),
                },
                Err(error) => {
                    if let Some(reason) = permanent_reason(&error) {
                        return Some(Err(reason));
                    }
                    if logged_at.elapsed() >= LOG_INTERVAL {
                        logged_at = Instant::now();
                        tracing::warn!(
                            member = %self.context.id, %error,
                            "not admitted to the cluster yet; retrying. If this master was removed, add it as a new member \
                             (`trireme member add` with this cluster's --data-dir or --endpoints)"
                        );
                    }
                }
            }
            shutdown.run_until_cancelled(sleep(RETRY_DELAY)).await?;
        }
    }

    /// Records the admission, and starts consensus.
    async fn admit(&self) -> Result<(), ConsensusError> {
        let dir = self.dir.clone();
        trireme_system::spawn_blocking(move || dir.admit()).await.map_err(std::io::Error::other)??;
        self.context.raft.run();
        tracing::info!(member = %self.context.id, "admitted to the cluster");
        Ok(())
    }

    /// Asks the leader, or other members in its place, whether the group counts on this member with this directory.
    pub async fn register_with_leader(&self) -> Result<(), ConsensusError> {
        let stored = self.context.stored_membership();
        let request = JoinRequest {
            node_id: self.context.id.0,
            dir_id: self.dir.ids().own,
            name: self.member.name.clone(),
            zone: self.member.zone.clone(),
            command_version: self.member.command_version,
            membership_index: stored.log_id().as_ref().map_or(0, |log_id| log_id.index),
        };
        let mut failure = ConsensusError::NoLeader("no member of the cluster is responding".to_owned());
        if self.context.leader().is_some() {
            match timeout(RESPONSE_TIMEOUT, self.admin.request_once(Action::Join(request.clone()))).await {
                Ok(Err(error)) if !is_final(&error) => failure = error,
                Ok(response) => return response,
                Err(_) => {}
            }
        }
        for addressee in self.members_to_ask(&stored) {
            let mut client = self.context.channels.client(addressee, TrafficClass::Control);
            let Ok(Ok(response)) = timeout(RESPONSE_TIMEOUT, client.join(request.clone())).await else { continue };
            match parse_response(response.into_inner()) {
                Err(error) if !is_final(&error) => failure = error,
                response => return response,
            }
        }
        Err(failure)
    }

    /// A response can end this member permanently. So once it knows its group, it asks only members of that group.
    fn members_to_ask<'a>(&'a self, stored: &'a StoredMembership) -> Vec<Addressee<'a>> {
        let members = stored.membership().nodes().filter(|(id, _)| **id != self.context.id);
        let mut addressees: Vec<_> = members.map(|(id, member)| Addressee::new(*id, member)).collect();
        if stored.log_id().is_none() {
            addressees.extend(self.join.iter().map(|address| Addressee::any_at(address)));
        }
        addressees.retain(|addressee| addressee.address != self.member.address);
        addressees
    }
}

/// Whether every other member would give the same response.
fn is_final(error: &ConsensusError) -> bool {
    matches!(error, ConsensusError::Refused(Refusal::NotMember(_) | Refusal::OtherDir(_) | Refusal::TooOld { .. }))
}

/// Why a member can never take part with its directory or its version, admitted or not.
pub fn permanent_reason(error: &ConsensusError) -> Option<RemovalReason> {
    match error {
        ConsensusError::Refused(Refusal::OtherDir(id)) => Some(RemovalReason::OtherDir(*id)),
        ConsensusError::Refused(Refusal::TooOld { known, needed }) => {
            Some(RemovalReason::TooOld { known: *known, needed: *needed })
        }
        _ => None,
    }
}
