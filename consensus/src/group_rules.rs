//! The rules for changes of the membership. No change may leave the group without a living quorum. No I/O.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use trireme_primitives::member::MemberId;

use crate::{member::Member, raft::types::StoredMembership};

/// Why a change of the membership is refused.
#[derive(Clone, Debug, thiserror::Error, PartialEq, Eq, Serialize, Deserialize)]
pub enum Refusal {
    #[error("{0} is not a member")]
    NotMember(MemberId),
    #[error("{0} is already a voter")]
    AlreadyVoter(MemberId),
    #[error("{0} is already a member")]
    AlreadyMember(MemberId),
    #[error("{0} is the last voter")]
    LastVoter(MemberId),
    #[error(
        "the group would lose its quorum: only {current} of {voters} voters are reachable and up to date, but {needed} are needed"
    )]
    QuorumLost { voters: usize, current: usize, needed: usize },
    #[error("{id} {}", describe_lag(*behind, *allowed))]
    Behind { id: MemberId, behind: u64, allowed: u64 },
    #[error("the address {0} already belongs to another member")]
    AddressTaken(String),
    #[error("{0} is not responding")]
    NotAlive(MemberId),
    #[error("another change of the membership is under way")]
    InProgress,
    #[error("member {0} is registered with a different data directory")]
    #[serde(rename = "OtherFolder")]
    OtherDir(MemberId),
    #[error("the cluster uses commands of version {needed}; the member supports only up to {known}")]
    TooOld { known: u32, needed: u32 },
    #[error("{0} is a tie-breaker, which does not lead")]
    TieBreaker(MemberId),
    #[error("{0} is the last master, and a tie-breaker serves no clients")]
    LastMaster(MemberId),
}

fn describe_lag(behind: u64, allowed: u64) -> String {
    match behind {
        u64::MAX => "has not received any log entries yet".to_owned(),
        _ => format!("is {behind} entries behind; at most {allowed} are allowed"),
    }
}

/// How many entries a learner may be behind the leader when it becomes a voter.
pub const PROMOTION_LAG: u64 = 1000;

/// Whether `members` are a majority of the voters. During a change there are two sets of voters, and both need a majority.
pub fn is_quorum(voters: &[BTreeSet<MemberId>], members: &BTreeSet<MemberId>) -> bool {
    voters.iter().all(|voters| voters.intersection(members).count() > voters.len() / 2)
}

/// What the leader knows about its group.
#[derive(Clone, Debug, Default)]
pub struct Group {
    pub voters: BTreeSet<MemberId>,
    pub learners: BTreeSet<MemberId>,
    /// Members that answer the leader, including the leader.
    pub alive: BTreeSet<MemberId>,
    /// The members among them that have nearly all of the log, so that they can soon acknowledge the next entries.
    pub current: BTreeSet<MemberId>,
    /// The tie-breakers among the other members that answer.
    pub tie_breakers: BTreeSet<MemberId>,
}

impl Group {
    fn check_quorum(&self, voters: &BTreeSet<MemberId>) -> Result<(), Refusal> {
        let current = voters.intersection(&self.current).count();
        let needed = voters.len() / 2 + 1;
        if current < needed { Err(Refusal::QuorumLost { voters: voters.len(), current, needed }) } else { Ok(()) }
    }

    /// Checks that `id` belongs to the group.
    pub fn check_member(&self, id: MemberId) -> Result<(), Refusal> {
        if self.voters.contains(&id) || self.learners.contains(&id) { Ok(()) } else { Err(Refusal::NotMember(id)) }
    }

    /// Checks that `id` may be added as a learner.
    pub fn check_add_learner(&self, id: MemberId) -> Result<(), Refusal> {
        if self.voters.contains(&id) || self.learners.contains(&id) {
            return Err(Refusal::AlreadyMember(id));
        }
        Ok(())
    }

    /// Checks that the learner `id`, whose log is `behind` entries short, may become a voter.
    pub fn check_promote(&self, id: MemberId, behind: Option<u64>) -> Result<(), Refusal> {
        if self.voters.contains(&id) {
            return Err(Refusal::AlreadyVoter(id));
        }
        if !self.learners.contains(&id) {
            return Err(Refusal::NotMember(id));
        }
        let behind = behind.unwrap_or(u64::MAX);
        if behind > PROMOTION_LAG {
            return Err(Refusal::Behind { id, behind, allowed: PROMOTION_LAG });
        }
        let mut voters = self.voters.clone();
        voters.insert(id);
        self.check_quorum(&voters)
    }

    /// Checks that the voter `id`, whose log is `behind` entries short, may become the leader.
    pub fn check_transfer(&self, id: MemberId, behind: Option<u64>) -> Result<(), Refusal> {
        if !self.voters.contains(&id) {
            return Err(Refusal::NotMember(id));
        }
        if !self.alive.contains(&id) {
            return Err(Refusal::NotAlive(id));
        }
        if self.tie_breakers.contains(&id) {
            return Err(Refusal::TieBreaker(id));
        }
        let behind = behind.unwrap_or(u64::MAX);
        if behind > PROMOTION_LAG {
            return Err(Refusal::Behind { id, behind, allowed: PROMOTION_LAG });
        }
        Ok(())
    }

