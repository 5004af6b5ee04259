//! Decides when this node answers for one address. No I/O and no clock: events and times come in, actions go out.
//!
//! The first three in line watch the address, and take it after a few unanswered probes. Only the node that has it knows the open
//! connections, so each move breaks them. That is why the first in line takes it only from a node that is less suitable.
//!
//! Nodes that were separated may have it at the same time. When they hear each other again, the one that was cut off gives it up,
//! or else the one that is later in line. If both believe to be the first, the higher hardware address does.

use std::{collections::BTreeSet, time::Duration};

use super::arp::MacAddress;

/// The position of a node in the line for an address, from 0.
pub type Rank = usize;

/// Where this node stands in the line for an address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Candidacy {
    pub rank: Rank,
    /// For the first in line: the interfaces of the nodes that are as suitable as this one.
    pub equals: BTreeSet<MacAddress>,
    /// For the first in line: the interfaces in the evacuated zone. It takes the address from those at once.
    pub evacuated: BTreeSet<MacAddress>,
    /// This node's zone is evacuated, is cut off, or was cut off a moment ago. So the clients are with another node.
    pub is_away: bool,
    /// It was cut off, and is connected again. Any other node that has the address would now answer a probe.
    pub is_returning: bool,
}

/// How often [`Claim::tick`] must be called.
pub const TICK: Duration = Duration::from_millis(200);
/// After how many unanswered probes each rank takes the address. Later ranks only wait for a new ranking.
const UNANSWERED_PROBES: [u32; 3] = [1, 3, 6];
/// How many more probes go to the holder in each tick after it has missed one. A node that loses packets must not take the
/// address from a holder that others still hear. If half of all probes are lost, a holder then misses three ticks less than once
/// a month.
const REPEATED_PROBES: usize = 11;
/// How long the first in line leaves the address to a less suitable node that answers. That one may be suitable again soon.
const PREEMPT_DELAY: Duration = Duration::from_secs(10);
/// When to announce the address after taking it. An announcement may get lost.
const ANNOUNCE_AFTER: [Duration; 4] =
    [Duration::ZERO, Duration::from_millis(200), Duration::from_secs(1), Duration::from_secs(3)];
/// How often a node that finds the address on its interface asks for another holder before it announces the address. The machine
/// may have been away together with its agent.
const PROBES_AFTER_RESTART: u32 = 4;
/// When a node that was cut off announces the address, if it has found no other holder. All zones may have been cut off from each
/// other. The node that the clients use has then given the address up too.
const ANNOUNCE_AFTER_RETURN_TICKS: [u32; 2] = [4, 9];
/// How often to look for another node that has the address too.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long nodes from the third in line on keep an address that another node has too. One that was cut off gives it up in this
/// time.
const LATER_YIELD_AFTER: Duration = Duration::from_millis(100);
/// How long the second in line keeps it. Nodes later in line give it up in this time.
const SECOND_YIELDS_AFTER: Duration = Duration::from_millis(400);
/// How long the first in line keeps it before hardware addresses decide.
const FIRST_YIELDS_AFTER: Duration = Duration::from_secs(3);
/// After how long without a response the other node no longer has the address.
const CONFLICT_TIMEOUT: Duration = Duration::from_millis(700);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Ask who has the address: only this interface, or everybody.
    Probe(Option<MacAddress>),
    /// Answer for the address from now on.
    Take,
    /// Tell everybody that this node has the address.
    Announce,
    /// No longer answer for the address.
    GiveUp,
}

/// This node's claim to one address.
#[derive(Debug)]
pub struct Claim {
    own: MacAddress,
    candidacy: Candidacy,
    state: ClaimRole,
}

#[derive(Debug)]
enum ClaimRole {
    Watching(Watch),
    Holding(Hold),
}

/// Another node should have the address.
#[derive(Debug, Default)]
struct Watch {
    holder: Option<MacAddress>,
    /// A probe that nobody has answered yet.
    is_pending: bool,
    unanswered: u32,
    /// Since when a node answers that is not known to be as suitable as this one.
    answered_since: Option<Duration>,
    /// Another node that believes to be the first in line has won.
    has_lost: bool,
}

