//! Decides from the reports of nodes which machines and zones are gone. No I/O and no clock.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::Duration,
};

use tokio::time::Instant;
use trireme_placement::zones::{Link, MAX_PROBED_ZONES, ProbeReport, ZoneCondition};

use crate::context::Master;

/// One node can be stolen or wrong.
const MIN_WITNESSES: usize = 2;
/// How long an accused node has to show that it is alive. It notices a broken network when its witnesses do, and reports that.
const DEFENCE_TIME: Duration = Duration::from_secs(1);
/// A heartbeat that came at most this long before the accusation also counts. The witnesses have waited longer than this.
const EARLY_DEFENCE: Duration = Duration::from_millis(500);
/// How late the next heartbeat of a node that has defended itself may be.
const HEARTBEAT_MARGIN: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
pub struct NodeFacts<'a> {
    pub name: &'a str,
    /// Empty if it has none.
    pub zone: &'a str,
    pub is_ready: bool,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Verdict {
    pub suspects: BTreeSet<String>,
    /// The suspects that a broken link between two zones would not explain.
    pub lost_machines: BTreeSet<String>,
    /// All their machines are lost.
    pub lost_zones: BTreeSet<String>,
}

/// The nodes and zones against which there are enough witnesses.
#[derive(Default)]
struct Accused<'a> {
    nodes: Vec<&'a str>,
    /// The nodes whose witnesses are in two zones, or in the only other zone that has any.
    from_several_zones: BTreeSet<&'a str>,
    /// A zone needs the majority of the witnesses outside of it.
    zones: Vec<&'a str>,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    at: Instant,
    /// When the next heartbeat is due, counted from this one.
    interval: Duration,
}

#[derive(Debug, Default)]
pub struct Evidence {
    reports: HashMap<String, ProbeReport>,
    /// Only the heartbeats that arrived while this process watched.
    heard: HashMap<String, Heard>,
    nodes_accused_since: HashMap<String, Instant>,
    zones_accused_since: HashMap<String, Instant>,
    /// For each zone with masters, whether all of them are silent.
    zones_of_masters: BTreeMap<String, bool>,
    /// Whether a node that is the only possible witness has lost all others. The verdict then depends on the masters.
    has_isolated_witness: bool,
}

impl Evidence {
    /// Returns whether the report has changed.
    pub fn set_report(&mut self, node: &str, report: Option<ProbeReport>) -> bool {
        if self.reports.get(node) == report.as_ref() {
            return false;
        }
        match report {
            Some(report) => self.reports.insert(node.to_owned(), report),
            None => self.reports.remove(node),
        };
        true
    }

    pub fn report(&self, node: &str) -> Option<&ProbeReport> {
        self.reports.get(node)
    }

    pub fn hear(&mut self, node: &str, at: Instant, interval: Duration) {
        self.heard.insert(node.to_owned(), Heard { at, interval });
    }

    pub fn forget(&mut self, node: &str) {
        self.reports.remove(node);
        self.heard.remove(node);
    }

    pub fn set_masters(&mut self, masters: &[Master]) {
        self.zones_of_masters.clear();
        for master in masters {
            *self.zones_of_masters.entry(master.zone.clone()).or_insert(true) &= master.is_silent;
        }
    }

    /// Whether time alone can change the verdict.
    pub fn has_accusations(&self) -> bool {
        !self.nodes_accused_since.is_empty() || !self.zones_accused_since.is_empty() || self.has_isolated_witness
    }

