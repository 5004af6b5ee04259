//! The columns of `kubectl get pods`.

use std::collections::HashSet;

use jiff::Timestamp;
use serde_json::Value;
use trireme_schema::json::Json;

use super::{amounts::is_sidecar, status::is_finished};
use crate::cells::{self, NONE, TableColumn, true_conditions};

/// What the columns read. A list may have 150,000 pods, and these fields are a small part of each.
pub const FIELDS: &[&str] = &[
    "apiVersion",
    "kind",
    "metadata.name",
    "metadata.creationTimestamp",
    "metadata.deletionTimestamp",
    "spec.nodeName",
    "spec.containers.name",
    "spec.initContainers.name",
    "spec.initContainers.restartPolicy",
    "spec.readinessGates",
    "status.phase",
    "status.reason",
    "status.podIP",
    "status.nominatedNodeName",
    "status.conditions.type",
    "status.conditions.status",
    "status.conditions.reason",
    "status.initContainerStatuses.name",
    "status.initContainerStatuses.ready",
    "status.initContainerStatuses.started",
    "status.initContainerStatuses.restartCount",
    "status.initContainerStatuses.state",
    "status.initContainerStatuses.lastState",
    "status.containerStatuses.name",
    "status.containerStatuses.ready",
    "status.containerStatuses.started",
    "status.containerStatuses.restartCount",
    "status.containerStatuses.state",
    "status.containerStatuses.lastState",
];

pub fn columns() -> [TableColumn; 9] {
    [
        cells::name(),
        cells::column("Ready", "Containers that are ready, of those that should run.", |pod| Progress::of(pod).ready()),
        cells::column("Status", "Phase of the pod, or the reason that matters most.", |pod| Progress::of(pod).status()),
        cells::timed("Restarts", "Restarts of containers, and the time of the last.", |pod, now| Progress::of(pod).restarts(now)),
        cells::age(),
        cells::text_or("IP", "status.podIP", NONE).wide(),
        cells::text_or("Node", "spec.nodeName", NONE).wide(),
        cells::text_or("Nominated Node", "status.nominatedNodeName", NONE).wide(),
        cells::column("Readiness Gates", "Readiness gates that are true, of those the pod has.", readiness_gates).wide(),
    ]
}

/// How far a pod has come, by the statuses of its containers.
struct Progress<'a> {
    pod: &'a Value,
    sidecars: HashSet<&'a str>,
    /// The init containers that have succeeded, or run as sidecars.
    passed: &'a [Value],
    /// The init container after those.
    blocking: Option<&'a Value>,
    /// The main containers, once the pod is initialized.
    main: Option<&'a [Value]>,
}

impl<'a> Progress<'a> {
    fn of(pod: &'a Value) -> Self {
        let sidecars = pod.at("spec.initContainers").items().iter().filter(|container| is_sidecar(container));
        let sidecars: HashSet<&str> = sidecars.map(|container| container["name"].text()).collect();
        let init = pod.at("status.initContainerStatuses").items();
        let has_passed =
            |status: &&Value| has_succeeded(status) || status["started"].flag() && sidecars.contains(status["name"].text());
        let (passed, rest) = init.split_at(init.iter().take_while(has_passed).count());
        let is_initialized = rest.is_empty() || true_conditions(pod).contains("Initialized");
        Self {
            pod,
            sidecars,
            passed,
            blocking: rest.first(),
            main: is_initialized.then(|| pod.at("status.containerStatuses").items()),
        }
    }

    fn running(&self) -> usize {
        self.main.into_iter().flatten().filter(|status| status["ready"].flag() && status.has("state.running")).count()
    }

    fn ready(&self) -> String {
        let sidecars = self.passed.iter().filter(|status| status["ready"].flag() && !has_succeeded(status)).count();
        format!("{}/{}", sidecars + self.running(), self.sidecars.len() + self.pod.at("spec.containers").items().len())
    }

    fn status(&self) -> String {
        let status = &self.pod["status"];
        let is_gated =
            status["conditions"].items().iter().any(|it| it["type"] == "PodScheduled" && it["reason"] == "SchedulingGated");
        let of_pod = if is_gated { "SchedulingGated" } else { status.get("reason").unwrap_or(&status["phase"]).text() };
        match self.pod.has("metadata.deletionTimestamp") {
            true if status["reason"] == "NodeLost" => "Unknown".to_owned(),
            true if !is_finished(self.pod) => "Terminating".to_owned(),
            _ => self.main_status().or_else(|| self.init_status()).unwrap_or_else(|| of_pod.to_owned()),
        }
    }

    fn init_status(&self) -> Option<String> {
        let count = || format!("{}/{}", self.passed.len(), self.pod.at("spec.initContainers").items().len());
        Some(format!("Init:{}", reason(self.blocking?).filter(|reason| reason != "PodInitializing").unwrap_or_else(count)))
    }

    fn main_status(&self) -> Option<String> {
        let first = self.main?.iter().find_map(reason)?;
        let failed = self.main?.iter().find(|status| status.at("state.terminated.exitCode").int() != 0);
        match (first.as_str(), self.running(), failed) {
            ("Completed", 1.., _) if true_conditions(self.pod).contains("Ready") => Some("Running".to_owned()),
            ("Completed", _, Some(failed)) => reason(failed),
            ("Completed", 1.., None) => Some("NotReady".to_owned()),
            _ => Some(first),
        }
    }

    fn restarts(&self, now: Timestamp) -> String {
        let init = self.passed.iter().chain(self.blocking);
        let counted = init.filter(|status| self.main.is_none() || self.sidecars.contains(status["name"].text()));
        let counted = counted.chain(self.main.unwrap_or_default());
        let count: i64 = counted.clone().map(|status| status["restartCount"].int()).sum();
        match counted.map(|status| status.at("lastState.terminated.finishedAt")).max_by_key(|time| time.text()) {
            Some(last) if count != 0 && !last.is_null() => format!("{count} ({} ago)", cells::since(last, now)),
            _ => count.to_string(),
        }
    }
}

fn has_succeeded(status: &Value) -> bool {
    status.at("state.terminated.exitCode") == 0
}

/// Why a container does not run.
fn reason(status: &Value) -> Option<String> {
    let end = status.at("state.terminated");
    let given = status.at("state.waiting.reason").as_str().or(end["reason"].as_str()).map(str::to_owned);
    given
        .or_else(|| Some(format!("Signal:{}", end.get("signal")?)))
        .or_else(|| Some(format!("ExitCode:{}", end.get("exitCode")?)))
}

fn readiness_gates(pod: &Value) -> String {
    let gates = pod.at("spec.readinessGates").items();
    if gates.is_empty() {
        return NONE.to_owned();
    }
    let conditions = true_conditions(pod);
    format!("{}/{}", gates.iter().filter(|gate| conditions.contains(gate["conditionType"].text())).count(), gates.len())
}
