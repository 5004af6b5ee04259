//! The timeouts and intervals of a member.

use std::{collections::BTreeSet, ops::Range, time::Duration};

use trireme_primitives::member::MemberId;

/// Timeouts and intervals. The defaults are for zones 1–5 ms apart, on machines that may be busy.
#[derive(Clone, Debug)]
pub struct Timing {
    /// How often a leader sends heartbeats.
    pub heartbeat: Duration,
    /// A follower that hears nothing starts an election after twice its election timeout. The first half is the leader's lease,
    /// which ends at once if the leader's machine refuses connections. The timeouts are random, and each member has its own part
    /// of the range: two members that stand for election at the same time would get no majority, and wait again.
    pub election_timeout_min: Duration,
    pub election_timeout_max: Duration,
    /// How long it may take to open a TCP and TLS connection to another member.
    pub connect_timeout: Duration,
    /// How often an idle connection to another member is probed.
    pub keep_alive_interval: Duration,
    /// The connection is closed if the response to a probe takes longer.
    pub keep_alive_timeout: Duration,
    /// How long a member may take to answer entries, or to receive a chunk of a snapshot. While the leader waits, it can purge
    /// neither its log nor the tables that the snapshot shares.
    pub response_timeout: Duration,
    /// How long the only member of an initial list waits before it forms a group. If it was a member before and has lost its
    /// data, the others call it meanwhile. None by default.
    pub bootstrap_delay: Duration,
    /// How long a request waits for a leader or a quorum before it fails with `Unavailable`.
    pub request_timeout: Duration,
    /// How long an entry may take to commit before its proposer gets the response that the outcome is unknown.
    pub commit_timeout: Duration,
    /// How long history is kept for watches and for reads of older revisions.
    pub history_retention: Duration,
    /// How often the leader checks for history to compact.
    pub compaction_interval: Duration,
    /// How often a member compares its hashes with those of the others.
    pub hash_check_interval: Duration,
    /// How long after its start a member first checks everything on its disk.
    pub first_content_check: Duration,
    /// How often it repeats that check.
    pub content_check_interval: Duration,
}

impl Timing {
    /// The part of the range of election timeouts that belongs to `own` among the `voters`; the whole range if it is not a voter
    /// yet.
    pub(crate) fn election_timeouts(&self, own: MemberId, voters: &BTreeSet<MemberId>) -> Range<Duration> {
        let shortest = self.election_timeout_min;
        let longest = self.election_timeout_max;
        let parts = u32::try_from(voters.len()).unwrap_or(u32::MAX);
        let Some(position) = voters.iter().position(|voter| *voter == own) else { return shortest..longest };
        let part = u32::try_from(position).unwrap_or(u32::MAX);
        let width = longest - shortest;
        shortest + width * part / parts..shortest + width * (part + 1) / parts
    }

    /// The election timeouts of a tie-breaker follow those of all other voters, so it wins only if none of them can.
    pub(crate) fn tie_breaker_election_timeouts(&self) -> Range<Duration> {
        let longest = self.election_timeout_max;
        longest..longest + (longest - self.election_timeout_min) / 2
    }
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            heartbeat: Duration::from_millis(100),
            election_timeout_min: Duration::from_millis(300),
            election_timeout_max: Duration::from_millis(420),
            connect_timeout: Duration::from_millis(1000),
            keep_alive_interval: Duration::from_millis(500),
            keep_alive_timeout: Duration::from_millis(1500),
            response_timeout: Duration::from_secs(10),
            bootstrap_delay: Duration::ZERO,
            request_timeout: Duration::from_secs(5),
            commit_timeout: Duration::from_secs(10),
            history_retention: Duration::from_secs(300),
            compaction_interval: Duration::from_secs(30),
            hash_check_interval: Duration::from_secs(10),
            first_content_check: Duration::from_secs(10),
            content_check_interval: Duration::from_secs(3600),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_two_voters_share_an_election_timeout() {
        let timing = Timing {
            election_timeout_min: Duration::from_millis(300),
            election_timeout_max: Duration::from_millis(420),
            ..Timing::default()
        };
        let voters = BTreeSet::from([MemberId(7), MemberId(20), MemberId(33)]);
        let of = |id| {
            let range = timing.election_timeouts(MemberId(id), &voters);
            (range.start.as_millis(), range.end.as_millis())
        };
        assert_eq!([of(7), of(20), of(33)], [(300, 340), (340, 380), (380, 420)]);
        assert_eq!(of(8), (300, 420), "a learner has no part yet");
    }
}
