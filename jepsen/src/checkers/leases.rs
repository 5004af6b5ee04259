//! Checks leases. A lease that is kept alive does not end. When a lease ends, its key is deleted. A lease that nobody keeps alive
//! ends in time.

use std::{collections::BTreeMap, time::Duration};

use super::finding::Finding;
use crate::{
    fault::{CLOCK_RATES, Fault},
    history::{
        FaultPeriod, OperationOutcome, Record,
        leases::{Action, LeaseResponse, Operation},
    },
    workloads::leases::{LEASE_SECONDS, MAX_EXPIRY_DELAY},
};

const CHECKER: &str = "leases";
/// The text of etcd's error when the disk is full.
const NO_SPACE: &str = "database space exceeded";

fn micros(duration: Duration) -> u64 {
    u64::try_from(duration.as_micros()).unwrap_or(u64::MAX)
}

/// Each key has one client, so its operations do not overlap.
pub fn findings(records: &[Record]) -> Vec<Finding> {
    let mut keys: BTreeMap<&str, Vec<&Operation>> = BTreeMap::new();
    for record in records {
        if let Record::Lease(operation) = record {
            keys.entry(&operation.call.key).or_default().push(operation);
        }
    }
    // A leader can measure the time of a lease only with its own clock.
    let has_drift = records.iter().filter_map(Record::as_fault).any(|period| period.fault == Fault::ClockDrift);
    let fastest_rate = if has_drift { CLOCK_RATES.end } else { 1.0 };
    let mut transfers: Vec<_> =
        records.iter().filter_map(Record::as_fault).filter(|period| period.fault == Fault::MoveLeader).collect();
    transfers.sort_by_key(|period| period.began_us);
    keys.into_iter().filter_map(|(key, operations)| check_lease(key, &operations, fastest_rate, &transfers)).collect()
}

/// When a lease that was last renewed at `renewed_us` must have ended. Each new leader gives it its full time again, as in etcd.
/// So it lives for as long as the leadership keeps moving.
fn latest_end(renewed_us: u64, transfers: &[&FaultPeriod]) -> u64 {
    let longest_life = micros(Duration::from_secs(LEASE_SECONDS) + MAX_EXPIRY_DELAY);
    let mut end = renewed_us + longest_life;
    for period in transfers {
        if period.began_us < end {
            end = end.max(period.ended_us + longest_life);
        }
    }
    end
}

