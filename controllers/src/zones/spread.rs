//! Decides whether a pod of a workload should move to another zone, and whether its replacement has made things better. No I/O.

use std::collections::BTreeMap;

/// The number of a workload's pods in each zone.
#[derive(Clone, Debug, Default)]
pub struct PodsByZone(BTreeMap<String, usize>);

impl FromIterator<String> for PodsByZone {
    fn from_iter<I: IntoIterator<Item = String>>(zones: I) -> Self {
        let mut counts = BTreeMap::new();
        for zone in zones {
            *counts.entry(zone).or_default() += 1;
        }
        PodsByZone(counts)
    }
}

impl PodsByZone {
    fn count(&self, zone: &str) -> usize {
        self.0.get(zone).copied().unwrap_or(0)
    }

    /// The zone from which a pod should move to `target`. Pods on nodes without a zone stay.
    pub fn fullest_beyond(&self, target: &str) -> Option<&str> {
        let (fullest, pods) = self.0.iter().filter(|(zone, _)| !zone.is_empty()).max_by_key(|(_, pods)| **pods)?;
        (*pods >= self.count(target) + 2).then_some(fullest)
    }

    /// Whether a move has made the spread more even. The counts have the new pod, and no longer the old one.
    pub fn is_better_after_move(&self, from: &str, to: &str) -> bool {
        from != to && self.count(from) >= self.count(to)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pods(counts: &[usize]) -> PodsByZone {
        counts.iter().zip('a'..).flat_map(|(count, zone)| std::iter::repeat_n(zone.to_string(), *count)).collect()
    }

    #[test]
    fn a_pod_moves_only_if_that_evens_the_zones_out() {
        for (counts, expected) in [([3, 2, 0], Some("a")), ([1, 1, 0], None), ([2, 3, 1], Some("b")), ([2, 2, 1], None)] {
            assert_eq!(pods(&counts).fullest_beyond("c"), expected, "{counts:?}");
        }
        assert!(pods(&[2, 3, 1]).is_better_after_move("a", "c"));
        assert!(!pods(&[3, 3, 0]).is_better_after_move("a", "a"));
        assert!(!pods(&[2, 4, 0]).is_better_after_move("a", "b"));
    }

    proptest! {
        #[test]
        fn moves_end_and_each_is_an_improvement(mut counts in prop::collection::vec(0_usize..30, 2..5)) {
            let mut moves = 0;
            while let Some(from) = pods(&counts).fullest_beyond("a").map(str::to_owned) {
                counts[usize::from(from.as_bytes()[0] - b'a')] -= 1;
                counts[0] += 1;
                moves += 1;
                prop_assert!(pods(&counts).is_better_after_move(&from, "a") && moves < 30);
            }
            prop_assert!(counts.iter().all(|count| *count <= counts[0] + 1));
        }
    }
}
