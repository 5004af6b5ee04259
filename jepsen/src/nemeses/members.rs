//! Changes of the group: members are removed, and others are added.

use std::time::Duration;

use anyhow::{Context, Result, anyhow, bail};

use super::active_fault::ActiveFault;
use crate::{
    client::{Client, Response},
    cluster::{Cluster, FailPoints, Member},
    wait::within,
};

/// The timeout for a change of the group while there is no other fault.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout of a request. A change of the group waits for a quorum.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
const ID_TIMEOUT: Duration = Duration::from_secs(20);

/// Sends a request to one member after another until one succeeds. `last` is asked last.
async fn ask_members<T, F: Future<Output = Response<T>>>(
    cluster: &Cluster,
    last: Option<usize>,
    request: impl Fn(Client) -> F,
) -> Result<T> {
    let mut order: Vec<usize> = cluster.masters().collect();
    order.sort_by_key(|position| Some(*position) == last);
    let mut failures = Vec::new();
    for position in order {
        match request(cluster.client(position).clone().with_timeout(REQUEST_TIMEOUT)).await {
            Ok(response) => return Ok(response),
            Err(status) => failures.push(format!("{}: {}", cluster.members[position].name, status.message())),
        }
    }
    bail!("{}", failures.join("; "))
}

/// A member as the group knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct GroupMember {
    id: u64,
    is_learner: bool,
    /// Whether a tie-breaker with this id responds to the master that was asked.
    is_running_tie_breaker: bool,
}

async fn find(cluster: &Cluster, member: &Member) -> Result<Option<GroupMember>> {
    let listed = ask_members(cluster, None, |client| async move { client.members().await }).await?;
    let url = member.peer_url(&cluster.software);
    let found = listed.iter().find(|one| one.peer_ur_ls.contains(&url));
    Ok(found.map(|one| GroupMember {
        id: one.id,
        is_learner: one.is_learner,
        is_running_tie_breaker: one.applied_index.is_some(),
    }))
}

/// Removes a member from the group and deletes its data.
async fn remove(cluster: &Cluster, member: &Member, position: Option<usize>) -> Result<()> {
    if let Some(known) = find(cluster, member).await? {
        ask_members(cluster, position, |client| async move { client.remove_member(known.id).await }).await?;
    }
    member.process.kill().await?;
    member.delete_data()
}

/// Adds a member without data, as a learner.
async fn join(cluster: &Cluster, member: &Member, position: Option<usize>) -> Result<()> {
    let url = member.peer_url(&cluster.software);
    let url = url.as_str();
    let id = ask_members(cluster, position, |client| async move { client.add_learner(url).await }).await?;
    // The end of another fault may have started it meanwhile, with its former id and no data. It has refused that, and exited.
    member.process.kill().await?;
    let arguments = cluster.joining_arguments(id, member);
    member.process.relaunch_with(|launch| launch.arguments.extend(arguments));
    member.process.start(FailPoints::None)
}

/// Like [`remove`], but outlasts other faults that leave the group without a quorum.
async fn remove_with_retries(cluster: &Cluster, member: &Member, position: Option<usize>) -> Result<()> {
    within(CHANGE_TIMEOUT, &format!("{} is removed", member.name), || remove(cluster, member, position)).await
}

/// Like [`join`], but outlasts other faults that leave the group without a quorum.
async fn join_with_retries(cluster: &Cluster, member: &Member, position: Option<usize>) -> Result<()> {
    within(CHANGE_TIMEOUT, &format!("{} joins", member.name), || async {
        // An earlier attempt may have added it without getting a response.
        remove(cluster, member, position).await?;
        join(cluster, member, position).await
    })
    .await
}

/// Makes a member a voter as soon as it has caught up.
async fn promote(cluster: &Cluster, member: &Member) -> Result<()> {
    within(CHANGE_TIMEOUT, "a new member gets its vote", || async {
        member.process.check_alive()?;
        match find(cluster, member).await? {
            None => Err(anyhow!("{} does not belong to the group", member.name)),
            Some(GroupMember { is_learner: false, .. }) => Ok(()),
            Some(GroupMember { id, .. }) => ask_members(cluster, None, |client| async move { client.promote(id).await }).await,
        }
    })
    .await
}

