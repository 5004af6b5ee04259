//! Divides replicas among members. No I/O and no clock.

use std::{cmp::Reverse, collections::BTreeMap};

use trireme_placement::federation::short_hash;

/// By the name of the member.
pub type Shares = BTreeMap<String, u32>;

pub fn sum(shares: &Shares) -> u64 {
    shares.values().copied().map(u64::from).sum()
}

/// By the largest remainder. `object` breaks ties, so that objects with one replica do not all go to the same member. If all
/// weights are 0, they count as equal.
pub fn divide(total: u32, weights: &BTreeMap<String, u64>, object: &str) -> Shares {
    let has_weights = weights.values().any(|weight| *weight > 0);
    let weight_of = |weight: u64| if has_weights { u128::from(weight) } else { 1 };
    let all: u128 = weights.values().map(|weight| weight_of(*weight)).sum();
    let mut shares = Shares::new();
    let mut remainders = Vec::new();
    for (member, weight) in weights {
        let exact = u128::from(total) * weight_of(*weight);
        shares.insert(member.clone(), u32::try_from(exact / all).unwrap_or(total));
        remainders.push((Reverse(exact % all), short_hash(format!("{object} {member}").as_bytes(), 4), member));
    }
    remainders.sort_unstable();
    let left = u64::from(total).saturating_sub(sum(&shares));
    for (_, _, member) in remainders.into_iter().take(left.try_into().unwrap_or(usize::MAX)) {
        shares.entry(member.clone()).and_modify(|share| *share += 1);
    }
    shares
}

/// While replicas move, no member gives up its own before the others have theirs ready. `before` has only members that respond.
pub fn without_gap(wanted: &Shares, before: &Shares, ready: &Shares) -> Shares {
    let has_arrived = wanted.iter().all(|(member, share)| ready.get(member).unwrap_or(&0) >= share);
    let mut given = wanted.clone();
    for (member, earlier) in before.iter().filter(|(_, earlier)| !has_arrived && **earlier > 0) {
        let share = given.entry(member.clone()).or_default();
        *share = (*share).max(*earlier);
    }
    given
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named<T: Copy>(values: &[T]) -> BTreeMap<String, T> {
        ["a", "b", "c"].map(str::to_owned).into_iter().zip(values.iter().copied()).collect()
    }

    #[test]
    fn shares_follow_the_weights_and_add_up() {
        let cases: [(u32, &[u64], &[u32]); 6] = [
            (9, &[1, 1, 1], &[3, 3, 3]),
            (10, &[3, 1, 0], &[8, 2, 0]),
            (7, &[2, 1], &[5, 2]),
            (4, &[0, 0], &[2, 2]),
            (5, &[], &[]),
            (u32::MAX, &[u64::MAX, 0], &[u32::MAX, 0]),
        ];
        for (total, weights, expected) in cases {
            let shares = divide(total, &named(weights), "web");
            // A tie can go either way.
            let is_tie = total == 10 && shares == named(&[7, 3, 0]);
            assert!(shares == named(expected) || is_tie, "{total} by {weights:?}: {shares:?}");
        }
    }

    #[test]
    fn single_replicas_reach_every_member() {
        let mut counts = Shares::new();
        for object in 0..90 {
            for (member, share) in divide(1, &named(&[1, 1, 1]), &object.to_string()) {
                *counts.entry(member).or_default() += share;
            }
        }
        assert!(sum(&counts) == 90 && counts.values().all(|count| *count > 15), "{counts:?}");
    }

    #[test]
    fn a_member_keeps_its_replicas_until_their_successors_are_ready() {
        let (wanted, before) = (named(&[3, 3, 3]), named(&[5, 4]));
        assert_eq!(without_gap(&wanted, &before, &named(&[5, 4, 2])), named(&[5, 4, 3]));
        assert_eq!(without_gap(&wanted, &before, &named(&[5, 4, 3])), wanted);
        // The second member is no longer selected.
        assert_eq!(without_gap(&named(&[9]), &before, &named(&[8, 4])), named(&[9, 4]));
    }
}
