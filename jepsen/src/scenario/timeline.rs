//! The result of a scenario, second by second.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    time::Duration,
};

use comfy_table::{Table, presets::NOTHING};
use serde::Serialize;

use super::{
    file::PlannedFault,
    replicas::Workloads,
    running::RunningPods,
    traffic::{Failures, REQUESTS_PER_SECOND},
};

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Timeline {
    pub seed: u64,
    pub trace: String,
    /// To each address of a Service.
    pub requests_per_second: u32,
    pub seconds: Vec<Second>,
    /// In all seconds together.
    pub failed_requests: BTreeMap<String, u64>,
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Second {
    pub second: u64,
    /// Those that are active at some time in this second.
    pub faults: Vec<String>,
    /// `None` while the API is unavailable.
    pub replicas: Option<Workloads>,
    pub running_pods: RunningPods,
    pub failed_requests: Failures,
}

impl Second {
    fn is_like(&self, other: &Self) -> bool {
        self.faults == other.faults && self.replicas == other.replicas && self.failed_requests == other.failed_requests
    }
}

impl Timeline {
    pub fn new(
        seed: u64,
        faults: &[PlannedFault],
        replicas: Vec<Option<Workloads>>,
        running: Vec<RunningPods>,
        requests: Vec<Failures>,
        warnings: Vec<String>,
    ) -> Self {
        let mut seconds = Vec::new();
        let mut totals = BTreeMap::new();
        for (second, ((replicas, running_pods), failed_requests)) in (0..).zip(replicas.into_iter().zip(running).zip(requests)) {
            for (target, failed) in &failed_requests {
                *totals.entry(target.clone()).or_default() += u64::from(*failed);
            }
            let active =
                faults.iter().filter(|fault| fault.at.as_secs() == second || fault.is_active(Duration::from_secs(second)));
            seconds.push(Second {
                second,
                faults: active.map(ToString::to_string).collect(),
                replicas,
                running_pods,
                failed_requests,
            });
        }
        Self { seed, trace: String::new(), requests_per_second: REQUESTS_PER_SECOND, seconds, failed_requests: totals, warnings }
    }

    /// Seconds in which nothing changes share a row.
    fn table(&self) -> Table {
        let readings = self.seconds.iter().filter_map(|second| second.replicas.as_ref());
        let workloads: BTreeSet<&String> = readings.flat_map(Workloads::keys).collect();
        let mut header = vec!["SECOND".to_owned()];
        header.extend(workloads.iter().map(|name| format!("READY\n{name}")));
        header.extend(self.failed_requests.keys().map(|name| format!("FAILED\n{name}")));
        header.push("FAULTS".to_owned());
        let mut table = Table::new();
        table.load_style(NOTHING).set_width(u16::MAX).set_header(header);
        for same in self.seconds.chunk_by(Second::is_like) {
            let first = &same[0];
            let last = &same[same.len() - 1];
            let mut row =
                vec![if same.len() == 1 { first.second.to_string() } else { format!("{}-{}", first.second, last.second) }];
            for name in &workloads {
                row.push(match &first.replicas {
                    Some(replicas) => replicas.get(*name).map(ToString::to_string).unwrap_or_default(),
                    None => "no API".to_owned(),
                });
            }
            row.extend(first.failed_requests.values().map(ToString::to_string));
            row.push(first.faults.join("; "));
            table.add_row(row);
        }
        table
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}\n", self.table().trim_fmt())?;
        let sent = u64::from(self.requests_per_second) * self.seconds.len() as u64;
        for (target, failed) in &self.failed_requests {
            writeln!(f, "{target}: {failed} of {sent} requests failed.")?;
        }
        for warning in &self.warnings {
            writeln!(f, "Warning: {warning}")?;
        }
        Ok(())
    }
}
