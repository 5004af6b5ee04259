//! Majority vote over the members' state hashes at one revision. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use trireme_primitives::member::MemberId;

/// What a member learns from the hashes of all members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HashComparison {
    /// All known hashes are equal.
    Equal,
    /// A majority of the voters has another hash than this member.
    OwnDiffers,
    /// A majority has the same hash as this member. These members do not.
    OthersDiffer(Vec<MemberId>),
    /// The hashes differ, and no majority is known to have the same.
    NoMajority,
}

/// Compares the `hashes` of the members, including this member's own. Only voters count for a majority.
pub fn compare_hashes<V: Ord>(own: MemberId, voters: &BTreeSet<MemberId>, hashes: &BTreeMap<MemberId, V>) -> HashComparison {
    let Some(held) = hashes.get(&own) else { return HashComparison::Equal };
    if hashes.values().all(|hash| hash == held) {
        return HashComparison::Equal;
    }
    let mut counts: BTreeMap<&V, usize> = BTreeMap::new();
    for (_, hash) in hashes.iter().filter(|(id, _)| voters.contains(*id)) {
        *counts.entry(hash).or_default() += 1;
    }
    let majority = counts.into_iter().find(|(_, count)| *count > voters.len() / 2).map(|(hash, _)| hash);
    match majority {
        None => HashComparison::NoMajority,
        Some(hash) if hash == held => {
            HashComparison::OthersDiffer(hashes.iter().filter(|(_, hash)| *hash != held).map(|(id, _)| *id).collect())
        }
        Some(_) => HashComparison::OwnDiffers,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_of_the_voters_decides() {
        // The voters, the hash of each member, and what member 1 concludes.
        type Case<'a> = (&'a [u64], &'a [(u64, char)], HashComparison);
        let cases: &[Case<'_>] = &[
            (&[1, 2, 3], &[(1, 'a'), (2, 'a'), (3, 'a')], HashComparison::Equal),
            (&[1, 2, 3], &[(1, 'a'), (2, 'a')], HashComparison::Equal),
            (&[1, 2, 3], &[(1, 'a')], HashComparison::Equal),
            (&[1, 2, 3], &[(2, 'a'), (3, 'b')], HashComparison::Equal),
            (&[1, 2, 3], &[(1, 'b'), (2, 'a'), (3, 'a')], HashComparison::OwnDiffers),
            (&[1, 2, 3], &[(1, 'a'), (2, 'a'), (3, 'b')], HashComparison::OthersDiffer(vec![MemberId(3)])),
            (&[1, 2, 3], &[(1, 'a'), (2, 'b')], HashComparison::NoMajority),
            (&[1, 2, 3], &[(1, 'a'), (2, 'b'), (3, 'c')], HashComparison::NoMajority),
            (&[1, 2], &[(1, 'a'), (2, 'b')], HashComparison::NoMajority),
            (&[1, 2, 3, 4, 5], &[(1, 'b'), (2, 'a'), (3, 'a')], HashComparison::NoMajority),
            (&[1, 2, 3, 4, 5], &[(1, 'b'), (2, 'a'), (3, 'a'), (4, 'a')], HashComparison::OwnDiffers),
            // Learners are compared, but do not count for the majority.
            (&[2, 3, 4], &[(1, 'b'), (2, 'a'), (3, 'a')], HashComparison::OwnDiffers),
            (&[1], &[(1, 'a'), (2, 'b'), (3, 'b')], HashComparison::OthersDiffer(vec![MemberId(2), MemberId(3)])),
        ];
        for (voters, values, expected) in cases {
            let voters = voters.iter().copied().map(MemberId).collect();
            let values = values.iter().map(|(id, value)| (MemberId(*id), *value)).collect();
            assert_eq!(compare_hashes(MemberId(1), &voters, &values), *expected, "{voters:?} {values:?}");
        }
    }
}