    pub fn judge(&mut self, nodes: &[NodeFacts<'_>], now: Instant) -> Verdict {
        let zones = by_zone(nodes);
        let mut accused = self.accused(nodes, &zones);
        self.has_isolated_witness = false;
        for zone in zones.keys() {
            if self.only_witness(nodes, &zones, zone).is_some_and(|report| report.isolated) {
                self.has_isolated_witness = true;
                if self.zones_of_masters.get(*zone) == Some(&true) {
                    accused.zones.push(zone);
                }
            }
        }
        let since = |known: &HashMap<String, Instant>, accused: Vec<&str>| -> HashMap<String, Instant> {
            accused.into_iter().map(|name| (name.to_owned(), known.get(name).copied().unwrap_or(now))).collect()
        };
        self.nodes_accused_since = since(&self.nodes_accused_since, accused.nodes);
        self.zones_accused_since = since(&self.zones_accused_since, accused.zones);

        let mut verdict = Verdict::default();
        for (node, since) in &self.nodes_accused_since {
            if self.is_mute(node, *since, now) {
                verdict.suspects.insert(node.clone());
                if accused.from_several_zones.contains(node.as_str()) {
                    verdict.lost_machines.insert(node.clone());
                }
            }
        }
        for (zone, since) in &self.zones_accused_since {
            let members = &zones[zone.as_str()];
            if members.iter().all(|node| self.is_mute(node.name, *since, now)) {
                verdict.suspects.extend(members.iter().map(|node| node.name.to_owned()));
                verdict.lost_machines.extend(members.iter().map(|node| node.name.to_owned()));
            }
        }
        for (zone, members) in &zones {
            if members.iter().all(|node| verdict.lost_machines.contains(node.name)) {
                verdict.lost_zones.insert((*zone).to_owned());
            }
        }
        verdict
    }

    fn accused<'a>(&self, nodes: &[NodeFacts<'a>], zones: &NodesByZone<'a>) -> Accused<'a> {
        // A node that misses most zones is itself the one that is cut off.
        let is_credible = |report: &ProbeReport| !report.isolated && report.silent_zones.len() * 2 <= zones.len();
        let witnesses: Vec<_> = self.probing(nodes).filter(|(_, report)| is_credible(report)).collect();
        let not_ready: BTreeSet<&str> = nodes.iter().filter(|node| !node.is_ready).map(|node| node.name).collect();
        // For each accused node, the zone of each of its witnesses.
        let mut votes: HashMap<&str, Vec<&str>> = HashMap::new();
        for (witness, report) in &witnesses {
            // A firewall could explain why a machine has never responded, but not why its heartbeats have ended too.
            let unanswered = report.unanswered.difference(&report.silent).filter(|node| not_ready.contains(node.as_str()));
            for accused in report.silent.iter().chain(unanswered).filter(|accused| *accused != witness.name) {
                votes.entry(accused).or_default().push(witness.zone);
            }
        }
        let zones_with_witnesses: BTreeSet<&str> = witnesses.iter().map(|(witness, _)| witness.zone).collect();
        let mut accused = Accused::default();
        for node in zones.values().flatten() {
            let Some(votes) = votes.get(node.name).filter(|votes| votes.len() >= MIN_WITNESSES) else { continue };
            accused.nodes.push(node.name);
            let other_zones = zones_with_witnesses.len() - usize::from(zones_with_witnesses.contains(node.zone));
            if other_zones < 2 || votes.iter().any(|zone| *zone != votes[0]) {
                accused.from_several_zones.insert(node.name);
            }
        }
        for &zone in zones.keys() {
            let outside = witnesses.iter().filter(|(witness, _)| witness.zone != zone);
            let votes = outside.clone().filter(|(_, report)| report.silent_zones.contains(zone)).count();
            if votes >= MIN_WITNESSES && votes * 2 > outside.count() {
                accused.zones.push(zone);
            }
        }
        accused
    }

