//! Renders the report as one HTML page, without scripts and external resources.

use std::fmt::Write;

use serde_json::Value;

use super::{charts, escape::escape, results::Report};
use crate::{checkers::Finding, history::Record};

/// How many operations are shown for a finding.
const MAX_SHOWN_OPERATIONS: usize = 60;
const MAX_TEXT_CHARACTERS: usize = 300;

const STYLE: &str = "
:root { color-scheme: light dark; --line: #8884; --soft: #8881; }
body { font: 15px/1.5 system-ui, sans-serif; max-width: 1300px; margin: 2rem auto; padding: 0 1rem; }
h1 { font-size: 1.5rem } h2 { font-size: 1.15rem; margin-top: 2rem }
code, td.text { font: 12px/1.5 ui-monospace, monospace; overflow-wrap: anywhere }
table { border-collapse: collapse; width: 100% } td, th { text-align: left; padding: .2rem .6rem; border-bottom: 1px solid var(--line) }
td.number, th.number { text-align: right } td.number { white-space: nowrap }
.good { color: #1a7f37 } .bad { color: #d1242f }
.bar { background: var(--soft); min-width: 200px; padding: 0 } .bar i { display: block; height: .8rem; min-width: 2px; background: #0969da }
svg { width: 100% } svg text { font-size: 11px; fill: currentColor }
.label { text-anchor: end } .time { text-anchor: middle } .title { font-weight: 600 }
path { fill: none; stroke-width: 1.5 } svg tspan { stroke: none } .grid { stroke: var(--line); stroke-width: .5 }
path.writes { stroke: #0969da } path.reads { stroke: #1a7f37 } path.failures { stroke: #bc4c00 }
tspan.writes { fill: #0969da } tspan.reads { fill: #1a7f37 } tspan.failures { fill: #bc4c00 }
 .finding { stroke: #d1242f; stroke-width: 2 }
.band { fill: #8882 } .fault { fill: #8250df }
";

pub fn render(report: &Report) -> String {
    let class = if report.has_findings() { "bad" } else { "good" };
    let summary_line = escape(&report.summary_line());
    let [seed, command, software] =
        [report.run.seed.to_string(), report.run.command.clone(), report.run.software.clone()].map(|text| escape(&text));
    let mut page = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\"><title>{summary_line}</title><style>{STYLE}</style>\
         <h1 class=\"{class}\">{summary_line}</h1>\
         <p>{software}, seed {seed}. To repeat the run: <code>{command}</code></p>"
    );
    if report.has_findings() {
        page.push_str("<h2>Findings</h2>");
        for finding in report.first_findings() {
            page.push_str(&show(finding));
        }
    }
    page.push_str("<h2>Over time</h2>");
    page.push_str(&charts::draw(report));
    page.push_str(&faults(report));
    page.push_str("</html>\n");
    page
}

fn faults(report: &Report) -> String {
    let mut table = "<h2>Faults</h2><table><tr><th>Fault<th class=\"number\">Times<th class=\"number\">Failed to inject\
        <th class=\"number\">Operations acknowledged<th class=\"number\">Without a response\
        <th class=\"number\">Longest time without an acknowledged write"
        .to_owned();
    for (fault, summary) in &report.by_fault {
        let numbers = [summary.count, summary.failures, summary.acknowledged, summary.unanswered];
        let numbers: String = numbers.iter().map(|number| format!("<td class=\"number\">{number}")).collect();
        let gap = summary.longest_gap_us as f64 / 1e6;
        let _ = write!(table, "<tr><td>{fault}{numbers}<td class=\"number\">{gap:.2} s");
    }
    table.push_str("</table>");
    table
}

/// Shows a finding and the operations that prove it, with a time line.
fn show(finding: &Finding) -> String {
    let mut shown = format!("<p><b>{}</b>: {}</p>", escape(finding.checker), escape(&finding.what));
    let mut rows: Vec<(u64, u64, String)> = finding.evidence.iter().map(row).collect();
    if rows.is_empty() {
        return shown;
    }
    let at = finding.at_us.unwrap_or(0);
    rows.sort_by_key(|(began, _, _)| began.abs_diff(at));
    rows.truncate(MAX_SHOWN_OPERATIONS);
    rows.sort_by_key(|(began, _, _)| *began);
    let from = rows.iter().map(|(began, _, _)| *began).min().unwrap_or(0);
    let span = rows.iter().map(|(_, ended, _)| *ended).max().unwrap_or(0).saturating_sub(from).max(1) as f64;
    shown.push_str("<details open><summary>Evidence</summary><table>");
    for (began, ended, text) in rows {
        let left = 100.0 * began.saturating_sub(from) as f64 / span;
        let width = 100.0 * ended.saturating_sub(began) as f64 / span;
        let _ = write!(
            shown,
            "<tr><td class=\"number\">{:.3} s<td class=\"bar\"><i style=\"margin-left:{left:.2}%;width:{width:.2}%\"></i>\
             <td class=\"text\">{}",
            began as f64 / 1e6,
            escape(&text)
        );
    }
    shown.push_str("</table></details>");
    shown
}

/// The start and end of a record, and the rest of it as text.
fn row(record: &Record) -> (u64, u64, String) {
    let mut value = serde_json::to_value(record).unwrap_or_default();
    let mut take = |name: &str| value.as_object_mut().and_then(|fields| fields.remove(name));
    let began = take("began_us").as_ref().and_then(Value::as_u64).unwrap_or(0);
    let ended = take("ended_us").as_ref().and_then(Value::as_u64).unwrap_or(began);
    let who = [take("client"), take("member")].into_iter().flatten();
    let who: Vec<String> = who.filter_map(|name| name.as_str().map(str::to_owned)).collect();
    let text = match (take("call"), take("outcome")) {
        (Some(call), Some(outcome)) => format!("{}: {call} → {outcome}", who.join(" at ")),
        _ => value.to_string(),
    };
    (began, ended, text.chars().take(MAX_TEXT_CHARACTERS).collect())
}
