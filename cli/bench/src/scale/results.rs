//! What a run has measured, whether the SLO held, and the tables that show it.

use std::{collections::BTreeMap, fmt, ops::Range};

use comfy_table::{CellAlignment, Table, presets};
use serde::{Deserialize, Serialize};

use super::{
    args::ScaleArgs,
    observer::{Measured, TO_BOUND, TO_RUNNING},
    probe::{VERBS, WATCH},
};

/// Kubernetes' SLO: 99% of API calls complete, and 99% of pods run, within these times.
const API_SLO_MILLISECONDS: f64 = 1000.0;
const STARTUP_SLO_MILLISECONDS: f64 = 5000.0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum PhaseKind {
    Register,
    Fill,
    Churn,
    RollingUpdate,
    LeaderKilled,
    ZoneLost,
    ZoneReplaced,
}

impl PhaseKind {
    pub const ALL: [Self; 7] =
        [Self::Register, Self::Fill, Self::Churn, Self::RollingUpdate, Self::LeaderKilled, Self::ZoneLost, Self::ZoneReplaced];

    pub fn name(self) -> &'static str {
        match self {
            Self::Register => "register",
            Self::Fill => "fill",
            Self::Churn => "churn",
            Self::RollingUpdate => "rolling update",
            Self::LeaderKilled => "leader killed",
            Self::ZoneLost => "zone lost",
            Self::ZoneReplaced => "zone replaced",
        }
    }

    /// The SLO for latencies does not apply during a fault.
    pub fn has_fault(self) -> bool {
        self == Self::LeaderKilled || self.loses_zone()
    }

    fn loses_zone(self) -> bool {
        matches!(self, Self::ZoneLost | Self::ZoneReplaced)
    }
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    pub cores: f64,
    pub mebibytes: f64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Sample {
    pub seconds: f64,
    pub ready_nodes: usize,
    pub running_pods: u32,
    pub processes: BTreeMap<String, Usage>,
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cores, memory) = self.processes.values().fold((0.0, 0.0), |sum, it| (sum.0 + it.cores, sum.1 + it.mebibytes));
        let Self { seconds, ready_nodes, running_pods, .. } = self;
        write!(f, "{seconds:5.0} s: {ready_nodes} nodes ready, {running_pods} pods running, {cores:.1} cores, {memory:.0} MiB")
    }
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Latency {
    count: u64,
    p50_milliseconds: f64,
    p99_milliseconds: f64,
}

#[derive(Debug, Serialize, Deserialize)]
pub struct Phase {
    pub kind: PhaseKind,
    /// Since the start of the run.
    pub seconds: Range<f64>,
    latencies: BTreeMap<String, Latency>,
    failed_requests: u64,
    lost_nodes: u64,
    #[serde(default)]
    full_lists: u64,
    longest_write_pause_seconds: f64,
    longest_binding_pause_seconds: f64,
    /// The mean of the cores and the peak of the memory.
    processes: BTreeMap<String, Usage>,
    /// Of the master with the largest directory.
    store_mebibytes: f64,
}

impl Phase {
    pub fn new(kind: PhaseKind, seconds: Range<f64>, measured: &Measured, samples: &[Sample], store_bytes: u64) -> Self {
        let samples: Vec<&Sample> = samples.iter().filter(|sample| seconds.contains(&sample.seconds)).collect();
        let mut processes: BTreeMap<String, Usage> = BTreeMap::new();
        for (name, usage) in samples.iter().flat_map(|sample| &sample.processes) {
            let total = processes.entry(name.clone()).or_default();
            total.cores += usage.cores / samples.len() as f64;
            total.mebibytes = total.mebibytes.max(usage.mebibytes);
        }
        let latencies = measured.latencies.iter().map(|(name, histogram)| {
            let [p50_milliseconds, p99_milliseconds] =
                [0.5, 0.99].map(|share| histogram.value_at_quantile(share) as f64 / 1000.0);
            ((*name).to_owned(), Latency { count: histogram.len(), p50_milliseconds, p99_milliseconds })
        });
        Self {
            kind,
            seconds,
            latencies: latencies.collect(),
            failed_requests: measured.failed_requests,
            lost_nodes: measured.lost_nodes,
            full_lists: measured.full_lists,
            longest_write_pause_seconds: measured.writes.longest.as_secs_f64(),
            longest_binding_pause_seconds: measured.bindings.longest.as_secs_f64(),
            processes,
            store_mebibytes: store_bytes as f64 / f64::from(1 << 20),
        }
    }

    /// Everything that the tables show, by name.
    fn figures(&self) -> Vec<(String, f64)> {
        let seconds = self.seconds.end - self.seconds.start;
        let started = self.latencies.get(TO_RUNNING).map_or(0, |latency| latency.count);
        let mut figures = vec![("seconds".to_owned(), seconds), ("pods started a second".to_owned(), started as f64 / seconds)];
        for name in VERBS.into_iter().chain([WATCH, TO_BOUND, TO_RUNNING]) {
            let Some(latency) = self.latencies.get(name) else { continue };
            figures.push((format!("{name}, p50 ms"), latency.p50_milliseconds));
            figures.push((format!("{name}, p99 ms"), latency.p99_milliseconds));
        }
        let others = [
            ("longest pause of writes, s", self.longest_write_pause_seconds),
            ("longest pause of bindings, s", self.longest_binding_pause_seconds),
            ("failed requests", self.failed_requests as f64),
            ("nodes that became not ready", self.lost_nodes as f64),
            ("full lists", self.full_lists as f64),
            ("store, MiB", self.store_mebibytes),
        ];
        figures.extend(others.map(|(name, value)| (name.to_owned(), value)));
        figures.extend(self.processes.iter().map(|(name, usage)| (format!("{name}, cores"), usage.cores)));
        figures.extend(self.processes.iter().map(|(name, usage)| (format!("{name}, MiB"), usage.mebibytes)));
        figures
    }

