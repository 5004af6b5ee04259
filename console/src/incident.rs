//! Finds the fail-overs and outages in what a master sees each second. No I/O and no clock.

use std::collections::VecDeque;

use jiff::{SignedDuration, Timestamp};
use serde::{Deserialize, Serialize};
use trireme_placement::zones::ZoneState;

/// How many seconds before an incident belong to it.
const SECONDS_BEFORE: usize = 10;
/// An incident is over after this many seconds in which nothing happens.
const CALM_SECONDS: usize = 10;
/// A longer incident keeps its first seconds and its latest ones, half of this each.
const SECONDS_LIMIT: usize = 900;
/// Masters notice the same incident within this time.
const NOTICE_SPREAD: SignedDuration = SignedDuration::from_secs(2);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Second {
    pub time: Timestamp,
    pub leader: Option<String>,
    pub term: u64,
    /// How many entries of the log were applied.
    pub entries: u64,
    pub zones: Vec<ZoneSecond>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ZoneSecond {
    pub name: String,
    pub state: ZoneState,
    pub nodes: u32,
    pub ready_nodes: u32,
    pub pods: u32,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Incident {
    /// The master that saw it.
    pub observer: String,
    pub began: Timestamp,
    pub is_over: bool,
    pub seconds: VecDeque<Second>,
}

impl Incident {
    /// Whether this is a later incident than the other, or a fuller record of the same one.
    pub fn replaces(&self, other: &Self) -> bool {
        let end = |incident: &Self| incident.seconds.back().map_or(incident.began, |second| second.time);
        let is_same = self.began <= end(other) && other.began <= end(self);
        if is_same { other.began.duration_since(self.began) > NOTICE_SPREAD } else { self.began > other.began }
    }
}

pub struct Timeline {
    observer: String,
    /// The latest seconds. Empty until there has been a leader.
    recent: VecDeque<Second>,
    calm_seconds: usize,
    last: Option<Incident>,
}

impl Timeline {
    pub fn new(observer: String) -> Self {
        Self { observer, recent: VecDeque::new(), calm_seconds: 0, last: None }
    }

    pub fn last(&self) -> Option<&Incident> {
        self.last.as_ref()
    }

    /// Returns the incident that has ended with this second.
    pub fn add(&mut self, second: Second) -> Option<Incident> {
        let is_troubled = match self.recent.back() {
            Some(before) => is_troubled(before, &second),
            None if second.leader.is_none() => return None,
            None => false,
        };
        self.calm_seconds = if is_troubled { 0 } else { self.calm_seconds + 1 };
        if is_troubled && self.last.as_ref().is_none_or(|last| last.is_over) {
            self.last = Some(Incident {
                observer: self.observer.clone(),
                began: second.time,
                is_over: false,
                seconds: self.recent.clone(),
            });
        }
        if self.recent.len() == SECONDS_BEFORE {
            self.recent.pop_front();
        }
        self.recent.push_back(second.clone());

        let current = self.last.as_mut().filter(|last| !last.is_over)?;
        if current.seconds.len() == SECONDS_LIMIT {
            current.seconds.remove(SECONDS_LIMIT / 2);
        }
        current.seconds.push_back(second);
        current.is_over = self.calm_seconds == CALM_SECONDS;
        current.is_over.then(|| current.clone())
    }
}

/// A node that stays away, or one that joins, is no outage. One that stops being ready is.
fn is_troubled(before: &Second, now: &Second) -> bool {
    let has_lost_node = |zone: &ZoneSecond| {
        before.zones.iter().any(|was| was.name == zone.name && zone.ready_nodes < was.ready_nodes && zone.nodes >= was.nodes)
    };
    let is_zone_troubled = |zone: &ZoneSecond| zone.state.is_down() || zone.state == ZoneState::Recovering || has_lost_node(zone);
    now.leader.is_none() || now.leader != before.leader || now.zones.iter().any(is_zone_troubled)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A letter for each second: `1` and `2` are leaders, `-` is none. With `L` the zone is lost, with `d` one of its nodes is not
    /// ready, and with `j` one more is joining.
    fn record(story: &str) -> (Timeline, Vec<Incident>) {
        let mut timeline = Timeline::new("m".to_owned());
        let mut ended = Vec::new();
        for (second, letter) in (0..).zip(story.chars()) {
            let (state, nodes, ready_nodes) = match letter {
                'L' => (ZoneState::Lost, 2, 0),
                'd' => (ZoneState::Degraded, 2, 1),
                'j' => (ZoneState::Degraded, 3, 2),
                _ => (ZoneState::Healthy, 2, 2),
            };
            let leader = (letter != '-').then(|| if letter == '2' { "2" } else { "1" }.to_owned());
            let zones = vec![ZoneSecond { name: "a".to_owned(), state, nodes, ready_nodes, pods: 0 }];
            ended.extend(timeline.add(Second {
                time: Timestamp::from_second(second).unwrap(),
                leader,
                term: 1,
                entries: 0,
                zones,
            }));
        }
        (timeline, ended)
    }

    #[test]
    fn an_incident_lasts_from_ten_seconds_before_its_trouble_to_ten_after() {
        let calm = "1".repeat(20);
        // The story, and of its last incident the second of the trouble, the first one, the last one, and whether it is over.
        let cases = [
            (format!("---{calm}jjj{calm}"), None),
            (format!("{calm}--22"), Some((20, 10, 23, false))),
            (format!("11-{calm}"), Some((2, 0, 13, true))),
            (format!("{calm}LLL111L{calm}"), Some((20, 10, 36, true))),
            (format!("{calm}{}", "d".repeat(50)), Some((20, 10, 30, true))),
            (format!("1L{calm}L"), Some((22, 12, 22, false))),
        ];
        for (story, expected) in cases {
            let (timeline, ended) = record(&story);
            let second = |second: Option<&Second>| second.unwrap().time.as_second();
            let last = timeline
                .last()
                .map(|it| (it.began.as_second(), second(it.seconds.front()), second(it.seconds.back()), it.is_over));
            assert_eq!(last, expected, "{story}");
            assert!(ended.len() <= 1 && ended.iter().all(|incident| incident.is_over), "{story}");
        }
    }

    #[test]
    fn a_long_incident_keeps_its_start_and_its_end() {
        let (timeline, _) = record(&format!("1{}", "L".repeat(2000)));
        let seconds: Vec<i64> = timeline.last().unwrap().seconds.iter().map(|second| second.time.as_second()).collect();
        assert_eq!(seconds, (0..450).chain(1551..=2000).collect::<Vec<_>>());
    }

    #[test]
    fn the_record_of_a_master_that_came_late_replaces_no_fuller_one() {
        let calm = "1".repeat(20);
        let stories = ["1LLLLLL", "11LLLLL", "111111L", &format!("1111111{calm}L")];
        let [early, close, late, next] = stories.map(|story| record(&format!("{story}{calm}")).1.remove(0));
        assert!(early.replaces(&late) && !late.replaces(&early));
        assert!(!early.replaces(&close) && !close.replaces(&early));
        assert!(next.replaces(&early) && !early.replaces(&next));
    }
}
