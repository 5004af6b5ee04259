//! Checks that writes continue while one member is down, slow or faulty.

use std::collections::BTreeSet;

use super::finding::Finding;
use crate::history::{FaultPeriod, Record};

/// The longest time without an acknowledged write while a majority works. An election takes a second or two, and the machine may
/// be busy.
const MAX_GAP_US: u64 = 12_000_000;

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let faults: Vec<&FaultPeriod> = records.iter().filter_map(Record::as_fault).collect();
    let acknowledged = acknowledged_writes(records);
    let tolerable = faults.iter().filter(|fault| victims_during(fault, &faults) <= 1);
    let found = tolerable.filter_map(|fault| {
        let (began, lasted) = longest_gap(&acknowledged, fault.began_us, fault.ended_us)?;
        let seconds = lasted as f64 / 1e6;
        if lasted <= MAX_GAP_US {
            return None;
        }
        let what = format!("no write was acknowledged for {seconds:.1} s during `{}` of {:?}", fault.fault, fault.victims);
        Some(Finding::at("availability", what, began, vec![Record::Fault((*fault).clone())]))
    });
    found.collect()
}

/// When writes were acknowledged, in ascending order.
pub fn acknowledged_writes(records: &[Record]) -> Vec<u64> {
    let writes = records.iter().filter_map(Record::timing).filter(|timing| timing.is_write && timing.is_done);
    let mut ends: Vec<u64> = writes.map(|timing| timing.ended_us).collect();
    ends.sort_unstable();
    ends
}

/// How many members any fault affected during this one.
fn victims_during(fault: &FaultPeriod, faults: &[&FaultPeriod]) -> usize {
    let at_once = faults.iter().filter(|other| other.began_us <= fault.ended_us && other.ended_us >= fault.began_us);
    let members = at_once.flat_map(|other| &other.victims).filter(|victim| !victim.starts_with("node"));
    members.collect::<BTreeSet<_>>().len()
}

/// The longest time without an acknowledgement in the period, as its start and its length.
pub fn longest_gap(acknowledged: &[u64], from: u64, through: u64) -> Option<(u64, u64)> {
    let first = acknowledged.partition_point(|at| *at < from);
    let last = acknowledged.partition_point(|at| *at <= through);
    let inside = acknowledged.get(first..last)?;
    let moments: Vec<u64> = [from].into_iter().chain(inside.iter().copied()).chain([through]).collect();
    let gaps = moments.windows(2).map(|pair| (pair[0], pair[1].saturating_sub(pair[0])));
    gaps.max_by_key(|(_, lasted)| *lasted)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fault::Fault;

    const SECOND: u64 = 1_000_000;

    fn fault(victims: &[&str], began: u64, ended: u64) -> Record {
        let victims = victims.iter().map(|victim| (*victim).to_owned()).collect();
        let began_us = began * SECOND;
        let ended_us = ended * SECOND;
        Record::Fault(FaultPeriod { fault: Fault::Kill, victims, began_us, ended_us, failure: None })
    }

    #[test]
    fn an_outage_counts_while_a_majority_works() {
        assert_eq!(findings(&[fault(&["a"], 0, 20)]).len(), 1);
        assert_eq!(findings(&[fault(&["a"], 0, 5)]), []);
        assert_eq!(findings(&[fault(&["a", "b"], 0, 20)]), []);
        assert_eq!(findings(&[fault(&["a", "node-1"], 0, 20)]).len(), 1);
        assert_eq!(findings(&[fault(&["a"], 0, 20), fault(&["b"], 10, 12)]), []);
    }

    #[test]
    fn the_longest_gap_may_be_at_either_end() {
        let acknowledged = [5, 6, 9, 30];
        assert_eq!(longest_gap(&acknowledged, 0, 10), Some((0, 5)));
        assert_eq!(longest_gap(&acknowledged, 4, 11), Some((6, 3)));
        assert_eq!(longest_gap(&acknowledged, 10, 20), Some((10, 10)));
    }
}