    fn figure(&self, name: &str) -> Option<f64> {
        self.figures().into_iter().find_map(|(known, value)| (known == name).then_some(value))
    }
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Results {
    pub nodes: u32,
    pub pods: u32,
    pub zones: u32,
    #[serde(default)]
    node_events: bool,
    /// The number of nodes in the zone that is lost.
    nodes_to_lose: u64,
    /// Why the run ended early.
    pub error: Option<String>,
    pub phases: Vec<Phase>,
    pub samples: Vec<Sample>,
}

impl Results {
    pub fn new(args: &ScaleArgs) -> Self {
        Self {
            nodes: args.nodes,
            pods: args.pods,
            zones: args.zones,
            node_events: args.node_events,
            nodes_to_lose: args.nodes_in_zone(0).into(),
            ..Self::default()
        }
    }

    /// Empty if the SLO held.
    pub fn violations(&self) -> Vec<String> {
        let mut violations = Vec::new();
        for phase in &self.phases {
            let mut add = |text: String| violations.push(format!("{}: {text}", phase.kind.name()));
            let expected = if phase.kind.loses_zone() { self.nodes_to_lose } else { 0 };
            if phase.lost_nodes > expected {
                add(format!("{} working nodes became not ready", phase.lost_nodes - expected));
            }
            if phase.kind.has_fault() {
                continue;
            }
            if phase.failed_requests > 0 {
                add(format!("{} requests failed", phase.failed_requests));
            }
            let limits =
                VERBS.map(|verb| (verb, API_SLO_MILLISECONDS)).into_iter().chain([(TO_RUNNING, STARTUP_SLO_MILLISECONDS)]);
            for (name, limit) in limits {
                if let Some(latency) = phase.latencies.get(name).filter(|latency| latency.p99_milliseconds > limit) {
                    add(format!("p99 of {name} is {:.0} ms, above {limit} ms", latency.p99_milliseconds));
                }
            }
        }
        violations
    }

    /// A heading and a row for each figure, with a column for each phase.
    pub fn rows(&self) -> Vec<Vec<String>> {
        let fullest = self.phases.iter().map(Phase::figures).max_by_key(Vec::len).unwrap_or_default();
        let heading = std::iter::once(String::new()).chain(self.phases.iter().map(|phase| phase.kind.name().to_owned()));
        let mut rows = vec![heading.collect()];
        for (name, _) in fullest {
            let cells: Vec<String> = self.phases.iter().map(|phase| cell(phase.figure(&name))).collect();
            rows.push([vec![name], cells].concat());
        }
        rows
    }

    pub fn table(&self) -> Table {
        table(self.rows())
    }
}

/// The figures of both runs, and the ratio of the second to the first.
pub fn comparison(first: &Results, second: &Results) -> Table {
    let title = |letter: &str, run: &Results| format!("{letter}: {} nodes, {} pods", run.nodes, run.pods);
    let mut rows = vec![vec![String::new(), title("A", first), title("B", second), "B / A".to_owned()]];
    for phase in &first.phases {
        let other = second.phases.iter().find(|other| other.kind == phase.kind);
        for (name, value) in phase.figures() {
            let other = other.and_then(|other| other.figure(&name));
            let ratio = other.map(|other| other / value).filter(|ratio| ratio.is_finite());
            rows.push(vec![format!("{}: {name}", phase.kind.name()), cell(Some(value)), cell(other), cell(ratio)]);
        }
    }
    table(rows)
}

/// About three digits.
fn cell(value: Option<f64>) -> String {
    match value {
        None => "-".to_owned(),
        Some(value) if value >= 100.0 || value.fract() == 0.0 => format!("{value:.0}"),
        Some(value) if value >= 10.0 => format!("{value:.1}"),
        Some(value) => format!("{value:.2}"),
    }
}

fn table(rows: Vec<Vec<String>>) -> Table {
    let mut table = Table::new();
    table.load_style(presets::NOTHING);
    table.add_rows(rows);
    for column in table.column_iter_mut().skip(1) {
        column.set_cell_alignment(CellAlignment::Right);
    }
    table
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn slow_requests_are_allowed_only_during_faults_and_lost_nodes_only_in_the_lost_zone() {
        let mut measured = Measured { lost_nodes: 2, ..Measured::default() };
        measured.record("get", Duration::from_millis(1024));
        measured.record(TO_RUNNING, Duration::from_secs(4));
        let phases = [PhaseKind::Churn, PhaseKind::LeaderKilled, PhaseKind::ZoneLost]
            .map(|kind| Phase::new(kind, 0.0..1.0, &measured, &[], 0));
        let results = Results { nodes_to_lose: 2, phases: phases.into(), ..Results::default() };
        let expected = [
            "churn: 2 working nodes became not ready",
            "churn: p99 of get is 1025 ms, above 1000 ms",
            "leader killed: 2 working nodes became not ready",
        ];
        assert_eq!(results.violations(), expected);
    }
}
