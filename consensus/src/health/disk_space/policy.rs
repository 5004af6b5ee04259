//! What a leader does with a command, by the space on the disks of the voters. No I/O.

use trireme_storage::{
    command::Command,
    engine::Space,
    model::{Operation, Transaction},
};

use crate::proposal::ProposalOutcome;

/// What a command does to the space on the disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpaceEffect {
    Consumes,
    /// It frees more than its log entry takes, sooner or later, or takes nothing but that entry.
    Frees,
    /// It only deletes history. So a disk that history has filled recovers without help.
    Compacts,
}

impl SpaceEffect {
    pub fn of(command: &Command) -> Self {
        match command {
            Command::Compact(_) => Self::Compacts,
            Command::LeaseRevoke { .. } | Command::LeaseExpire { .. } => Self::Frees,
            // It rewrites a few bytes. If it were refused, the lease would expire and delete keys that are in use.
            Command::LeaseKeepAlive { .. } => Self::Frees,
            Command::Transact(transaction) if !has_put(transaction) => Self::Frees,
            Command::Transact(_) | Command::LeaseGrant { .. } => Self::Consumes,
        }
    }
}

fn has_put(transaction: &Transaction) -> bool {
    transaction.success.iter().chain(&transaction.failure).any(|operation| match operation {
        Operation::Put { .. } => true,
        Operation::Delete { .. } | Operation::Range(_) | Operation::NextRevision => false,
        Operation::Transaction(nested) => has_put(nested),
    })
}

/// What a leader does, by the disks of all voters.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[repr(u8)]
pub enum WritePolicy {
    /// Accept writes: its own disk and those of a quorum have space.
    #[default]
    Accept,
    /// Hand over: its own disk is full, but a quorum and another member have space.
    HandOver,
    /// Refuse commands that consume space: no quorum has enough, but one has a little left.
    RefuseConsuming,
    /// Refuse everything: no quorum has any space.
    RefuseAll,
}

impl WritePolicy {
    pub fn from_level(level: u8) -> Self {
        match level {
            0 => Self::Accept,
            1 => Self::HandOver,
            2 => Self::RefuseConsuming,
            _ => Self::RefuseAll,
        }
    }

    /// The policy for the leader's own space and that of the other voters. Voters that did not answer count as having space:
    /// nothing is refused on a guess.
    pub fn choose(own: Space, others: &[Option<Space>]) -> Self {
        let quorum = others.len().div_ceil(2) + 1;
        let spaces = || others.iter().map(|space| space.unwrap_or(Space::Enough)).chain([own]);
        let count_with = |worst: Space| spaces().filter(|space| *space <= worst).count();
        if count_with(Space::Enough) >= quorum {
            let has_successor = others.contains(&Some(Space::Enough));
            if own == Space::Enough || !has_successor { Self::Accept } else { Self::HandOver }
        } else if count_with(Space::Low) >= quorum {
            Self::RefuseConsuming
        } else {
            Self::RefuseAll
        }
    }

    /// Why the leader does not propose a command with this effect; `None` if it does.
    pub fn refuse(self, own: Space, effect: SpaceEffect) -> Option<ProposalOutcome> {
        match (effect, self, own) {
            (_, Self::Accept, Space::Enough) => None,
            (SpaceEffect::Compacts, Self::Accept | Self::HandOver | Self::RefuseConsuming, _) => None,
            (SpaceEffect::Frees, Self::Accept | Self::HandOver | Self::RefuseConsuming, Space::Enough | Space::Low) => None,
            (_, Self::HandOver, _) => retry_elsewhere(),
            // The disk has just filled, and the other voters were not asked yet.
            (_, Self::Accept, Space::Low | Space::Exhausted) => retry_elsewhere(),
            (_, Self::RefuseConsuming | Self::RefuseAll, _) => Some(ProposalOutcome::NoSpace),
        }
    }
}

fn retry_elsewhere() -> Option<ProposalOutcome> {
    Some(ProposalOutcome::Refused("the disk of this leader is full; transferring leadership to another member".to_owned()))
}