    /// Checks that `id` may be removed. Returns whether it is a voter.
    pub fn check_remove(&self, id: MemberId) -> Result<bool, Refusal> {
        if self.learners.contains(&id) {
            return Ok(false);
        }
        if !self.voters.contains(&id) {
            return Err(Refusal::NotMember(id));
        }
        let mut voters = self.voters.clone();
        voters.remove(&id);
        if voters.is_empty() {
            return Err(Refusal::LastVoter(id));
        }
        if voters.is_subset(&self.tie_breakers) {
            return Err(Refusal::LastMaster(id));
        }
        self.check_quorum(&voters)?;
        Ok(true)
    }
}

/// The newest version of the commands that every member knows.
pub fn group_command_version(stored: &StoredMembership) -> u32 {
    let voters: BTreeSet<MemberId> = stored.voter_ids().collect();
    command_version(stored.membership().nodes().map(|(id, member)| (voters.contains(id), member)))
}

/// The same for `members`, each with whether it votes. A learner that has not registered yet does not count: it takes no entries,
/// and is refused later if its version is too old.
fn command_version<'a>(members: impl Iterator<Item = (bool, &'a Member)>) -> u32 {
    let active = members.filter(|(votes, member)| *votes || member.dir.is_some());
    active.map(|(_, member)| member.command_version).min().unwrap_or_default()
}

/// The new record of the member `id`, which reports itself as `reported`; `None` if nothing changes. It must know the commands of
/// `command_version`, which the others may use already.
pub fn updated_member(id: MemberId, known: &Member, reported: Member, command_version: u32) -> Result<Option<Member>, Refusal> {
    if known.dir.is_some() && known.dir != reported.dir {
        return Err(Refusal::OtherDir(id));
    }
    if reported.command_version < command_version {
        return Err(Refusal::TooOld { known: reported.command_version, needed: command_version });
    }
    let updated = Member { address: known.address.clone(), ..reported };
    Ok((updated != *known).then_some(updated))
}

#[cfg(test)]
mod tests {
    use trireme_storage::codec;

    use super::*;

    fn ids(ids: &[u64]) -> BTreeSet<MemberId> {
        ids.iter().copied().map(MemberId).collect()
    }

    fn group(voters: &[u64], learners: &[u64], alive: &[u64]) -> Group {
        Group { voters: ids(voters), learners: ids(learners), alive: ids(alive), current: ids(alive), ..Group::default() }
    }

    /// A refusal travels between members of different versions.
    #[test]
    fn ids_are_encoded_as_numbers() {
        assert_eq!(codec::encode(&MemberId(0x1a2b)).unwrap(), codec::encode(&0x1a2b_u64).unwrap());
        let refusal = Refusal::LastVoter(MemberId(u64::MAX));
        assert_eq!(codec::decode::<Refusal>(&codec::encode(&refusal).unwrap()).unwrap(), refusal);
    }

    #[test]
    fn a_quorum_is_a_majority_of_each_set_of_voters() {
        // The sets of voters, some members, and whether these are a quorum.
        type Case<'a> = (&'a [&'a [u64]], &'a [u64], bool);
        let cases: [Case<'_>; 7] = [
            (&[&[1]], &[1], true),
            (&[&[1, 2, 3]], &[1], false),
            (&[&[1, 2, 3]], &[1, 3], true),
            (&[&[1, 2, 3, 4]], &[1, 3], false),
            (&[&[1, 2, 3]], &[1, 4, 5], false),
            (&[&[1, 2, 3], &[1, 2]], &[1, 3], false),
            (&[&[1, 2, 3], &[1, 2]], &[1, 2], true),
        ];
        for (voters, members, expected) in cases {
            let configs: Vec<_> = voters.iter().map(|voters| ids(voters)).collect();
            assert_eq!(is_quorum(&configs, &ids(members)), expected, "{members:?} of {voters:?}");
        }
    }

    #[test]
    fn a_member_may_be_removed_only_if_the_others_are_a_living_quorum() {
        let lost = |voters, current, needed| Err(Refusal::QuorumLost { voters, current, needed });
        let lagging = Group { current: ids(&[1, 2]), ..group(&[1, 2, 3], &[], &[1, 2, 3]) };
        let cases = [
            (group(&[1, 2, 3], &[], &[1, 2, 3]), 3, Ok(true)),
            (group(&[1, 2, 3], &[], &[1, 2]), 3, Ok(true)),
            (group(&[1, 2, 3], &[], &[1, 2]), 2, lost(2, 1, 2)),
            (lagging.clone(), 2, lost(2, 1, 2)),
            (lagging, 3, Ok(true)),
            (group(&[1, 2], &[], &[1, 2]), 2, Ok(true)),
            (group(&[1], &[], &[1]), 1, Err(Refusal::LastVoter(MemberId(1)))),
            (group(&[1, 2], &[3], &[1, 2]), 3, Ok(false)),
            (group(&[1, 2], &[3], &[1, 2]), 4, Err(Refusal::NotMember(MemberId(4)))),
        ];
        for (group, id, expected) in cases {
            assert_eq!(group.check_remove(MemberId(id)), expected, "{group:?} without {id}");
        }
    }

