//! Checks that all members have the same data at the end of a round.

use super::finding::Finding;
use crate::history::Record;

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let states: Vec<(&str, i64, u32)> = records
        .iter()
        .filter_map(|record| match record {
            Record::State { member, revision, hash } => Some((member.as_str(), *revision, *hash)),
            _ => None,
        })
        .collect();
    let differs = states.windows(2).any(|pair| (pair[0].1, pair[0].2) != (pair[1].1, pair[1].2));
    if !differs {
        return Vec::new();
    }
    vec![Finding::new("equal state", format!("the members have different data (member, revision, hash): {states:?}"))]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_differs_is_found() {
        let state = |member: &str, hash| Record::State { member: member.into(), revision: 5, hash };
        assert_eq!(findings(&[state("a", 1), state("b", 1)]), []);
        assert!(findings(&[state("a", 1), state("b", 1), state("c", 2)])[0].what.contains("(\"c\", 5, 2)"));
    }
}
