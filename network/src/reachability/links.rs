//! Turns the responses to probes into the loss and the delay on the way to each other zone. No I/O and no clock.

use std::{
    collections::{HashMap, VecDeque},
    time::Duration,
};

use trireme_placement::zones::Link;

/// Five seconds. A gap that is too short to make a machine silent is then less than a fifth of the rounds.
const WINDOW_ROUNDS: usize = 25;
const MIN_ROUNDS: usize = 10;
/// Each report is a write to the store, so small and frequent changes are not reported.
const MIN_ROUNDS_BETWEEN_REPORTS: u32 = 5;
const MIN_LOSS_CHANGE_PERCENT: u32 = 5;
const MIN_ROUND_TRIP_CHANGE_MILLIS: u32 = 5;
/// How long this node's links count as bad after they last were: half a minute.
const HOLD_ROUNDS: u32 = 150;
/// Links that lose few packets can lose less than this in one window by chance. Such a loss counts only if it outlasts the
/// window.
const CLEAR_LOSS_PERCENT: u32 = 30;

/// What has come back from one machine in the last rounds. A response counts for the round in which it arrives, so a steady delay
/// is no loss.
#[derive(Debug, Default)]
pub struct Window {
    /// The round-trip times of each round, oldest first.
    ended: VecDeque<Vec<Duration>>,
    open: Vec<Duration>,
}

impl Window {
    pub fn add(&mut self, round_trip: Duration) {
        if self.open.len() < WINDOW_ROUNDS {
            self.open.push(round_trip);
        }
    }

    pub fn end_round(&mut self) {
        if self.ended.len() == WINDOW_ROUNDS {
            self.ended.pop_front();
        }
        self.ended.push_back(std::mem::take(&mut self.open));
    }

    /// `None` until enough rounds have ended.
    pub fn link(&self, zone: &str) -> Option<Link> {
        let rounds = self.ended.len();
        if rounds < MIN_ROUNDS {
            return None;
        }
        let mut times: Vec<Duration> = self.ended.iter().flatten().copied().collect();
        times.sort_unstable();
        let median = times.get(times.len() / 2)?;
        Some(Link {
            zone: zone.to_owned(),
            loss_percent: (rounds.saturating_sub(times.len()) * 100 / rounds) as u32,
            round_trip_millis: median.as_micros().div_ceil(1000).try_into().unwrap_or(u32::MAX),
        })
    }
}

/// Notices when the links to all other zones have become bad. Such a node may not reach any master that could tell it so.
#[derive(Debug, Default)]
pub struct OwnLinks {
    /// The shortest round trip to each zone so far. Zones that have always been far apart have no bad links.
    best_millis: HashMap<String, u32>,
    /// For how many rounds in a row all links have looked bad.
    bad_rounds: usize,
    remaining_rounds: u32,
}

impl OwnLinks {
    /// To be called in each round. With two zones, neither can tell whose links are bad.
    pub fn are_bad(&mut self, measured: &[Link]) -> bool {
        let mut look_bad = measured.len() >= 2;
        let mut is_clear = true;
        for link in measured {
            let best = self.best_millis.entry(link.zone.clone()).or_insert(u32::MAX);
            *best = link.round_trip_millis.min(*best);
            let best = Link { round_trip_millis: *best, ..Link::default() };
            look_bad &= link.is_much_worse_than(&best);
            is_clear &= link.loss_percent >= CLEAR_LOSS_PERCENT || link.is_much_slower_than(&best);
        }
        self.bad_rounds = if look_bad { self.bad_rounds.saturating_add(1) } else { 0 };
        let are_bad = look_bad && (is_clear || self.bad_rounds > WINDOW_ROUNDS);
        self.remaining_rounds = if are_bad { HOLD_ROUNDS } else { self.remaining_rounds.saturating_sub(1) };
        self.remaining_rounds > 0
    }
}

/// The links as this node has last reported them.
#[derive(Debug, Default)]
pub struct ReportedLinks {
    links: Vec<Link>,
    age_rounds: u32,
}