    /// The report of the only node that probes `zone`, in a cluster with nodes in two zones. If the zone is lost, that node
    /// reaches no machine, and reports itself as isolated. The leader, which has a quorum without the zone's masters, is then the
    /// second witness.
    fn only_witness<'b>(&'b self, nodes: &'b [NodeFacts<'_>], zones: &NodesByZone<'_>, zone: &str) -> Option<&'b ProbeReport> {
        if zones.len() != 2 || !self.zones_of_masters.contains_key(zone) {
            return None;
        }
        let mut outside = self.probing(nodes).filter(|(node, _)| node.zone != zone);
        match (outside.next(), outside.next()) {
            (Some((_, report)), None) => Some(report),
            _ => None,
        }
    }

    /// The ready nodes that probe, with their reports.
    fn probing<'a, 'b>(&'b self, nodes: &'b [NodeFacts<'a>]) -> impl Iterator<Item = (NodeFacts<'a>, &'b ProbeReport)> {
        let ready = nodes.iter().filter(|node| node.is_ready && !node.zone.is_empty());
        ready.filter_map(|node| Some((*node, self.reports.get(node.name)?)))
    }

    /// Whether the node has failed to defend itself.
    fn is_mute(&self, node: &str, accused_since: Instant, now: Instant) -> bool {
        if now < accused_since + DEFENCE_TIME {
            return false;
        }
        let Some(heard) = self.heard.get(node) else { return true };
        heard.at + EARLY_DEFENCE < accused_since || now.saturating_duration_since(heard.at) > heard.interval + HEARTBEAT_MARGIN
    }

    /// For each zone, its links to the other zones. Of its nodes' figures, the median counts, so that one node's fault does not.
    pub fn links(&self, nodes: &[NodeFacts<'_>]) -> BTreeMap<String, Vec<Link>> {
        let zones = by_zone(nodes);
        if zones.len() > MAX_PROBED_ZONES {
            return BTreeMap::new();
        }
        let mut measured: BTreeMap<(&str, &str), Vec<&Link>> = BTreeMap::new();
        for (node, report) in self.probing(nodes) {
            let links = report.links.iter().take(MAX_PROBED_ZONES);
            for link in links.filter(|link| link.zone != node.zone && zones.contains_key(link.zone.as_str())) {
                measured.entry((node.zone, &link.zone)).or_default().push(link);
            }
        }
        let mut links: BTreeMap<String, Vec<Link>> = BTreeMap::new();
        for ((from, _), all) in measured {
            links.entry(from.to_owned()).or_default().extend(Link::median(&all));
        }
        links
    }

    /// For each label, the condition that says whether probes would notice the loss of that zone.
    pub fn fast_failover<'a>(&self, nodes: &[NodeFacts<'_>], labels: impl Iterator<Item = &'a str>) -> Vec<ZoneCondition> {
        let zones = by_zone(nodes);
        let mut conditions = Vec::new();
        for label in labels {
            let (status, reason, message) = match self.obstacle(nodes, &zones, label) {
                Some((reason, why)) => ("False", reason, format!("{why} The standard Kubernetes timeouts apply.")),
                None => ("True", "Active", "Nodes in other zones probe this zone.".to_owned()),
            };
            conditions.push(ZoneCondition {
                type_: "FastFailover".to_owned(),
                status: status.to_owned(),
                reason: reason.to_owned(),
                message,
            });
        }
        conditions
    }

    /// The reason and the message. Visits all nodes only if there are few zones: each node can claim a zone of its own.
    fn obstacle(&self, nodes: &[NodeFacts<'_>], zones: &NodesByZone<'_>, zone: &str) -> Option<(&'static str, String)> {
        if zone.is_empty() {
            return Some(("NoZone", "These nodes have no label topology.kubernetes.io/zone.".to_owned()));
        }
        let Some(members) = zones.get(zone) else { return Some(("NoNodes", "The zone has no nodes.".to_owned())) };
        if zones.len() < 2 {
            return Some(("SingleZone", "No other zone has nodes.".to_owned()));
        }
        if zones.len() > MAX_PROBED_ZONES {
            return Some(("TooManyZones", format!("Nodes do not probe each other in more than {MAX_PROBED_ZONES} zones.")));
        }
        let outside: Vec<&ProbeReport> = self.probing(nodes).filter(|(node, _)| node.zone != zone).map(|(_, it)| it).collect();
        if outside.len() < MIN_WITNESSES && self.only_witness(nodes, zones, zone).is_none() {
            let why = "Fewer than two ready nodes in other zones send probes. Kubelets and nodes with a loopback address do not.";
            return Some(("TooFewWitnesses", why.to_owned()));
        }
        let ready: BTreeSet<&str> = members.iter().filter(|node| node.is_ready).map(|node| node.name).collect();
        // The only witness is isolated whenever the zone is lost.
        let is_blind = |report: &ProbeReport| {
            (report.isolated && outside.len() > 1) || report.blocked.iter().any(|node| ready.contains(node.as_str()))
        };
        let blind = outside.iter().filter(|report| is_blind(report)).count();
        let why = "This zone does not respond to probes. Allow ICMP echo between the nodes.";
        if blind * 2 >= outside.len() { Some(("ProbesBlocked", why.to_owned())) } else { None }
    }
}

