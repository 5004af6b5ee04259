//! What clients saw during a drill, as text with a plot. No I/O.

use std::fmt::Write;

use kube::ResourceExt;
use trireme_placement::zones::{CALLS_PER_SECOND, Drill, DrillStatus, FailedSecond};
use trireme_primitives::plural::counted;

const BAR_WIDTH: u32 = 40;

/// Who would call what.
pub fn plan(drill: &Drill) -> String {
    format!("The drill could run now. {}", clients(&drill.status))
}

fn clients(status: &DrillStatus) -> String {
    let services: Vec<&str> = status.targets.iter().map(|target| target.service.as_str()).collect();
    if services.is_empty() {
        return "No Service has an endpoint in the zone, so there is nothing to call.".to_owned();
    }
    format!("The client is {}, with {CALLS_PER_SECOND} connections a second to each of: {}", status.observer, services.join(", "))
}

/// A line for each second in which calls failed, and one for each stretch in which none did.
pub fn report(drill: &Drill) -> String {
    let status = &drill.status;
    let calls = CALLS_PER_SECOND * u32::try_from(status.targets.len()).unwrap_or(0);
    let mut text = format!("{}: {:?}. {}.\n{}\n", drill.name_any(), status.phase, status.message, clients(status));
    if calls == 0 {
        return text.trim_end().to_owned();
    }
    // Writing to a String cannot fail.
    let _ = writeln!(text, "\n{:>11} {:>6}  . succeeded, X failed", "SECOND", "FAILED");
    let end = status.ended_at_second.unwrap_or(u32::MAX);
    let mut second = 0;
    while second < status.observed_seconds {
        if second == end {
            text.push_str("the zone is connected again\n");
        }
        let next_failure = status.failures.iter().find(|failure| failure.second >= second);
        if let Some(failure) = next_failure.filter(|failure| failure.second == second) {
            let _ = writeln!(
                text,
                "{second:>11} {:>6}  {} {}",
                failure.failed,
                bar(failure.failed, calls),
                failed_services(status, failure)
            );
            second += 1;
        } else {
            let limits = [next_failure.map(|failure| failure.second), (second < end).then_some(end)];
            let next = limits.into_iter().flatten().fold(status.observed_seconds, u32::min);
            let seconds = if next == second + 1 { second.to_string() } else { format!("{second}-{}", next - 1) };
            let _ = writeln!(text, "{seconds:>11} {:>6}  {}", 0, bar(0, calls));
            second = next;
        }
    }
    let failed: u64 = status.failures.iter().map(|failure| u64::from(failure.failed)).sum();
    let all = u64::from(calls) * u64::from(status.observed_seconds);
    let _ = write!(text, "\n{failed} of {all} calls failed, in {}.", counted(status.failures.len(), "second"));
    text
}

fn bar(failed: u32, calls: u32) -> String {
    let marks = (failed.min(calls) * BAR_WIDTH).div_ceil(calls);
    ".".repeat((BAR_WIDTH - marks) as usize) + &"X".repeat(marks as usize)
}

fn failed_services(status: &DrillStatus, failure: &FailedSecond) -> String {
    let targets = failure.targets.iter().filter_map(|position| status.targets.get(usize::from(*position)));
    targets.map(|target| target.service.as_str()).collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_report_has_every_second() {
        let status = json!({
            "phase": "Completed", "message": "The zone b was cut off for 1m", "observer": "node-1", "endedAtSecond": 60,
            "targets": [{ "service": "n/web", "address": "10.96.0.7:80" }], "observedSeconds": 75,
            "failures": [{ "second": 1, "failed": 3, "targets": [0] }, { "second": 2, "failed": 1, "targets": [0] }],
        });
        let drill = serde_json::from_value(json!({ "metadata": { "name": "d" }, "status": status })).unwrap();
        let expected = "\
d: Completed. The zone b was cut off for 1m.
The client is node-1, with 10 connections a second to each of: n/web

     SECOND FAILED  . succeeded, X failed
          0      0  ........................................
          1      3  ............................XXXXXXXXXXXX n/web
          2      1  ....................................XXXX n/web
       3-59      0  ........................................
the zone is connected again
      60-74      0  ........................................

4 of 750 calls failed, in 2 seconds.";
        assert_eq!(report(&drill), expected);
    }
}
