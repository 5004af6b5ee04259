//! Sums the series of one metric in Prometheus' text format, while the text arrives. No I/O.

use std::collections::BTreeMap;

use trireme_primitives::selector::LabelSelector;

/// The rest of a longer line is ignored.
const LINE_LIMIT_BYTES: usize = 16 << 10;

pub struct Metric {
    /// The counter `requests_total` is also found as `requests` and `requests_per_second`, the usual names with
    /// prometheus-adapter.
    pub name: String,
    pub selector: LabelSelector,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Reading {
    Gauge(f64),
    Counter(f64),
}

pub struct SeriesSum<'a> {
    metric: &'a Metric,
    counter_name: String,
    /// The sums of the series with the metric's name, and with `counter_name`.
    sums: [Option<f64>; 2],
    is_counter: bool,
    line: Vec<u8>,
}

impl<'a> SeriesSum<'a> {
    pub fn new(metric: &'a Metric) -> Self {
        let counter_name = format!("{}_total", metric.name.trim_end_matches("_per_second"));
        Self { metric, counter_name, sums: [None; 2], is_counter: metric.name.ends_with("_total"), line: Vec::new() }
    }

    pub fn feed(&mut self, bytes: &[u8]) {
        for chunk in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.line.extend_from_slice(&chunk[..chunk.len().min(LINE_LIMIT_BYTES - self.line.len())]);
            if chunk.ends_with(b"\n") {
                self.read_line();
                self.line.clear();
            }
        }
    }

    /// `None` if no series has matched.
    pub fn finish(mut self) -> Option<Reading> {
        self.read_line();
        let kind = if self.is_counter { Reading::Counter } else { Reading::Gauge };
        self.sums[0].map(kind).or(self.sums[1].map(Reading::Counter))
    }

    fn read_line(&mut self) {
        let line = str::from_utf8(&self.line).unwrap_or_default().trim();
        if let Some((family, kind)) = line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' ')) {
            match (self.metric.name.strip_prefix(family), kind) {
                (Some(""), "counter") | (Some("_count" | "_sum" | "_bucket"), "histogram" | "summary") => self.is_counter = true,
                (Some(""), "gauge") => self.is_counter = false,
                _ => {}
            }
        }
        for (name, sum) in [&self.metric.name, &self.counter_name].into_iter().zip(&mut self.sums) {
            if let Some(value) = line.strip_prefix(name).and_then(|rest| selected_value(rest, &self.metric.selector)) {
                *sum = Some(sum.unwrap_or_default() + value);
            }
        }
    }
}

/// Reads what follows the name of a series: `{code="200"} 17 1700000000`.
fn selected_value(text: &str, selector: &LabelSelector) -> Option<f64> {
    let (labels, rest) = match text.trim_start().strip_prefix('{') {
        Some(inside) => split_labels(inside)?,
        None => (BTreeMap::new(), text.strip_prefix([' ', '\t'])?),
    };
    let value: f64 = rest.split_whitespace().next()?.parse().ok()?;
    (value.is_finite() && selector.matches(&labels)).then_some(value)
}

/// Values keep their escapes, because a selector cannot have the escaped characters.
fn split_labels(mut text: &str) -> Option<(BTreeMap<String, String>, &str)> {
    let mut labels = BTreeMap::new();
    loop {
        text = text.trim_start_matches([',', ' ']);
        if let Some(rest) = text.strip_prefix('}') {
            return Some((labels, rest));
        }
        let (name, quoted) = text.split_once('=')?;
        let mut is_escaped = false;
        let (value, rest) = quoted.trim_start().strip_prefix('"')?.split_once(|letter| {
            let is_end = letter == '"' && !is_escaped;
            is_escaped = letter == '\\' && !is_escaped;
            is_end
        })?;
        labels.insert(name.trim().to_owned(), value.to_owned());
        text = rest;
    }
}