#[cfg(test)]
mod tests {
    use Space::{Enough, Exhausted, Low};

    use super::*;

    #[test]
    fn a_leader_accepts_hands_over_or_refuses_by_the_disks_of_the_voters() {
        for (own, others, expected) in [
            (Enough, &[][..], WritePolicy::Accept),
            (Low, &[], WritePolicy::RefuseConsuming),
            (Exhausted, &[], WritePolicy::RefuseAll),
            (Enough, &[Some(Enough), Some(Enough)], WritePolicy::Accept),
            (Enough, &[Some(Exhausted), Some(Enough)], WritePolicy::Accept),
            (Low, &[Some(Enough), Some(Enough)], WritePolicy::HandOver),
            (Exhausted, &[Some(Enough), None], WritePolicy::HandOver),
            // Members that do not answer cannot take over, and are not known to be full.
            (Exhausted, &[None, None], WritePolicy::Accept),
            (Enough, &[Some(Low), Some(Exhausted)], WritePolicy::RefuseConsuming),
            (Enough, &[Some(Exhausted), Some(Exhausted)], WritePolicy::RefuseAll),
            (Low, &[Some(Low), Some(Low)], WritePolicy::RefuseConsuming),
            (Low, &[Some(Exhausted), Some(Exhausted)], WritePolicy::RefuseAll),
            (Low, &[Some(Enough), Some(Low)], WritePolicy::RefuseConsuming),
            (Enough, &[Some(Low), Some(Low), Some(Enough), Some(Enough)], WritePolicy::Accept),
        ] {
            assert_eq!(WritePolicy::choose(own, others), expected, "{own:?} {others:?}");
        }
    }

    #[test]
    fn commands_that_free_space_are_accepted_while_there_is_a_little() {
        let response = |own, policy: WritePolicy, effect| match policy.refuse(own, effect) {
            None => "accepted",
            Some(ProposalOutcome::NoSpace) => "no space",
            Some(ProposalOutcome::Refused(_)) => "elsewhere",
            Some(other) => panic!("{other:?}"),
        };
        for (own, policy, expected) in [
            // The responses to a command that consumes space, one that frees it, and a compaction.
            (Enough, WritePolicy::Accept, ["accepted", "accepted", "accepted"]),
            (Low, WritePolicy::Accept, ["elsewhere", "accepted", "accepted"]),
            (Low, WritePolicy::HandOver, ["elsewhere", "accepted", "accepted"]),
            (Exhausted, WritePolicy::HandOver, ["elsewhere", "elsewhere", "accepted"]),
            (Low, WritePolicy::RefuseConsuming, ["no space", "accepted", "accepted"]),
            (Enough, WritePolicy::RefuseConsuming, ["no space", "accepted", "accepted"]),
            (Exhausted, WritePolicy::RefuseConsuming, ["no space", "no space", "accepted"]),
            (Enough, WritePolicy::RefuseAll, ["no space", "no space", "no space"]),
        ] {
            let responses =
                [SpaceEffect::Consumes, SpaceEffect::Frees, SpaceEffect::Compacts].map(|effect| response(own, policy, effect));
            assert_eq!(responses, expected, "{own:?} {policy:?}");
        }
    }

    #[test]
    fn commands_are_classified_by_their_effect_on_the_disk() {
        let nested = |operation: Operation| {
            let inner = Transaction { failure: vec![operation], ..Transaction::default() };
            Command::Transact(Transaction { success: vec![Operation::Transaction(Box::new(inner))], ..Transaction::default() })
        };
        assert_eq!(SpaceEffect::of(&nested(Operation::put("a", "1"))), SpaceEffect::Consumes);
        assert_eq!(SpaceEffect::of(&nested(Operation::delete("a"))), SpaceEffect::Frees);
        assert_eq!(SpaceEffect::of(&Command::Compact(trireme_storage::model::Revision(1))), SpaceEffect::Compacts);
    }
}
