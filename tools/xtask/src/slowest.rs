//! The slowest crates and tests, from the reports that cargo and nextest have left behind.

use std::{fs, path::Path};

use anyhow::{Context, Result};
use serde_json::Value;

use crate::workspace;

const SHOWN_ROWS: usize = 20;

/// What took how many seconds.
type Timing = (String, f64);

/// # Errors
/// When a report has an unknown format.
pub fn run() -> Result<()> {
    let metadata = workspace::metadata(&["--no-deps"])?;
    let target = Path::new(metadata["target_directory"].as_str().context("cargo metadata names no target directory")?);
    match fs::read_to_string(target.join("cargo-timings/cargo-timing.html")) {
        Ok(page) => print("crates", crates(&page)?),
        Err(_) => println!("No times of crates: run `cargo build --timings` first."),
    }
    // Nextest ignores CARGO_TARGET_DIR for its reports.
    match fs::read_to_string(workspace::root().join("target/nextest/default/junit.xml")) {
        Ok(report) => print("tests", tests(&report)),
        Err(_) => println!("No times of tests: run `make test` with cargo-nextest first."),
    }
    Ok(())
}

fn print(what: &str, mut timings: Vec<Timing>) {
    timings.sort_by(|(_, left), (_, right)| right.total_cmp(left));
    let total_seconds: f64 = timings.iter().map(|(_, seconds)| seconds).sum();
    println!("\nThe slowest of {} {what}, which add up to {total_seconds:.0} s:", timings.len());
    for (name, seconds) in timings.iter().take(SHOWN_ROWS) {
        println!("{seconds:6.0} s  {name}");
    }
}

/// Stable cargo writes its timings only as a page, with the data in a script.
fn crates(page: &str) -> Result<Vec<Timing>> {
    let (_, rest) = page.split_once("const UNIT_DATA = ").context("cargo's page of timings has no UNIT_DATA")?;
    let units = serde_json::Deserializer::from_str(rest).into_iter::<Vec<Value>>().next().context("UNIT_DATA is empty")??;
    let mut timings = Vec::new();
    for unit in units {
        let name =
            format!("{} {}", unit["name"].as_str().unwrap_or_default(), unit["target"].as_str().unwrap_or_default().trim());
        timings.push((name.trim_end().to_owned(), unit["duration"].as_f64().unwrap_or_default()));
    }
    Ok(timings)
}

/// Reads a JUnit report. The output of tests is escaped there, so it contains no tags.
fn tests(report: &str) -> Vec<Timing> {
    report.split("<testcase").skip(1).filter_map(test_case).collect()
}

fn test_case(tag: &str) -> Option<Timing> {
    let name = format!("{} {}", attribute(tag, "classname")?, attribute(tag, "name")?);
    Some((name, attribute(tag, "time")?.parse().ok()?))
}

fn attribute<'a>(tag: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = tag.split_once(&format!(" {name}=\""))?;
    rest.split_once('"').map(|(value, _)| value)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_reports_are_read() {
        let page = r#"<script>const UNIT_DATA = [{"name": "a", "target": "", "duration": 1.5},
            {"name": "a", "target": " lib (test)", "duration": 2}]; const CONCURRENCY_DATA = [];"#;
        assert_eq!(crates(page).unwrap(), [("a".to_owned(), 1.5), ("a lib (test)".to_owned(), 2.0)]);
        assert_eq!(crates("<html>").unwrap_err().to_string(), "cargo's page of timings has no UNIT_DATA");
        let report =
            r#"<testsuite name="a"><testcase name="b::c" classname="a" timestamp="2027-01-01" time="0.25"/></testsuite>"#;
        assert_eq!(super::tests(report), [("a b::c".to_owned(), 0.25)]);
    }
}