/// This node has the address.
#[derive(Debug)]
struct Hold {
    since: Duration,
    announcements: usize,
    /// While there are any, the clients are probably with any other node that has the address.
    probes_left: u32,
    ticks_since_return: u32,
    /// It took the address after its return, because nobody answered. So no other node has the clients, and the line decides a
    /// conflict. Otherwise two returning nodes could take the address and give it up to each other, again and again.
    was_vacant: bool,
    next_check: Duration,
    conflict: Option<Conflict>,
}

/// Another node has the address too.
#[derive(Debug)]
struct Conflict {
    with: MacAddress,
    since: Duration,
    last_heard: Duration,
    last_announced: Duration,
}

impl Conflict {
    /// Whether it is still open who keeps the address.
    fn is_open(&self, now: Duration) -> bool {
        now.saturating_sub(self.since) <= FIRST_YIELDS_AFTER
    }
}

impl Claim {
    /// `own` is the hardware address of this node's interface.
    pub fn new(own: MacAddress, candidacy: Candidacy) -> Self {
        Self { own, candidacy, state: ClaimRole::Watching(Watch::default()) }
    }

    /// The claim to an address that this node has already, from before a restart.
    pub fn resumed(own: MacAddress, candidacy: Candidacy, now: Duration) -> Self {
        Self { own, candidacy, state: ClaimRole::Holding(Hold { probes_left: PROBES_AFTER_RESTART, ..Hold::new(now) }) }
    }

    /// Whether this node answers for the address.
    pub fn is_holding(&self) -> bool {
        matches!(self.state, ClaimRole::Holding(_))
    }

    pub fn set_candidacy(&mut self, candidacy: Candidacy) {
        if self.candidacy.rank != candidacy.rank
            && let ClaimRole::Watching(watch) = &mut self.state
        {
            (watch.has_lost, watch.answered_since) = (false, None);
        }
        self.candidacy = candidacy;
    }

    /// To be called every [`TICK`], after all packets that have arrived.
    ///
    /// A watching node probes the holder. It takes the address when as many probes go unanswered as its rank allows, or when it
    /// is ranked first and may preempt the holder. A holding node repeats its announcements, and probes for other holders.
    pub fn tick(&mut self, now: Duration) -> Vec<Action> {
        match &mut self.state {
            ClaimRole::Watching(watch) => {
                // One lost packet must not move the address, so the first candidate waits for an equal holder as long as the
                // second does.
                let watches_equal = watch.holder.is_some_and(|holder| self.candidacy.equals.contains(&holder));
                let rank = if watches_equal { 1 } else { self.candidacy.rank };
                let Some(limit) = UNANSWERED_PROBES.get(rank) else { return Vec::new() };
                let watches_evacuated = watch.holder.is_some_and(|holder| self.candidacy.evacuated.contains(&holder));
                let preempts = rank == 0 && !watch.has_lost && (watches_evacuated || watch.has_waited_to_preempt(now));
                if watch.next_probe_is_due(*limit) && !preempts {
                    return watch.probes();
                }
                self.state =
                    ClaimRole::Holding(Hold { announcements: 1, was_vacant: self.candidacy.is_returning, ..Hold::new(now) });
                vec![Action::Take, Action::Announce]
            }
            ClaimRole::Holding(hold) => {
                hold.was_vacant &= self.candidacy.is_returning;
                if self.candidacy.is_away && !hold.was_vacant {
                    // Probe for the node that the clients use, and stop announcing, which would draw them away from it.
                    hold.next_check = now;
                    hold.announcements = ANNOUNCE_AFTER.len();
                }
                let mut actions = hold.tick(now);
                hold.ticks_since_return = if self.candidacy.is_returning { hold.ticks_since_return + 1 } else { 0 };
                if ANNOUNCE_AFTER_RETURN_TICKS.contains(&hold.ticks_since_return) {
                    actions.push(Action::Announce);
                }
                actions
            }
        }
    }