/// Replays the operations on one leased key, and tracks the earliest and the latest time at which its lease may end. Returns a
/// finding for the first response that shows the key gone too early, or present too late.
fn check_lease(key: &str, operations: &[&Operation], fastest_clock_rate: f64, transfers: &[&FaultPeriod]) -> Option<Finding> {
    let shortest_ttl = micros(Duration::from_secs(LEASE_SECONDS).div_f64(fastest_clock_rate));
    // The lease cannot end before the first time, and must have ended by the second.
    let mut lives_until = 0;
    let mut ends_by = None;
    let mut is_put = false;
    for operation in operations {
        let Operation { client, member, began_us, ended_us, call, outcome } = *operation;
        let found = |what: String| {
            let evidence = operations.iter().map(|operation| Record::Lease((*operation).clone())).collect();
            Some(Finding::at(CHECKER, format!("{key}, of {client} at {member}: {what}"), *ended_us, evidence))
        };
        match (call.action, outcome) {
            (Action::Put, OperationOutcome::Done(_)) => {
                is_put = true;
                // The lease was granted after the request began.
                lives_until = began_us + shortest_ttl;
                ends_by = Some(latest_end(*ended_us, transfers));
            }
            (Action::KeepAlive, OperationOutcome::Done(LeaseResponse::There)) => {
                lives_until = lives_until.max(began_us + shortest_ttl);
                ends_by = Some(latest_end(*ended_us, transfers));
            }
            // The client does what it can, but the disk is full. No lease ends until there is space.
            (Action::KeepAlive, OperationOutcome::Refused(reason)) if is_put && reason.contains(NO_SPACE) => {
                // The refusal does not say whether the lease had ended before.
                if *ended_us < lives_until {
                    lives_until = lives_until.max(began_us + shortest_ttl);
                }
                ends_by = Some(latest_end(*ended_us, transfers));
            }
            // The request may have been applied, or may be applied later.
            (Action::KeepAlive, OperationOutcome::Unknown(_)) => ends_by = Some(latest_end(*ended_us, transfers)),
            (Action::KeepAlive | Action::Read, OperationOutcome::Done(LeaseResponse::Gone))
                if is_put && *ended_us < lives_until =>
            {
                return found(format!("it was gone {} ms before its lease could end", (lives_until - ended_us) / 1000));
            }
            (Action::Read, OperationOutcome::Done(LeaseResponse::There)) if ends_by.is_some_and(|by| *began_us > by) => {
                return found("it is there long after its lease had to end".into());
            }
            (Action::Revoke, OperationOutcome::Done(_)) => {
                lives_until = 0;
                ends_by = Some(*ended_us);
            }
            (Action::Revoke, OperationOutcome::Unknown(_)) => lives_until = 0,
            _ => {}
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::leases::Call;

    const SECOND: u64 = 1_000_000;

    fn record(second: u64, action: Action, outcome: OperationOutcome<LeaseResponse>) -> Record {
        let client = "client".to_owned();
        let member = "master-1".to_owned();
        let began_us = second * SECOND;
        let call = Call { key: "k".into(), action };
        Record::Lease(Operation { client, member, began_us, ended_us: began_us + 5, call, outcome })
    }

    fn operation(second: u64, action: Action, response: LeaseResponse) -> Record {
        record(second, action, OperationOutcome::Done(response))
    }

    #[test]
    fn no_lease_ends_while_the_disk_is_full() {
        let refusal = OperationOutcome::Refused("ResourceExhausted: etcdserver: mvcc: database space exceeded".into());
        let history = |full_at, gone_at| {
            let full = record(full_at, Action::KeepAlive, refusal.clone());
            findings(&[
                operation(0, Action::Put, LeaseResponse::Done),
                full,
                operation(gone_at, Action::Read, LeaseResponse::Gone),
            ])
        };
        assert_eq!((history(2, 4).len(), history(2, 6).len()), (1, 0));
        assert_eq!(history(4, 5).len(), 0, "it may have ended before the disk was full");
    }

    #[test]
    fn only_the_time_of_a_lease_that_is_not_revoked_starts_again_while_the_leadership_moves() {
        let is_late = |last_action, moves_from: u64, there_at| {
            let (began_us, ended_us) = (moves_from * SECOND, 40 * SECOND);
            let period = FaultPeriod { fault: Fault::MoveLeader, victims: Vec::new(), began_us, ended_us, failure: None };
            let (last, read) =
                (operation(0, last_action, LeaseResponse::Done), operation(there_at, Action::Read, LeaseResponse::There));
            !findings(&[Record::Fault(period), last, read]).is_empty()
        };
        assert!(!is_late(Action::Put, 2, 43));
        assert!(is_late(Action::Put, 2, 64));
        assert!(is_late(Action::Put, 24, 43), "it had to end before the first transfer");
        assert!(is_late(Action::Revoke, 2, 43));
    }

    #[test]
    fn a_lease_lives_and_ends_in_time() {
        use Action::*;
        use LeaseResponse::*;
        let history = |rest: &[(u64, Action, LeaseResponse)]| {
            let begin = [(0, Put, Done), (1, KeepAlive, There)];
            let records: Vec<Record> =
                begin.iter().chain(rest).map(|(at, action, response)| operation(*at, *action, *response)).collect();
            findings(&records).pop().map(|finding| finding.what)
        };
        assert_eq!(history(&[(2, Read, There), (5, Read, Gone)]), None);
        assert_eq!(history(&[(2, Revoke, Done), (3, Read, Gone)]), None);
        assert!(history(&[(3, Read, Gone)]).unwrap().ends_with("it was gone 999 ms before its lease could end"));
        assert!(history(&[(2, Revoke, Done), (3, Read, There)]).unwrap().contains("long after"));
        assert!(history(&[(25, Read, There)]).unwrap().contains("long after"));
    }
}