    #[test]
    fn a_member_always_registers_with_the_same_directory() {
        let id = MemberId(4);
        let reported = |dir, zone| Member { dir: Some(dir), ..Member::new("m4", zone, "") };
        let added = Member::new("", "", "m4:2380");
        let recorded = updated_member(id, &added, reported(7, "zone-a"), 0).unwrap().unwrap();
        assert_eq!(recorded, Member { dir: Some(7), ..Member::new("m4", "zone-a", "m4:2380") });
        assert_eq!(updated_member(id, &recorded, reported(7, "zone-a"), 0), Ok(None));
        assert_eq!(updated_member(id, &recorded, reported(7, "zone-b"), 0).unwrap().unwrap().zone, "zone-b");
        assert_eq!(updated_member(id, &recorded, reported(8, "zone-a"), 0), Err(Refusal::OtherDir(id)));
    }

    #[test]
    fn a_command_is_used_once_every_active_member_knows_it() {
        let member = |dir, command_version| Member { dir, command_version, ..Member::default() };
        let cases = [
            (vec![], 0),
            (vec![(true, member(Some(1), 2)), (true, member(Some(2), 3))], 2),
            (vec![(true, member(Some(1), 2)), (false, member(Some(2), 1))], 1),
            // A member of the initial list that has not registered yet.
            (vec![(true, member(Some(1), 2)), (true, member(None, 0))], 0),
            // A learner that was added and has not registered yet.
            (vec![(true, member(Some(1), 2)), (false, member(None, 0))], 2),
        ];
        for (members, expected) in cases {
            assert_eq!(command_version(members.iter().map(|(votes, member)| (*votes, member))), expected, "{members:?}");
        }
        let id = MemberId(4);
        let known = member(Some(7), 2);
        assert_eq!(updated_member(id, &known, member(Some(7), 1), 2), Err(Refusal::TooOld { known: 1, needed: 2 }));
        assert_eq!(updated_member(id, &known, member(Some(7), 1), 1).unwrap().unwrap().command_version, 1);
        assert_eq!(updated_member(id, &known, member(Some(7), 3), 2).unwrap().unwrap().command_version, 3);
    }

    #[test]
    fn only_a_living_voter_that_keeps_up_may_become_the_leader() {
        let group = group(&[1, 2, 3], &[4], &[1, 2, 4]);
        assert_eq!(group.check_transfer(MemberId(2), Some(0)), Ok(()));
        assert_eq!(group.check_transfer(MemberId(3), Some(0)), Err(Refusal::NotAlive(MemberId(3))));
        assert_eq!(group.check_transfer(MemberId(4), Some(0)), Err(Refusal::NotMember(MemberId(4))));
        assert!(matches!(group.check_transfer(MemberId(2), Some(PROMOTION_LAG + 1)), Err(Refusal::Behind { .. })));
        assert!(matches!(group.check_transfer(MemberId(2), None), Err(Refusal::Behind { .. })));
    }

    #[test]
    fn a_tie_breaker_is_never_made_the_leader_or_left_alone() {
        let with_voters = |voters: &[u64]| Group { tie_breakers: ids(&[3]), ..group(voters, &[], voters) };
        assert_eq!(with_voters(&[1, 2, 3]).check_transfer(MemberId(3), Some(0)), Err(Refusal::TieBreaker(MemberId(3))));
        assert_eq!(with_voters(&[1, 2, 3]).check_remove(MemberId(1)), Ok(true));
        assert_eq!(with_voters(&[1, 3]).check_remove(MemberId(1)), Err(Refusal::LastMaster(MemberId(1))));
        assert_eq!(with_voters(&[1, 3]).check_remove(MemberId(3)), Ok(true));
    }

    #[test]
    fn a_learner_may_vote_when_it_has_caught_up_and_the_group_keeps_a_quorum() {
        let full = group(&[1, 2, 3], &[4], &[1, 2, 3, 4]);
        let short = group(&[1, 2, 3], &[4], &[1, 2]);
        assert_eq!(full.check_promote(MemberId(4), Some(10)), Ok(()));
        assert_eq!(full.check_promote(MemberId(1), Some(0)), Err(Refusal::AlreadyVoter(MemberId(1))));
        assert_eq!(full.check_promote(MemberId(9), Some(0)), Err(Refusal::NotMember(MemberId(9))));
        assert!(matches!(full.check_promote(MemberId(4), None), Err(Refusal::Behind { .. })));
        assert!(matches!(full.check_promote(MemberId(4), Some(PROMOTION_LAG + 1)), Err(Refusal::Behind { .. })));
        assert_eq!(short.check_promote(MemberId(4), Some(0)), Err(Refusal::QuorumLost { voters: 4, current: 2, needed: 3 }));
        assert_eq!(full.check_add_learner(MemberId(4)), Err(Refusal::AlreadyMember(MemberId(4))));
        assert_eq!(full.check_add_learner(MemberId(5)), Ok(()));
    }
}
