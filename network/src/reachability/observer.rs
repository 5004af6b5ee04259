//! Decides which probes to send, and what their responses say about machines and zones. No I/O and no clock.

use std::{
    collections::{BTreeSet, HashMap},
    net::{IpAddr, SocketAddr},
};

use trireme_placement::zones::Link;

use super::{
    echo::{Echo, EchoReply},
    links::Window,
    machines::{Machine, Machines},
};

/// A machine is silent after this many rounds without a response.
const SILENT_AFTER_ROUNDS: u32 = 5;
/// How many echo requests a machine gets in each round after it has missed one. With a tenth of all answers lost, a living
/// machine then seems silent once in 10^13 rounds.
const ECHOES_IN_DOUBT: usize = 3;
/// After this many rounds, a TCP handshake tells a firewall that drops echoes from a machine that is gone.
const HANDSHAKE_AFTER_ROUNDS: u32 = 2;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Health {
    /// It answers, or it is too early to tell.
    Alive,
    /// It has answered, and no longer does.
    Silent,
    /// It has never answered. It may be behind a firewall.
    Unanswered,
    /// It is there, but does not answer echo requests.
    Blocked,
}

#[derive(Debug, Default)]
struct Probed {
    /// The rounds that have begun since its last response.
    open_rounds: u32,
    has_answered: bool,
    has_shaken_hands: bool,
    /// Only while it answers: a machine that is gone says nothing about the links to its zone.
    window: Window,
}

impl Probed {
    /// The newest round is still open.
    fn missed_rounds(&self) -> u32 {
        self.open_rounds.saturating_sub(1)
    }

    fn health(&self) -> Health {
        if self.missed_rounds() < SILENT_AFTER_ROUNDS {
            Health::Alive
        } else if self.has_shaken_hands {
            Health::Blocked
        } else if self.has_answered {
            Health::Silent
        } else {
            Health::Unanswered
        }
    }
}

/// The probes to send.
#[derive(Debug, Default)]
pub struct Round {
    pub echoes: Vec<(IpAddr, Echo)>,
    pub handshakes: Vec<SocketAddr>,
}

/// What this node sees.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct View {
    pub silent: BTreeSet<String>,
    /// Never this node's own zone.
    pub silent_zones: BTreeSet<String>,
    /// The machines about which probes tell nothing, outside of the silent zones.
    pub blocked: BTreeSet<String>,
    /// The machines that have never answered in any way, if a machine in another zone answers.
    pub unanswered: BTreeSet<String>,
    /// Machines have become silent, and none is left that answers.
    pub is_isolated: bool,
}

#[derive(Debug, Default)]
pub struct Observer {
    probed: HashMap<IpAddr, Probed>,
}

impl Observer {
    pub fn hear_echo(&mut self, response: EchoReply) {
        let Some(probed) = self.probed.get_mut(&response.from) else { return };
        probed.open_rounds = 0;
        probed.has_answered = true;
        probed.has_shaken_hands = false;
        if let Some(round_trip) = response.round_trip {
            probed.window.add(round_trip);
        }
    }

    pub fn hear_handshake(&mut self, from: IpAddr) {
        // After an echo, the handshake says nothing about a firewall.
        if let Some(probed) = self.probed.get_mut(&from).filter(|probed| probed.missed_rounds() >= HANDSHAKE_AFTER_ROUNDS) {
            probed.has_shaken_hands = true;
        }
    }

    /// Ends a round, after all its responses were heard, and begins the next one.
    pub fn next_round(&mut self, machines: &Machines) -> Round {
        let mut targets: Vec<&Machine> = Vec::new();
        for zone in machines.by_zone.keys() {
            targets.extend(machines.usual_targets(zone));
            let has_missed =
                |machine: &Machine| self.probed.get(&machine.agent.ip()).is_some_and(|probed| probed.open_rounds > 0);
            if *zone != machines.own_zone && machines.usual_targets(zone).any(has_missed) {
                targets.extend(machines.further_targets(zone));
            }
        }
        let mut former = std::mem::take(&mut self.probed);
        let mut round = Round::default();
        for target in targets {
            let address = target.agent.ip();
            // Several agents may share a machine.
            if self.probed.contains_key(&address) {
                continue;
            }
            let mut probed = former.remove(&address).unwrap_or_default();
            probed.open_rounds = probed.open_rounds.saturating_add(1);
            if probed.has_answered && probed.health() == Health::Alive {
                probed.window.end_round();
            } else {
                probed.window = Window::default();
            }
            round.echoes.push((address, Echo::Regular));
            if (1..SILENT_AFTER_ROUNDS).contains(&probed.missed_rounds()) {
                round.echoes.extend([(address, Echo::Repeated); ECHOES_IN_DOUBT - 1]);
            }
            if probed.missed_rounds() == HANDSHAKE_AFTER_ROUNDS {
                round.handshakes.push(target.agent);
            }
            self.probed.insert(address, probed);
        }
        round
    }