pub async fn replace(fault: &ActiveFault<'_>) -> Result<()> {
    let cluster = &fault.context.cluster;
    for position in fault.victims.members.iter().copied() {
        let member = &cluster.members[position];
        remove_with_retries(cluster, member, Some(position)).await?;
        fault.wait(1.0).await;
        join_with_retries(cluster, member, Some(position)).await?;
        promote(cluster, member).await?;
    }
    Ok(())
}

/// Replaces a member whose data are damaged, without letting it take part.
pub async fn replace_damaged(cluster: &Cluster, position: usize) -> Result<()> {
    let member = &cluster.members[position];
    member.process.kill().await?;
    remove_with_retries(cluster, member, Some(position)).await?;
    restore(cluster).await
}

pub async fn add(fault: &ActiveFault<'_>) -> Result<()> {
    let cluster = &fault.context.cluster;
    join_with_retries(cluster, &cluster.spare, None).await?;
    fault.wait(0.5).await;
    promote(cluster, &cluster.spare).await?;
    fault.wait(0.5).await;
    remove_with_retries(cluster, &cluster.spare, None).await
}

/// See [`super::exited_members`].
pub async fn exited_members(cluster: &Cluster) -> Result<Vec<String>> {
    let mut exited = Vec::new();
    for member in cluster.members.iter().filter(|member| member.process.is_running() && member.process.has_ended()) {
        let known = within(CHANGE_TIMEOUT, "a member lists the group's members", || find(cluster, member)).await?;
        // A removed member must exit.
        if known.is_some() {
            let lines = member.process.last_lines();
            exited.push(format!("{} has exited: {}", member.name, lines.lines().next_back().unwrap_or("no output")));
        }
    }
    Ok(exited)
}

/// Restores the group with its initial members.
///
/// # Errors
/// When that takes too long.
pub async fn restore(cluster: &Cluster) -> Result<()> {
    remove_with_retries(cluster, &cluster.spare, None).await?;
    for position in cluster.all() {
        let member = &cluster.members[position];
        within(CHANGE_TIMEOUT, "a member belongs to the group again", || restore_member(cluster, position)).await?;
        promote(cluster, member).await?;
    }
    let revision = ask_members(cluster, None, |client| async move { client.revision().await }).await?;
    for position in cluster.all() {
        within(CHANGE_TIMEOUT, "a member catches up", || async move {
            let member = &cluster.members[position];
            member.process.check_alive()?;
            if member.is_tie_breaker {
                return cluster.check_is_current(position).await;
            }
            match cluster.client(position).own_revision().await {
                Ok(own) if own >= revision => Ok(()),
                other => Err(anyhow!("{} is at {other:?}, the group at {revision}", member.name)),
            }
        })
        .await?;
    }
    Ok(())
}

/// Makes sure that a member is in the group and runs with the id that the group knows.
async fn restore_member(cluster: &Cluster, position: usize) -> Result<()> {
    let member = &cluster.members[position];
    let Some(known) = find(cluster, member).await? else {
        member.process.kill().await?;
        member.delete_data()?;
        return join(cluster, member, Some(position)).await;
    };
    // A member exits when it was removed, or when the response was lost that added it.
    if member.process.has_ended() {
        member.process.kill().await?;
        member.process.start(FailPoints::None)?;
    }
    let own = within(ID_TIMEOUT, "a member reports its id", || async {
        if member.is_tie_breaker {
            let running = find(cluster, member).await?.filter(|found| found.is_running_tie_breaker);
            return running.map(|found| found.id).context("it does not respond");
        }
        let status = cluster.client(position).status().await?;
        status.header.map(|header| header.member_id).context("the response has no header")
    });
    match own.await {
        Ok(own) if own == known.id => Ok(()),
        other => {
            remove(cluster, member, Some(position)).await?;
            bail!("{} is {other:?} and the group knows {known:?}; it has to join again", member.name)
        }
    }
}
