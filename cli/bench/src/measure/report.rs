//! The figures, as a table and as JSON: medians over the rounds, and the ratios between two targets.

use std::collections::BTreeMap;

use anyhow::Result;
use comfy_table::{CellAlignment, Table, presets};
use serde::Serialize;
use trireme_output::{OutputFormat, say};

/// What can be measured. CPU time, counts and the size of responses are per operation. The servers' figures are sums.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Figure {
    OperationsPerSecond,
    P50Milliseconds,
    P99Milliseconds,
    WorstMilliseconds,
    ServerCpuMicroseconds,
    ClientCpuMicroseconds,
    SystemCalls,
    ContextSwitches,
    /// Writes to sockets.
    Messages,
    Allocations,
    /// Transactions that changed the store.
    Writes,
    Fsyncs,
    ResidentMebibytes,
    /// Of the one server that uses the most.
    LargestResidentMebibytes,
    DiskMebibytes,
    #[serde(rename = "answer_kibibytes")]
    ResponseKibibytes,
    FailedLists,
    /// The time that a server needs for authentication and authorization.
    AccessCheckP50Microseconds,
    AccessCheckP99Microseconds,
    /// The same without the time in which the thread does not run.
    AccessCheckCpuP99Microseconds,
}

/// One run of one load against one target.
pub type Figures = BTreeMap<Figure, f64>;

/// The columns of the table, with their headings and numbers of decimals.
const COLUMNS: [(Figure, &str, usize); 20] = [
    (Figure::OperationsPerSecond, "OPS/S", 1),
    (Figure::P50Milliseconds, "P50 MS", 2),
    (Figure::P99Milliseconds, "P99 MS", 2),
    (Figure::WorstMilliseconds, "WORST MS", 1),
    (Figure::ServerCpuMicroseconds, "SERVER CPU US/OP", 1),
    (Figure::ClientCpuMicroseconds, "CLIENT CPU US/OP", 1),
    (Figure::SystemCalls, "SYSCALLS/OP", 1),
    (Figure::ContextSwitches, "SWITCHES/OP", 1),
    (Figure::Messages, "MESSAGES/OP", 1),
    (Figure::Allocations, "ALLOCATIONS/OP", 0),
    (Figure::Writes, "WRITES/OP", 2),
    (Figure::Fsyncs, "FSYNCS/OP", 3),
    (Figure::ResidentMebibytes, "RSS MIB", 0),
    (Figure::LargestResidentMebibytes, "LARGEST MIB", 0),
    (Figure::DiskMebibytes, "DISK MIB", 0),
    (Figure::ResponseKibibytes, "KIB/OP", 0),
    (Figure::FailedLists, "FAILED", 0),
    (Figure::AccessCheckP50Microseconds, "AUTH P50 US", 0),
    (Figure::AccessCheckP99Microseconds, "AUTH P99 US", 0),
    (Figure::AccessCheckCpuP99Microseconds, "AUTH CPU P99 US", 0),
];

/// The medians of one load against one target.
#[derive(Debug, Serialize)]
struct Line {
    load: String,
    target: String,
    rounds: usize,
    #[serde(flatten)]
    medians: Figures,
    /// In the line of the second target: the figures of the first, divided by these.
    #[serde(skip_serializing_if = "Figures::is_empty")]
    ratios: Figures,
}

/// The results of a benchmark.
#[derive(Debug, Default)]
pub struct Report {
    lines: Vec<Line>,
}

impl Report {
    /// Adds the rounds of one load against one target.
    pub fn add(&mut self, load: &str, target: &str, rounds: &[Figures]) {
        let medians = medians(rounds);
        let first = self.lines.last().filter(|line| line.load == load);
        let ratios = medians.iter().filter_map(|(figure, second)| Some((*figure, first?.medians.get(figure)? / second)));
        let ratios = ratios.filter(|(_, ratio)| ratio.is_finite()).collect();
        self.lines.push(Line { load: load.to_owned(), target: target.to_owned(), rounds: rounds.len(), medians, ratios });
    }

    pub fn print(&self, format: OutputFormat) -> Result<()> {
        match format {
            OutputFormat::Table if self.lines.is_empty() => {}
            OutputFormat::Table => say!("{}", self.table()),
            OutputFormat::Json => say!("{}", serde_json::to_string_pretty(&self.lines)?),
        }
        Ok(())
    }

    /// The table has only the columns that some load measured.
    fn table(&self) -> Table {
        let columns = || COLUMNS.iter().filter(|(figure, ..)| self.lines.iter().any(|line| line.medians.contains_key(figure)));
        let row = |names: [String; 2], figures: &Figures, format: fn(f64, usize) -> String| {
            let cells = columns().map(|(figure, _, decimals)| figures.get(figure).map(|value| format(*value, *decimals)));
            names.into_iter().chain(cells.map(|cell| cell.unwrap_or_else(|| "-".to_owned()))).collect::<Vec<_>>()
        };
        let mut table = Table::new();
        table.load_style(presets::NOTHING);
        table.set_header(["LOAD", "TARGET"].into_iter().chain(columns().map(|(_, heading, _)| *heading)));
        let mut previous = "";
        for Line { load, target, medians, ratios, .. } in &self.lines {
            table.add_row(row([load.clone(), target.clone()], medians, |value, decimals| format!("{value:.decimals$}")));
            if !ratios.is_empty() {
                table.add_row(row([String::new(), format!("{previous} / {target}")], ratios, |ratio, _| format!("{ratio:.2}x")));
            }
            previous = target;
        }
        for column in table.column_iter_mut().skip(2) {
            column.set_cell_alignment(CellAlignment::Right);
        }
        table
    }
}

/// The main figures of one round, to show progress.
pub fn summary(figures: &Figures) -> String {
    match (figures.get(&Figure::OperationsPerSecond), figures.get(&Figure::P99Milliseconds)) {
        (Some(rate), Some(p99)) => format!("{rate:.1}/s, p99 {p99:.2} ms"),
        _ => "done".to_owned(),
    }
}

fn median(mut values: Vec<f64>) -> Option<f64> {
    values.sort_by(f64::total_cmp);
    let upper = *values.get(values.len() / 2)?;
    Some(f64::midpoint(values[(values.len() - 1) / 2], upper))
}

fn medians(rounds: &[Figures]) -> Figures {
    let mut medians = Figures::new();
    for (figure, ..) in &COLUMNS {
        if let Some(value) = median(rounds.iter().filter_map(|round| round.get(figure).copied()).collect()) {
            medians.insert(*figure, value);
        }
    }
    medians
}

#[cfg(test)]
mod tests {
    use super::*;

    fn round(rate: f64, p99: f64) -> Figures {
        [(Figure::OperationsPerSecond, rate), (Figure::P99Milliseconds, p99)].into()
    }

    #[test]
    fn each_figure_has_its_own_median() {
        assert_eq!(medians(&[round(10.0, 3.0), round(30.0, 2.0), round(20.0, 1.0)]), round(20.0, 2.0));
        assert_eq!(median(vec![4.0, 1.0]), Some(2.5));
    }

    #[test]
    fn two_targets_get_a_line_with_ratios() {
        let mut report = Report::default();
        report.add("puts-1", "trireme", &[round(300.0, 1.0)]);
        report.add("puts-1", "etcd", &[round(100.0, 0.0)]);
        let text = report.table().to_string();
        assert!(text.lines().last().unwrap().split_whitespace().eq(["trireme", "/", "etcd", "3.00x", "-"]), "{text}");
    }
}