impl ReportedLinks {
    /// To be called in each round.
    pub fn update(&mut self, measured: Vec<Link>) -> &[Link] {
        self.age_rounds = self.age_rounds.saturating_add(1);
        let is_same = measured.len() == self.links.len() && measured.iter().zip(&self.links).all(|(new, old)| is_close(new, old));
        if !is_same && self.age_rounds >= MIN_ROUNDS_BETWEEN_REPORTS {
            *self = Self { links: measured, age_rounds: 0 };
        }
        &self.links
    }
}

fn is_close(new: &Link, old: &Link) -> bool {
    let has_recovered = new.loss_percent == 0 && old.loss_percent > 0;
    new.zone == old.zone
        && !has_recovered
        && new.loss_percent.abs_diff(old.loss_percent) < MIN_LOSS_CHANGE_PERCENT
        && new.round_trip_millis.abs_diff(old.round_trip_millis) < MIN_ROUND_TRIP_CHANGE_MILLIS.max(old.round_trip_millis / 4)
}

#[cfg(test)]
mod tests {
    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::*;

    /// Whether a node with one machine to probe in each of two zones finds its links bad. The loss begins after a clean window.
    fn raises_alarm(seed: u64, loss_each_way: f64, rounds: usize) -> bool {
        let mut random = SmallRng::seed_from_u64(seed);
        let mut windows = [("b", Window::default()), ("c", Window::default())];
        let mut own = OwnLinks::default();
        (0..WINDOW_ROUNDS + rounds).any(|round| {
            for (_, window) in &mut windows {
                if round < WINDOW_ROUNDS || random.random_bool((1.0 - loss_each_way).powi(2)) {
                    window.add(Duration::from_millis(1));
                }
                window.end_round();
            }
            own.are_bad(&windows.iter().filter_map(|(zone, window)| window.link(zone)).collect::<Vec<_>>())
        })
    }

    #[test]
    fn a_small_loss_raises_no_alarm_by_chance_and_a_large_one_is_noticed_within_ten_seconds() {
        let alarms = |loss, seconds: usize| (0..200).filter(|seed| raises_alarm(*seed, loss, seconds * 5)).count();
        assert_eq!([alarms(0.05, 15), alarms(0.3, 10), alarms(0.15, 120)], [0, 200, 200]);
    }

    #[test]
    fn the_last_five_seconds_count() {
        let mut window = Window::default();
        let mut run = |rounds: usize, every: usize, millis: u64| {
            for round in 0..rounds {
                if round % every == 0 {
                    window.add(Duration::from_millis(millis));
                }
                window.end_round();
            }
            window.link("b").map(|link| (link.loss_percent, link.round_trip_millis))
        };
        assert_eq!(
            [run(9, 1, 2), run(1, 1, 2), run(25, 5, 2), run(25, 1, 900)],
            [None, Some((0, 2)), Some((80, 2)), Some((0, 900))]
        );
    }

    #[test]
    fn own_links_are_bad_if_all_are_much_worse_than_they_were() {
        let mut own = OwnLinks::default();
        let mut run = |rounds: u32, millis: [u32; 2]| {
            let link = |zone: &str, round_trip_millis| Link { zone: zone.to_owned(), loss_percent: 0, round_trip_millis };
            (0..rounds).map(|_| own.are_bad(&[link("b", millis[0]), link("c", millis[1])])).last()
        };
        let are_bad = [run(9, [250, 300]), run(9, [2000, 300]), run(1, [2000, 2000]), run(149, [250, 300]), run(1, [250, 300])];
        assert_eq!(are_bad, [false, false, true, true, false].map(Some));
    }

    #[test]
    fn only_a_clear_change_is_reported() {
        let mut reported = ReportedLinks::default();
        let mut run = |rounds: u32, loss_percent, round_trip_millis| {
            let measured = vec![Link { zone: "b".to_owned(), loss_percent, round_trip_millis }];
            (0..rounds).map(|_| reported.update(measured.clone()) == measured).last()
        };
        let is_reported = [run(5, 0, 1), run(50, 4, 5), run(1, 8, 1), run(4, 40, 1), run(1, 40, 1), run(5, 0, 1)];
        assert_eq!(is_reported, [true, false, true, false, true, true].map(Some));
    }
}