    /// Another interface says that it has the address.
    pub fn hear(&mut self, from: MacAddress, now: Duration) -> Vec<Action> {
        match &mut self.state {
            ClaimRole::Watching(watch) => {
                let is_equal = self.candidacy.equals.contains(&from);
                watch.answered_since = if is_equal { None } else { watch.answered_since.or(Some(now)) };
                (watch.holder, watch.is_pending, watch.unanswered) = (Some(from), false, 0);
                Vec::new()
            }
            ClaimRole::Holding(hold) => {
                let contested = hold.contest(from, now);
                let is_outranked = match self.candidacy.rank {
                    0 => contested >= FIRST_YIELDS_AFTER && from < self.own,
                    1 => contested >= SECOND_YIELDS_AFTER,
                    _ => contested >= LATER_YIELD_AFTER,
                };
                if is_outranked || (self.candidacy.is_away && !hold.was_vacant) || hold.probes_left > 0 {
                    let watch =
                        Watch { holder: Some(from), has_lost: is_outranked && self.candidacy.rank == 0, ..Watch::default() };
                    self.state = ClaimRole::Watching(watch);
                    return vec![Action::GiveUp];
                }
                hold.defend(now)
            }
        }
    }
}

impl Watch {
    /// Counts the last probe if nobody has answered it. Returns false when there were too many of those.
    fn next_probe_is_due(&mut self, limit: u32) -> bool {
        if self.is_pending {
            self.unanswered += 1;
            self.answered_since = None;
        }
        self.is_pending = true;
        self.unanswered < limit
    }

    /// The probes to send next. After an unanswered probe, one is broadcast as well, because the address may have moved.
    fn probes(&self) -> Vec<Action> {
        if self.unanswered == 0 {
            return vec![Action::Probe(self.holder)];
        }
        let mut probes = vec![Action::Probe(None)];
        if self.holder.is_some() {
            probes.extend([Action::Probe(self.holder); REPEATED_PROBES]);
        }
        probes
    }

    fn has_waited_to_preempt(&self, now: Duration) -> bool {
        self.answered_since.is_some_and(|since| now.saturating_sub(since) >= PREEMPT_DELAY)
    }
}

impl Hold {
    fn new(now: Duration) -> Self {
        Self {
            since: now,
            announcements: 0,
            probes_left: 0,
            ticks_since_return: 0,
            was_vacant: false,
            next_check: now + CHECK_INTERVAL,
            conflict: None,
        }
    }

    fn tick(&mut self, now: Duration) -> Vec<Action> {
        if self.probes_left > 0 {
            self.probes_left -= 1;
            self.since = now;
            return vec![Action::Probe(None)];
        }
        let mut actions = Vec::new();
        if ANNOUNCE_AFTER.get(self.announcements).is_some_and(|after| now.saturating_sub(self.since) >= *after) {
            self.announcements += 1;
            actions.push(Action::Announce);
        }
        match &self.conflict {
            Some(conflict) if conflict.is_open(now) && now.saturating_sub(conflict.last_heard) > CONFLICT_TIMEOUT => {
                // Some neighbours may still have the other node's hardware address.
                self.conflict = None;
                actions.push(Action::Announce);
            }
            Some(conflict) if conflict.is_open(now) => {
                // The other node may give the address up at any moment, right after an announcement that has drawn the clients to
                // it.
                actions.extend([Action::Probe(Some(conflict.with)), Action::Announce]);
            }
            _ if now >= self.next_check => {
                self.next_check = now + CHECK_INTERVAL;
                self.conflict.take_if(|conflict| now.saturating_sub(conflict.last_heard) > 2 * CHECK_INTERVAL);
                actions.push(Action::Probe(None));
            }
            _ => {}
        }
        actions
    }

    /// Records that another node has the address too. Returns for how long this has been so.
    fn contest(&mut self, with: MacAddress, now: Duration) -> Duration {
        let new = Conflict { with, since: now, last_heard: now, last_announced: Duration::ZERO };
        let conflict = self.conflict.get_or_insert(new);
        (conflict.with, conflict.last_heard) = (with, now);
        now.saturating_sub(conflict.since)
    }

    /// Announces the address again, but seldom: a node whose agent has stopped cannot give it up.
    fn defend(&mut self, now: Duration) -> Vec<Action> {
        let Some(conflict) = &mut self.conflict else { return Vec::new() };
        let pause = if conflict.is_open(now) { TICK / 2 } else { 2 * CHECK_INTERVAL };
        if now.saturating_sub(conflict.last_announced) < pause && conflict.last_announced > Duration::ZERO {
            return Vec::new();
        }
        conflict.last_announced = now;
        vec![Action::Announce]
    }
}

#[cfg(test)]
#[path = "claim_tests.rs"]
mod tests;
