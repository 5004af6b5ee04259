//! The entries that the leader keeps for members that get a snapshot.
//!
//! Such a member goes on with the entries after its snapshot. If those were purged while it received it, it would need another
//! snapshot, and under a steady load it would never catch up.

use std::{collections::BTreeMap, sync::Arc};

use parking_lot::Mutex;
use trireme_primitives::member::MemberId;

/// For each member, the index after which it needs all entries. Clones share the holds.
#[derive(Clone, Debug, Default)]
pub struct LogHolds(Arc<Mutex<BTreeMap<MemberId, u64>>>);

impl LogHolds {
    /// Keeps the entries after `index`, until `member` has caught up.
    pub fn hold(&self, member: MemberId, index: u64) {
        self.0.lock().insert(member, index);
    }

    pub fn release(&self, member: MemberId) {
        self.0.lock().remove(&member);
    }

    /// How far a purge through `wanted` may go. `matched` has the newest entry of each member that this one leads.
    ///
    /// A hold ends when its member has caught up or is not led, or when it would keep `too_old` or an entry before that.
    pub fn limit(&self, wanted: u64, too_old: Option<u64>, matched: &BTreeMap<MemberId, Option<u64>>) -> u64 {
        let mut holds = self.0.lock();
        holds.retain(|member, index| {
            let Some(&matched) = matched.get(member) else { return false };
            *index = matched.map_or(*index, |matched| matched.max(*index));
            matched < Some(wanted) && Some(*index) >= too_old
        });
        holds.values().copied().fold(wanted, u64::min)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn held_after_100() -> (LogHolds, MemberId) {
        let (holds, member) = (LogHolds::default(), MemberId(2));
        holds.hold(member, 100);
        (holds, member)
    }

    #[test]
    fn a_hold_follows_its_member_until_that_has_caught_up() {
        let (holds, member) = held_after_100();
        let limit = |wanted, matched| holds.limit(wanted, None, &BTreeMap::from([(member, matched)]));
        assert_eq!(limit(90, None), 90);
        assert_eq!(limit(300, Some(7)), 100);
        assert_eq!(limit(400, Some(250)), 250);
        assert_eq!(limit(500, Some(510)), 500);
        assert_eq!(limit(900, Some(510)), 900);
    }

    #[test]
    fn a_hold_ends_when_it_keeps_too_much() {
        let (holds, member) = held_after_100();
        let matched = BTreeMap::from([(member, None)]);
        assert_eq!([Some(100), Some(101), None].map(|too_old| holds.limit(300, too_old, &matched)), [100, 300, 300]);
    }

    #[test]
    fn a_hold_ends_with_the_leadership_or_the_membership() {
        let (holds, member) = held_after_100();
        assert_eq!(holds.limit(300, None, &BTreeMap::new()), 300);
        assert_eq!(holds.limit(300, None, &BTreeMap::from([(member, None)])), 300);
    }
}
