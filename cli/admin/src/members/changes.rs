//! Changes of the group that succeed in spite of lost responses and masters that are not ready yet.

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::{Instant, sleep};
use trireme_etcd::EtcdError;

use super::member_list::MemberList;
use crate::etcd_client::{EtcdClient, Refused};

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// Promotes a learner as soon as it has caught up. An error of `check` ends the wait.
pub async fn promote_when_caught_up<F: Future<Output = Result<()>>>(
    client: &EtcdClient,
    id: u64,
    limit: Duration,
    check: impl Fn() -> F,
) -> Result<()> {
    let deadline = Instant::now() + limit;
    loop {
        let Err(error) = client.promote_member(id).await else { return Ok(()) };
        if let Some(refused) = error.downcast_ref::<Refused>() {
            match refused.error {
                // An earlier request succeeded, and its response was lost.
                Some(EtcdError::MemberNotLearner) => return Ok(()),
                Some(
                    EtcdError::LearnerNotReady
                    | EtcdError::Unhealthy
                    | EtcdError::NotEnoughStartedMembers
                    | EtcdError::MembershipChangeInProgress,
                ) => {}
                _ => return Err(error),
            }
        }
        check().await?;
        if Instant::now() >= deadline {
            return Err(error).with_context(|| format!("it has not caught up within {limit:?}"));
        }
        sleep(RETRY_PAUSE).await;
    }
}

/// Removes a member. Succeeds too if the response is lost and the member is gone.
pub async fn remove_member(client: &EtcdClient, list: &MemberList, id: u64, name: &str) -> Result<()> {
    // The member itself may stop before it answers, so it is asked last.
    let client = client.trying_last(&list.address_of(id));
    let Err(error) = client.remove_member(id).await else { return Ok(()) };
    // A refusal too may be the response to a repeated request whose first copy worked.
    let is_gone = MemberList::fetch(&client).await.is_ok_and(|list| list.members.iter().all(|member| member.id.0 != id));
    if is_gone { Ok(()) } else { Err(error).with_context(|| format!("{name} cannot be removed")) }
}
