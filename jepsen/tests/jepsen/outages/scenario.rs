//! Runs an outage in the simulator, and reads its timeline.

use std::{fs, process::Command};

use serde_json::{Value, json};

use super::workloads::{Nodes, Workload};

/// The second in which each outage begins.
pub const BEGIN: u64 = 3;

#[derive(Clone, Debug)]
pub struct Outage {
    pub nodes: Nodes,
    pub workloads: Vec<Workload>,
    pub faults: Vec<Value>,
    pub container_start_seconds: u64,
    pub has_self_fencing: bool,
    pub seconds: u64,
    pub seed: u64,
}

impl Outage {
    pub fn new(nodes_per_zone: usize, workloads: &[Workload], faults: &[Value], seconds: u64) -> Self {
        let nodes = Nodes { per_zone: nodes_per_zone };
        Self {
            nodes,
            workloads: workloads.to_vec(),
            faults: faults.to_vec(),
            container_start_seconds: 1,
            has_self_fencing: false,
            seconds,
            seed: 1,
        }
    }

    pub fn run(&self) -> Timeline {
        self.run_without(&[])
    }

    pub fn run_as_kubernetes(&self) -> Timeline {
        self.run_without(&["zone-failover"])
    }

    fn run_without(&self, disabled: &[&str]) -> Timeline {
        let directory = tempfile::tempdir().unwrap();
        let write = |name: &str, objects: &[Value]| {
            let documents: Vec<String> = objects.iter().map(|object| format!("---\n{object}\n")).collect();
            fs::write(directory.path().join(name), documents.concat()).unwrap();
        };
        write("app.yaml", &self.workloads.iter().flat_map(|workload| workload.objects(self.nodes)).collect::<Vec<_>>());
        let mut changes = Vec::new();
        for workload in &self.workloads {
            let Some((second, object)) = workload.change(self.nodes, BEGIN) else { continue };
            let file = format!("{}.yaml", workload.name());
            write(&file, &[object]);
            changes.push(json!({ "at": format!("{second}s"), "manifests": [file] }));
        }
        let capacity = json!({ "cpu": "4", "memory": "16Gi" });
        let zones =
            ["a", "b", "c"].map(|name| json!({ "name": name, "masters": 1, "nodes": self.nodes.per_zone, "capacity": capacity }));
        let scenario = json!({
            "duration": format!("{}s", self.seconds), "containerStartTime": format!("{}s", self.container_start_seconds),
            "zones": zones, "manifests": ["app.yaml"], "disable": disabled, "faults": self.faults, "changes": changes,
            "selfFencing": self.has_self_fencing,
        });
        write("scenario.yaml", &[scenario]);
        let mut command = Command::new(env!("CARGO_BIN_EXE_trireme-jepsen"));
        command.current_dir(directory.path()).args([
            "simulate",
            "--scenario",
            "scenario.yaml",
            "--json",
            "--output",
            "logs",
            "--seed",
            &self.seed.to_string(),
        ]);
        let output = command.output().unwrap();
        assert!(output.status.success(), "{self:?}: {}", String::from_utf8_lossy(&output.stderr));
        let timeline: Value = serde_json::from_slice(&output.stdout).unwrap();
        let warnings = timeline["warnings"].to_string();
        assert!(!warnings.contains("panicked") && !warnings.contains("runs twice"), "{self:?}: {warnings}");
        let files = fs::read_dir(directory.path().join("logs")).unwrap();
        let logs = files.map(|file| fs::read_to_string(file.unwrap().path()).unwrap()).collect();
        Timeline { seconds: timeline["seconds"].as_array().unwrap().clone(), logs }
    }
}

/// `fields` are the kind of the fault, its victims and its parameters.
pub fn fault(at: u64, seconds: u64, mut fields: Value) -> Value {
    fields["at"] = json!(format!("{at}s"));
    fields["for"] = json!(format!("{seconds}s"));
    fields
}

pub struct Timeline {
    seconds: Vec<Value>,
    /// One for each machine.
    logs: Vec<String>,
}

impl Timeline {
    pub fn has_logged(&self, text: &str) -> bool {
        self.logs.iter().any(|log| log.contains(text))
    }

    /// For each second, to the workload's cluster IP and to its load balancer together.
    pub fn failed_requests(&self, workload: Workload) -> Vec<u64> {
        let count = |second: &Value, kind: &str| second["failedRequests"][format!("{}/{kind}/app", workload.name())].as_u64();
        self.seconds.iter().map(|second| count(second, "service").unwrap() + count(second, "loadbalancer").unwrap_or(0)).collect()
    }

    /// The names of the workload's running pods, with their nodes.
    pub fn pods(&self, workload: Workload, second: u64) -> Vec<(&str, &str)> {
        // The pod `app` only brings an image to its node.
        let prefix = format!("{}/app-", workload.name());
        let all = self.seconds[second as usize]["runningPods"].as_object().unwrap();
        all.iter().filter_map(|(pod, node)| Some((pod.strip_prefix(&prefix)?, node.as_str().unwrap()))).collect()
    }

    pub fn nodes(&self, workload: Workload, second: u64) -> Vec<&str> {
        let mut nodes: Vec<&str> = self.pods(workload, second).into_iter().map(|(_, node)| node).collect();
        nodes.sort_unstable();
        nodes
    }

    /// How many pods too few were running, summed over all seconds.
    pub fn missing_pod_seconds(&self, workload: Workload, replicas: usize) -> u64 {
        (0..self.seconds.len() as u64).map(|second| replicas.saturating_sub(self.pods(workload, second).len()) as u64).sum()
    }

    pub fn ready_replicas(&self, workload: Workload, second: u64) -> Option<u64> {
        let kind = if workload == Workload::State { "statefulset" } else { "deployment" };
        self.seconds[second as usize]["replicas"][format!("{}/{kind}/app", workload.name())]["ready"].as_u64()
    }
}
