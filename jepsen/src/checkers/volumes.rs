//! Checks that no volume is written by two nodes: a pod of the StatefulSet gets another node only when its last one has ended it,
//! or has lost its power.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    finding::Finding,
    object_changes::{Change, changes, changes_below},
};
use crate::{
    history::Record,
    workloads::volumes::{POWER_KEYS, WRITER},
};

#[derive(Default)]
struct Past {
    /// The node of each pod that exists and has not ended.
    bound: BTreeMap<String, String>,
    /// Each volume, with a node that may write it.
    writers: BTreeSet<(String, String)>,
    /// For each node, the number of its last change, and whether it is off. A record whose response was lost can come late.
    power: BTreeMap<String, (u64, bool)>,
}

pub fn findings(records: &[Record]) -> Vec<Finding> {
    let prefix = records.iter().find_map(|record| if let Record::Round { prefix, .. } = record { Some(prefix) } else { None });
    let switches = prefix.map(|prefix| changes_below(records, &format!("{prefix}{POWER_KEYS}"))).unwrap_or_default();
    let mut switches = switches.iter().peekable();
    let mut past = Past::default();
    let mut found = Vec::new();
    for change in changes(records, "core/pods").iter().filter(|change| change.name.starts_with(WRITER)) {
        while let Some(switch) = switches.next_if(|switch| switch.revision() < change.revision()) {
            past.switch(switch.name, &switch.event.now.value);
        }
        if let Some(what) = past.change(change) {
            let what = format!("the volume of {} {what}, at revision {}", change.name, change.revision());
            found.push(Finding { evidence: vec![Record::Change(change.event.clone())], ..Finding::new("volumes", what) });
        }
    }
    found
}

impl Past {
    fn switch(&mut self, node: &str, value: &str) {
        let Some((Ok(number), power)) = value.split_once(' ').map(|(number, power)| (number.parse::<u64>(), power)) else {
            return;
        };
        if self.power.get(node).is_some_and(|(last, _)| *last >= number) {
            return;
        }
        self.power.insert(node.to_owned(), (number, power == "off"));
        self.writers.retain(|(_, writer)| writer != node);
        if power != "off" {
            self.writers.extend(self.bound.clone().into_iter().filter(|(_, bound)| bound == node));
        }
    }

    fn change(&mut self, change: &Change<'_>) -> Option<String> {
        let volume = change.name.to_owned();
        let pod = change.object.clone().or_else(|| change.previous())?;
        let node = pod["spec"]["nodeName"].as_str()?.to_owned();
        let phase = &pod["status"]["phase"];
        if phase == "Succeeded" || pod["status"]["containerStatuses"][0]["state"]["terminated"].is_object() {
            self.bound.remove(&volume);
            self.writers.remove(&(volume, node));
            return None;
        }
        // A controller has ended it. Its node may not know that.
        if change.object.is_none() || phase == "Failed" {
            self.bound.remove(&volume);
            return None;
        }
        if self.bound.insert(volume.clone(), node.clone()).is_some() {
            return None;
        }
        let other = self.writers.iter().find(|(written, writer)| *written == volume && *writer != node).cloned();
        if !self.power.get(&node).is_some_and(|(_, is_off)| *is_off) {
            self.writers.insert((volume, node.clone()));
        }
        other.map(|(_, other)| format!("went to {node} while {other} may still write it"))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::checkers::object_changes::samples::{change, change_of_key, round};

    /// The pod is on `a`, then come the steps, and then it is on `b`.
    fn is_found(steps: &[&str]) -> bool {
        let pod = |node: &str, phase: &str| Some(json!({ "spec": { "nodeName": node }, "status": { "phase": phase } }));
        let mut records = vec![round(), change("core/pods", "writer-0", 1, pod("a", "Running"), None)];
        for (step, revision) in steps.iter().zip(2..) {
            records.push(match *step {
                "ended" => change("core/pods", "writer-0", revision, pod("a", "Succeeded"), pod("a", "Running")),
                "collected" => change("core/pods", "writer-0", revision, pod("a", "Failed"), pod("a", "Running")),
                "removed" => change("core/pods", "writer-0", revision, None, pod("a", "Running")),
                power => {
                    let Record::Change(mut event) = change_of_key("round-1/power/a", revision, Some(json!(0)), None) else {
                        panic!()
                    };
                    event.now.value = power.to_owned();
                    Record::Change(event)
                }
            });
        }
        records.push(change("core/pods", "writer-0", 90, pod("b", "Pending"), None));
        !findings(&records).is_empty()
    }

    #[test]
    fn a_volume_moves_only_from_a_node_that_has_ended_its_pod_or_was_off() {
        assert!(is_found(&["collected", "removed"]), "only the node can say that a pod has ended");
        assert!(is_found(&["removed"]) && is_found(&["1 off", "2 on", "removed"]));
        assert!(is_found(&["1 off", "2 on", "1 off", "removed"]), "a late record counts for nothing");
        assert!(!is_found(&["ended", "removed"]) && !is_found(&["1 off", "removed"]) && !is_found(&["1 off", "removed", "2 on"]));
    }
}
