//! Charts over the time of a run, as SVG: operations per second, their duration, and the faults as bands.

use std::{collections::BTreeMap, fmt::Write};

use super::{escape::escape, results::Report, statistics::Second};
use crate::fault::Fault;

const WIDTH: f64 = 1160.0;
/// The space for labels on the left.
const MARGIN: f64 = 130.0;
/// The space for half of the axis' last label.
const RIGHT: f64 = 20.0;
const HEIGHT: f64 = 150.0;
const GAP: f64 = 26.0;
const LANE: f64 = 16.0;
/// More points than a screen can show are useless.
const MAX_POINTS: u64 = 500;
/// The logarithmic scale of durations.
const DURATIONS_US: [(f64, &str); 5] = [(1e3, "1 ms"), (1e4, "10 ms"), (1e5, "100 ms"), (1e6, "1 s"), (1e7, "10 s")];

struct Chart<'a> {
    report: &'a Report,
    end_us: f64,
    /// How many seconds each point covers.
    step: u64,
    points: Vec<(u64, Second)>,
    svg: String,
}

/// Draws all charts, one below the other.
pub fn draw(report: &Report) -> String {
    let last = report.seconds.keys().next_back().copied().unwrap_or(0) + 1;
    let step = last.div_ceil(MAX_POINTS).max(1);
    let mut points: BTreeMap<u64, Second> = BTreeMap::new();
    for (second, counts) in &report.seconds {
        let point = points.entry(second / step * step).or_default();
        *point = point.merge(*counts);
    }
    let end_us = report.faults.iter().map(|fault| fault.ended_us).max().unwrap_or(0).max(last * 1_000_000) as f64;
    let mut chart = Chart { report, end_us, step, points: points.into_iter().collect(), svg: String::new() };
    let lanes: BTreeMap<Fault, usize> = report.by_fault.keys().enumerate().map(|(lane, fault)| (*fault, lane)).collect();
    let lanes_top = 2.0 * (HEIGHT + GAP) + LANE;
    let height = lanes_top + LANE * lanes.len() as f64 + GAP;
    chart.bands(lanes_top, &lanes);
    chart.throughput(GAP);
    chart.durations(HEIGHT + 2.0 * GAP);
    chart.findings(height);
    chart.axis(height);
    let width = MARGIN + WIDTH + RIGHT;
    format!("<svg viewBox=\"0 0 {width} {height}\" role=\"img\" aria-label=\"The run over time\">{}</svg>", chart.svg)
}

impl Chart<'_> {
    fn x(&self, at_us: f64) -> f64 {
        MARGIN + WIDTH * at_us / self.end_us.max(1.0)
    }

    fn text(&mut self, x: f64, y: f64, class: &str, text: &str) {
        let _ = write!(self.svg, "<text x=\"{x:.0}\" y=\"{y:.0}\" class=\"{class}\">{text}</text>");
    }

    /// Draws each fault as a band across the charts, and as a bar in the lane of its kind.
    fn bands(&mut self, top: f64, lanes: &BTreeMap<Fault, usize>) {
        let faults = &self.report.faults;
        for fault in faults {
            let from = self.x(fault.began_us as f64);
            let to = self.x(fault.ended_us as f64);
            let width = (to - from).max(1.0);
            let y = top + LANE * lanes[&fault.fault] as f64;
            let failure = fault.failure.as_ref().map_or_else(String::new, |failure| format!(" (failed: {failure})"));
            let title = escape(&format!("{} of {}{failure}", fault.fault, fault.victims.join(", ")));
            let _ = write!(
                self.svg,
                "<rect x=\"{from:.1}\" y=\"{GAP}\" width=\"{width:.1}\" height=\"{:.0}\" class=\"band\"/>\
                 <rect x=\"{from:.1}\" y=\"{:.0}\" width=\"{width:.1}\" height=\"{:.0}\" class=\"fault\"><title>{title}</title></rect>",
                top - GAP,
                y + 2.0,
                LANE - 4.0
            );
        }
        for (fault, lane) in lanes {
            self.text(MARGIN - 8.0, top + LANE * *lane as f64 + 12.0, "label", &fault.to_string());
        }
    }

    fn line(&mut self, class: &str, heights: impl Fn(&Second) -> Option<f64>) {
        let mut path = String::new();
        let mut is_drawing = false;
        for (second, counts) in &self.points {
            let Some(y) = heights(counts) else {
                is_drawing = false;
                continue;
            };
            let x = self.x((*second as f64 + self.step as f64 / 2.0) * 1e6);
            let _ = write!(path, "{}{x:.1} {y:.1}", if is_drawing { "L" } else { "M" });
            is_drawing = true;
        }
        let _ = write!(self.svg, "<path d=\"{path}\" class=\"{class}\"/>");
    }

    fn throughput(&mut self, top: f64) {
        let step = self.step as f64;
        let most = self.points.iter().map(|(_, counts)| counts.reads.max(counts.writes).max(counts.failures)).max();
        let most = (most.unwrap_or(0) as f64 / step).max(1.0);
        let height = |count: u64| Some(top + HEIGHT - HEIGHT * (count as f64 / step) / most);
        self.text(MARGIN - 8.0, top + 10.0, "label", &format!("{most:.0}"));
        self.text(MARGIN - 8.0, top + HEIGHT, "label", "0");
        self.text(MARGIN, top - 8.0, "title", "Operations a second: <tspan class=\"writes\">writes</tspan>, <tspan class=\"reads\">reads</tspan>, <tspan class=\"failures\">without a response</tspan>");
        self.line("writes", |counts| height(counts.writes));
        self.line("reads", |counts| height(counts.reads));
        self.line("failures", |counts| height(counts.failures));
    }

    fn durations(&mut self, top: f64) {
        let least = DURATIONS_US[0].0;
        let most = DURATIONS_US[DURATIONS_US.len() - 1].0;
        let height = |duration: f64| {
            let share = (duration.clamp(least, most) / least).log10() / (most / least).log10();
            top + HEIGHT - HEIGHT * share
        };
        for (duration, label) in DURATIONS_US {
            let y = height(duration);
            self.text(MARGIN - 8.0, y + 4.0, "label", label);
            let _ = write!(self.svg, "<path d=\"M{MARGIN} {y:.0}H{:.0}\" class=\"grid\"/>", MARGIN + WIDTH);
        }
        self.text(
            MARGIN,
            top - 8.0,
            "title",
            "How long they took: <tspan class=\"writes\">median</tspan>, <tspan class=\"failures\">99th percentile</tspan>",
        );
        let shown = |duration: u64| (duration > 0).then(|| height(duration as f64));
        self.line("writes", |counts| shown(counts.median_us));
        self.line("failures", |counts| shown(counts.p99_us));
    }

    fn findings(&mut self, height: f64) {
        for at_us in self.report.findings.iter().filter_map(|finding| finding.at_us) {
            let x = self.x(at_us as f64);
            let _ = write!(self.svg, "<path d=\"M{x:.1} {GAP}V{:.0}\" class=\"finding\"/>", height - GAP);
        }
    }

    fn axis(&mut self, height: f64) {
        for part in 0..=8 {
            let at_us = self.end_us * f64::from(part) / 8.0;
            self.text(self.x(at_us), height - 8.0, "time", &format!("{:.0} s", at_us / 1e6));
        }
    }
}
