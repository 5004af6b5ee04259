//! A change of the voters takes two steps. An interruption between them must not block later changes.

use std::time::Duration;

use trireme_primitives::member::MemberId;

use super::machine::PoweredGroup;
use crate::{cluster::eventually, network::Way};

async fn start() -> (PoweredGroup, MemberId) {
    let group = PoweredGroup::start().await;
    group.cluster.wait_registered().await;
    let (leader, _) = group.cluster.leader().await;
    // Registrations are changes of the membership, too, and only the removal should be interrupted.
    eventually("the registrations are applied", || async {
        let status = group.cluster.members[&leader].status();
        (status.applied == status.last_log).then_some(())
    })
    .await;
    (group, leader)
}

/// Waits until `removed` is no longer a member, and the membership can change again.
async fn check_finished(group: &PoweredGroup, removed: MemberId) {
    let rest = group.others(removed);
    eventually("the removal is finished, and another change is possible", || async {
        let (leader, _) = group.cluster.leader_among(&rest).await;
        let leader = &group.cluster.members[&leader];
        let members = leader.status().members;
        if members.iter().any(|one| one.member_id == removed) {
            return None;
        }
        leader.update(members[0].member_id, members[0].member.address.clone()).await.ok()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_finished_when_its_caller_no_longer_waits() {
    let (group, leader) = start().await;
    let removed = group.others(leader)[0];
    let before = group.cluster.members[&leader].status().last_log;
    let (links, others) = (group.cluster.links.clone(), group.others(leader));
    // The leader receives no responses from then on, so the first step cannot end before the caller is gone.
    let drop_responses = move || others.iter().for_each(|other| links.hold(leader, *other, Way::Back));
    let change = group.arm_action(leader, "membership/change/before", drop_responses);
    let calling = group.on(leader, move |member| async move {
        let proposed = async {
            change.wait("the change").await;
            while member.status().last_log == before {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            done = member.remove(removed) => panic!("the caller was answered: {done:?}"),
            () = proposed => {}
        }
    });
    calling.await.unwrap();
    group.cluster.links.heal();
    check_finished(&group, removed).await;
    group.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_change_is_finished_by_the_next_leader() {
    let (mut group, leader) = start().await;
    let removed = group.others(leader)[0];
    let power_loss = group.arm(leader, "apply/membership/before");
    // It is never answered.
    drop(group.on(leader, move |member| async move { member.remove(removed).await }));
    power_loss.wait("the first step").await;
    group.stop_after_power_loss(leader).await;
    group.restart(leader).await;
    check_finished(&group, removed).await;
    group.stop().await;
}
