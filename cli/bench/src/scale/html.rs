//! The report as one HTML page that needs no scripts and no other files.

use std::collections::BTreeSet;

use super::results::{Results, Sample, Usage};

const STYLE: &str = "body{font:15px system-ui;max-width:62em;margin:2em auto;padding:0 1em}table{border-collapse:collapse}\
                     td{padding:.15em .8em;text-align:right}td:first-child{text-align:left}tr:first-child{font-weight:bold}\
                     tr:nth-child(even){background:#f2f2f2}svg{overflow:visible;font-size:11px;margin:1em 0 1.5em}";
const COLORS: [&str; 7] = ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#333"];
const WIDTH: f64 = 900.0;
const HEIGHT: f64 = 180.0;

/// A name, and points of seconds and value.
type Series = (String, Vec<(f64, f64)>);

pub fn page(results: &Results) -> String {
    let title = format!("Trireme with {} nodes and {} pods in {} zones", results.nodes, results.pods, results.zones);
    let violations = results.violations();
    let verdict = match &results.error {
        Some(error) => elements("p", &[format!("The run ended early: {error}.")]),
        None if results.phases.is_empty() => "<p>Nothing has been measured yet.</p>".to_owned(),
        None if violations.is_empty() => "<p><b>The SLO held.</b></p>".to_owned(),
        None => "<p><b>The SLO did not hold.</b></p>".to_owned(),
    };
    let violations = elements("li", &violations);
    let rows: String = results.rows().iter().map(|row| format!("<tr>{}</tr>", elements("td", row))).collect();
    let total =
        |value: fn(&Sample) -> f64| vec![(String::new(), results.samples.iter().map(|it| (it.seconds, value(it))).collect())];
    let plots = [
        plot("Running pods", &total(|sample| sample.running_pods.into()), results),
        plot("Ready nodes", &total(|sample| sample.ready_nodes as f64), results),
        plot("Cores", &by_process(results, |usage| usage.cores), results),
        plot("Memory in MiB", &by_process(results, |usage| usage.mebibytes), results),
    ]
    .concat();
    format!(
        "<!doctype html><html lang=en><meta charset=utf-8><title>{title}</title><style>{STYLE}</style>\
         <h1>{title}</h1>{verdict}<ul>{violations}</ul>{plots}<h2>Phases</h2><table>{rows}</table></html>\n"
    )
}

fn elements(tag: &str, texts: &[String]) -> String {
    texts.iter().map(|text| format!("<{tag}>{}</{tag}>", text.replace('&', "&amp;").replace('<', "&lt;"))).collect()
}

fn by_process(results: &Results, value: fn(&Usage) -> f64) -> Vec<Series> {
    let names: BTreeSet<&String> = results.samples.iter().flat_map(|sample| sample.processes.keys()).collect();
    let points = |name| results.samples.iter().map(|it| (it.seconds, it.processes.get(name).map_or(0.0, value))).collect();
    names.into_iter().map(|name| (name.clone(), points(name))).collect()
}

fn plot(title: &str, series: &[Series], results: &Results) -> String {
    let points = || series.iter().flat_map(|(_, points)| points);
    let end = points().map(|(seconds, _)| *seconds).fold(1.0, f64::max);
    let top = points().map(|(_, value)| *value).fold(1.0, f64::max);
    // Even, so that the line in the middle has a whole number.
    let top = (top / 2.0).ceil() * 2.0;
    let x = |seconds: f64| seconds / end * WIDTH;
    let y = |value: f64| HEIGHT - value / top * HEIGHT;
    let mut legend = String::new();
    let mut shapes = String::new();
    for value in [0.0, top / 2.0, top] {
        shapes += &format!("<path d='M0 {0}H{WIDTH}' stroke='#ddd'/><text x=-6 y={0} text-anchor=end>{value}</text>", y(value));
    }
    // Names alternate between the top and the bottom, because phases can be short.
    for (phase, height) in results.phases.iter().zip([-5.0, HEIGHT + 14.0].into_iter().cycle()) {
        let at = x(phase.seconds.start);
        let name = phase.kind.name();
        shapes += &format!("<path d='M{at:.0} 0V{HEIGHT}' stroke='#bbb'/><text x={at:.0} y={height}>{name}</text>");
    }
    for ((name, points), color) in series.iter().zip(COLORS.into_iter().cycle()) {
        let points: Vec<String> = points.iter().map(|(seconds, value)| format!("{:.1},{:.1}", x(*seconds), y(*value))).collect();
        shapes += &format!("<polyline points='{}' fill=none stroke='{color}'/>", points.join(" "));
        legend += &format!("<b style='color:{color};margin-right:1em'>{name}</b>");
    }
    format!("<h2>{title}, over {end:.0} s</h2><div>{legend}</div><svg viewBox='-50 0 {} {HEIGHT}'>{shapes}</svg>", WIDTH + 50.0)
}