    /// Summarizes the health of the probed machines. Another zone counts as silent if at least one of its probed machines is
    /// silent and none is known to be alive. Unanswered echoes are reported only if some machine in another zone responds to
    /// echoes, because a firewall between the zones may drop them all.
    pub fn view(&self, machines: &Machines) -> View {
        let mut view = View::default();
        if self.probed.values().all(|probed| probed.health() == Health::Alive) {
            return view;
        }
        let mut is_anyone_there = false;
        let mut do_echoes_cross_zones = false;
        for zone in machines.by_zone.keys() {
            let is_other_zone = *zone != machines.own_zone;
            let further_targets = if is_other_zone { Some(machines.further_targets(zone)) } else { None };
            let targets = machines.usual_targets(zone).chain(further_targets.into_iter().flatten());
            let seen: Vec<(&Machine, Health)> =
                targets.filter_map(|machine| Some((machine, self.probed.get(&machine.agent.ip())?.health()))).collect();
            let names = |wanted: &'static [Health]| {
                seen.iter().filter(move |(_, health)| wanted.contains(health)).map(|(machine, _)| machine.name.clone())
            };
            let has_silent = names(&[Health::Silent]).next().is_some();
            let has_living = names(&[Health::Alive, Health::Blocked]).next().is_some();
            is_anyone_there |= has_living;
            do_echoes_cross_zones |= is_other_zone && names(&[Health::Alive]).next().is_some();
            view.unanswered.extend(names(&[Health::Unanswered]));
            view.silent.extend(names(&[Health::Silent]));
            if is_other_zone && has_silent && !has_living {
                view.silent_zones.insert(zone.clone());
            } else {
                view.blocked.extend(names(&[Health::Unanswered, Health::Blocked]));
            }
        }
        view.is_isolated = !view.silent.is_empty() && !is_anyone_there;
        if !do_echoes_cross_zones {
            view.unanswered.clear();
        }
        view
    }

    /// The links to the other zones. Of a zone's machines, the median counts, so that one machine's fault does not.
    pub fn links(&self, machines: &Machines) -> Vec<Link> {
        let of_zone = |zone: &String| {
            let probed = machines.usual_targets(zone).filter_map(|machine| self.probed.get(&machine.agent.ip()));
            let links: Vec<Link> = probed.filter_map(|probed| probed.window.link(zone)).collect();
            Link::median(&links.iter().collect::<Vec<_>>())
        };
        machines.by_zone.keys().filter(|zone| **zone != machines.own_zone).filter_map(of_zone).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rand::{RngExt, SeedableRng, rngs::SmallRng};

    use super::{super::machines::tests::cluster, *};

    /// The view of `a0` after rounds in which the machines answer as the functions say.
    fn run(
        observer: &mut Observer,
        machines: &Machines,
        rounds: u32,
        mut echoes: impl FnMut(&str) -> bool,
        shakes_hands: impl Fn(&str) -> bool,
    ) -> View {
        let name = |address: IpAddr| &machines.by_zone.values().flatten().find(|it| it.agent.ip() == address).unwrap().name;
        let mut view = View::default();
        for _ in 0..rounds {
            let round = observer.next_round(machines);
            view = observer.view(machines);
            for (from, echo) in round.echoes.into_iter().filter(|(address, _)| echoes(name(*address))) {
                observer.hear_echo(EchoReply { from, round_trip: (echo == Echo::Regular).then_some(Duration::from_millis(1)) });
            }
            for address in round.handshakes.into_iter().filter(|address| shakes_hands(name(address.ip()))) {
                observer.hear_handshake(address.ip());
            }
        }
        view
    }

    fn describe(view: &View) -> String {
        let list = |names: &BTreeSet<String>| names.iter().cloned().collect::<Vec<_>>().join(" ");
        let isolated = if view.is_isolated { "; isolated" } else { "" };
        format!("silent {}; zones {}; blocked {}{isolated}", list(&view.silent), list(&view.silent_zones), list(&view.blocked))
    }

    #[test]
    fn faults_are_seen_within_seven_rounds_and_end_with_the_first_response() {
        type Case = (&'static [u8], fn(&str) -> bool, bool, &'static str);
        let cases: [Case; 7] = [
            (&[3, 3, 3], |name| name == "b1", false, "silent b1; zones ; blocked "),
            (&[3, 3, 3], |name| name.starts_with('b'), false, "silent b0 b1 b2; zones b; blocked "),
            (&[3, 10, 3], |name| name.starts_with('b'), false, "silent b0 b1 b2; zones b; blocked "),
            // One rack of a large zone.
            (&[3, 10, 3], |name| ["b0", "b1", "b2"].contains(&name), false, "silent b0 b1 b2; zones ; blocked "),
            (&[3, 1, 1], |name| name.starts_with('a'), false, "silent a1 a2; zones ; blocked "),
            (&[1, 1, 1], |_| true, false, "silent b0 c0; zones b c; blocked ; isolated"),
            // A firewall begins to drop echoes.
            (&[1, 1, 1], |_| true, true, "silent ; zones ; blocked b0 c0"),
        ];
        for (sizes, is_mute, shakes_hands, expected) in cases {
            let machines = Machines::new(&cluster(sizes), "a0");
            let mut observer = Observer::default();
            assert_eq!(run(&mut observer, &machines, 3, |_| true, |_| true), View::default());
            assert_eq!(run(&mut observer, &machines, 5, |name| !is_mute(name), |_| shakes_hands), View::default(), "{expected}");
            assert_eq!(describe(&run(&mut observer, &machines, 2, |name| !is_mute(name), |_| shakes_hands)), expected);
            assert_eq!(run(&mut observer, &machines, 2, |_| true, |_| true), View::default(), "{expected}");
        }
    }

    #[test]
    fn a_machine_that_never_answered_is_not_silent() {
        let machines = Machines::new(&cluster(&[1, 1, 1]), "a0");
        let view = run(&mut Observer::default(), &machines, 50, |_| false, |_| false);
        assert_eq!((describe(&view).as_str(), view.unanswered.len()), ("silent ; zones ; blocked b0 c0", 0));
        let view = run(&mut Observer::default(), &machines, 50, |name| name == "c0", |_| false);
        assert_eq!(view.unanswered, ["b0".to_owned()].into());
    }

    #[test]
    fn a_lossy_zone_has_a_bad_link_but_a_dead_machine_or_a_short_gap_does_not_make_one() {
        let machines = Machines::new(&cluster(&[1, 3, 1]), "a0");
        let mut observer = Observer::default();
        let loss = |observer: &Observer| observer.links(&machines).iter().map(|link| link.loss_percent).collect::<Vec<_>>();
        run(&mut observer, &machines, 30, |_| true, |_| true);
        run(&mut observer, &machines, 30, |name| !["b0", "b1"].contains(&name), |_| false);
        assert_eq!(loss(&observer), [0, 0]);
        run(&mut observer, &machines, 30, |_| true, |_| true);
        run(&mut observer, &machines, 4, |name| name != "c0", |_| false);
        run(&mut observer, &machines, 2, |_| true, |_| true);
        assert_eq!(loss(&observer), [0, 16]);
        let mut random = SmallRng::seed_from_u64(1);
        run(&mut observer, &machines, 30, |name| name == "c0" || random.random_bool(0.5), |_| false);
        assert!(matches!(loss(&observer)[..], [30..=70, 0]), "{:?}", loss(&observer));
    }

    #[test]
    fn an_hour_in_which_a_tenth_of_the_responses_is_lost_has_no_alarm() {
        let machines = Machines::new(&cluster(&[3, 3, 3]), "a0");
        let mut observer = Observer::default();
        let mut random = SmallRng::seed_from_u64(1);
        for _ in 0..18_000 {
            assert_eq!(run(&mut observer, &machines, 1, |_| random.random_bool(0.9), |_| false), View::default());
        }
    }
}