type NodesByZone<'a> = BTreeMap<&'a str, Vec<NodeFacts<'a>>>;

/// Leaves out the nodes without a zone.
fn by_zone<'a>(nodes: &[NodeFacts<'a>]) -> NodesByZone<'a> {
    let mut zones = NodesByZone::new();
    for node in nodes.iter().filter(|node| !node.zone.is_empty()) {
        zones.entry(node.zone).or_default().push(*node);
    }
    zones
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const NODES: [&str; 6] = ["a1", "a2", "b1", "b2", "c1", "c2"];
    const INTERVAL: Duration = Duration::from_secs(10);

    fn nodes() -> Vec<NodeFacts<'static>> {
        NODES.iter().map(|name| NodeFacts { name, zone: &name[..1], is_ready: true }).collect()
    }

    /// Words of one letter are zones.
    fn report(silent: &str) -> ProbeReport {
        let (silent_zones, silent) = silent.split_whitespace().map(str::to_owned).partition(|word| word.len() == 1);
        ProbeReport { silent, silent_zones, ..ProbeReport::default() }
    }

    fn evidence(reports: &[(&str, &str)]) -> Evidence {
        let mut evidence = Evidence::default();
        for node in NODES {
            let silent = reports.iter().find(|(witnesses, _)| witnesses.contains(node)).map_or("", |(_, silent)| silent);
            evidence.set_report(node, Some(report(silent)));
        }
        evidence
    }

    fn describe(verdict: Verdict) -> String {
        verdict.suspects.into_iter().chain(verdict.lost_zones).collect::<Vec<_>>().join(" ")
    }

    #[tokio::test(start_paused = true)]
    async fn witnesses_must_agree() {
        let cases: [(&[(&str, &str)], &str); 8] = [
            (&[("b1", "a1 a2 a")], ""),
            (&[("b1 a2", "a1")], "a1"),
            (&[("a1 b1", "a1")], ""),
            (&[("b1 b2 c1", "a")], "a1 a2 a"),
            // The link between two zones is broken.
            (&[("b1 b2", "a"), ("a1 a2", "b")], ""),
            // A zone is cut off, and still reaches a master.
            (&[("a1 a2", "b1 b2 c1 c2 b c")], ""),
            (&[("a1 a2 b1", "a")], ""),
            (&[("b1 b2 c1 c2", "nobody z")], ""),
        ];
        for (reports, expected) in cases {
            let mut evidence = evidence(reports);
            let start = Instant::now();
            assert_eq!(evidence.judge(&nodes(), start), Verdict::default(), "the accused gets time");
            assert_eq!(describe(evidence.judge(&nodes(), start + DEFENCE_TIME)), expected, "{reports:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_witnesses_of_one_zone_make_a_node_a_suspect_but_its_machine_is_not_lost() {
        for (witnesses, lost) in [("b1 b2", 0), ("b1 c1", 2)] {
            let mut evidence = evidence(&[(witnesses, "a1 a2")]);
            let start = Instant::now();
            evidence.judge(&nodes(), start);
            let verdict = evidence.judge(&nodes(), start + DEFENCE_TIME);
            assert_eq!([verdict.suspects.len(), verdict.lost_machines.len(), verdict.lost_zones.len()], [2, lost, lost / 2]);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_heartbeat_protects_a_node_and_its_zone_until_the_next_one_is_late() {
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        for (heartbeat, now, expected) in
            [(900, 3_000, "a1 a2 a"), (1_600, 3_000, "a2"), (2_500, 14_500, "a2"), (2_500, 14_600, "a1 a2 a")]
        {
            let mut evidence = evidence(&[("b1 b2 c1 c2", "a1 a2 a")]);
            evidence.judge(&nodes(), at(2_000));
            evidence.hear("a1", at(heartbeat), INTERVAL);
            assert_eq!(describe(evidence.judge(&nodes(), at(now))), expected, "heard at {heartbeat}, judged at {now}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_zone_that_has_never_answered_is_lost_once_its_heartbeats_have_ended() {
        let mut evidence = evidence(&[]);
        for witness in ["b1", "c1"] {
            let unanswered = ["a1", "a2"].map(str::to_owned).into();
            evidence.set_report(witness, Some(ProbeReport { unanswered, ..ProbeReport::default() }));
        }
        for (is_ready, expected) in [(true, ""), (false, "a1 a2 a")] {
            let mut nodes = nodes();
            nodes[..2].iter_mut().for_each(|node| node.is_ready = is_ready);
            let start = Instant::now();
            evidence.judge(&nodes, start);
            assert_eq!(describe(evidence.judge(&nodes, start + DEFENCE_TIME)), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn with_one_node_in_each_of_two_zones_the_leader_is_the_second_witness() {
        let nodes = [nodes()[0], nodes()[2]];
        for (is_isolated, is_master_silent, expected) in [(true, true, "a1 a"), (true, false, ""), (false, true, "")] {
            let mut evidence = evidence(&[]);
            evidence.set_report("b1", Some(ProbeReport { isolated: is_isolated, ..ProbeReport::default() }));
            let master =
                |zone: &str, is_silent| Master { name: zone.to_owned(), zone: zone.to_owned(), is_own: zone == "b", is_silent };
            evidence.set_masters(&[master("a", is_master_silent), master("b", false), master("c", false)]);
            let start = Instant::now();
            evidence.judge(&nodes, start);
            assert_eq!(describe(evidence.judge(&nodes, start + DEFENCE_TIME)), expected);
            assert_eq!(evidence.has_accusations(), is_isolated);
            assert_eq!(evidence.fast_failover(&nodes, ["a"].into_iter())[0].reason, "Active");
        }
    }

    #[test]
    fn the_condition_says_why_probes_do_not_help() {
        let reason = |evidence: &Evidence, nodes: &[NodeFacts<'_>], zone| {
            evidence.fast_failover(nodes, [zone].into_iter()).remove(0).reason
        };
        let mut probing = evidence(&[]);
        assert_eq!(reason(&probing, &nodes(), "a"), "Active");
        assert_eq!(reason(&probing, &nodes(), ""), "NoZone");
        assert_eq!(reason(&probing, &nodes()[..2], "a"), "SingleZone");
        assert_eq!(reason(&probing, &nodes()[..3], "a"), "TooFewWitnesses");
        assert_eq!(reason(&Evidence::default(), &nodes(), "a"), "TooFewWitnesses");
        for witness in ["b1", "c1"] {
            probing.set_report(witness, Some(ProbeReport { blocked: ["a1".to_owned()].into(), ..ProbeReport::default() }));
        }
        assert_eq!(["a", "b"].map(|zone| reason(&probing, &nodes(), zone)), ["ProbesBlocked", "Active"]);
    }

    fn any_report() -> impl Strategy<Value = ProbeReport> {
        let words = prop::sample::subsequence([&NODES[..], &["a", "b", "c"]].concat(), 0..9);
        (words, any::<bool>()).prop_map(|(words, isolated)| ProbeReport { isolated, ..report(&words.join(" ")) })
    }

    proptest! {
        #[test]
        fn one_liar_changes_nothing(liar in prop::sample::select(&NODES[..]), lie in any_report()) {
            let mut evidence = evidence(&[]);
            evidence.set_report(liar, Some(lie));
            let start = Instant::now();
            evidence.judge(&nodes(), start);
            prop_assert_eq!(evidence.judge(&nodes(), start + INTERVAL), Verdict::default());
        }

        #[test]
        fn a_node_that_is_heard_is_no_suspect(reports in prop::collection::vec(any_report(), 6)) {
            let mut evidence = Evidence::default();
            for (node, report) in NODES.iter().zip(reports) {
                evidence.set_report(node, Some(report));
            }
            let start = Instant::now();
            evidence.judge(&nodes(), start);
            evidence.hear("a1", start + DEFENCE_TIME, INTERVAL);
            let verdict = evidence.judge(&nodes(), start + INTERVAL);
            prop_assert!(!verdict.suspects.contains("a1") && !verdict.lost_zones.contains("a"));
        }
    }
}
