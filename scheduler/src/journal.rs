//! The latest changes of the pods on nodes. What is derived from the cluster catches up with them instead of starting again.

use std::{collections::VecDeque, sync::Arc};

use crate::{node::NodeIndex, pod::PodInfo};

/// Catching up with more changes would take about as long as starting again.
const MAX_CHANGES: usize = 8192;
/// The journal keeps pods in memory after their deletion, when quotas no longer count them.
const MAX_BYTES: usize = 8 << 20;

#[derive(Clone, Debug)]
pub enum NodeChange {
    Assigned(Arc<PodInfo>),
    Unassigned(Arc<PodInfo>),
    /// A pod was nominated for the node, or is not nominated any longer.
    Nominations,
    /// The node's own devices, or their use.
    Devices,
    /// The node's taints, or whether it is cordoned.
    Taints,
}

impl NodeChange {
    fn size_bytes(&self) -> usize {
        match self {
            Self::Assigned(pod) | Self::Unassigned(pod) => pod.size_bytes,
            Self::Nominations | Self::Devices | Self::Taints => 0,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Journal {
    /// The position of the oldest change in `changes`.
    start: u64,
    changes: VecDeque<(NodeIndex, NodeChange)>,
    /// The size of all `changes`.
    size_bytes: usize,
    /// The position after the latest change of taints.
    after_taints: u64,
}

impl Journal {
    pub fn record(&mut self, node: NodeIndex, change: NodeChange) {
        if matches!(change, NodeChange::Taints) {
            self.after_taints = self.end() + 1;
        }
        self.size_bytes += change.size_bytes();
        self.changes.push_back((node, change));
        while (self.changes.len() > MAX_CHANGES || self.size_bytes > MAX_BYTES)
            && let Some((_, oldest)) = self.changes.pop_front()
        {
            self.size_bytes -= oldest.size_bytes();
            self.start += 1;
        }
    }

    /// Makes all readers start again, after a change that the journal cannot describe.
    pub fn interrupt(&mut self) {
        self.start = self.end() + 1;
        self.changes.clear();
        self.size_bytes = 0;
    }

    /// Whether the removal of a pod in this namespace is among the changes.
    pub fn has_removal_in(&self, namespace: &str) -> bool {
        self.changes.iter().any(|(_, change)| matches!(change, NodeChange::Unassigned(pod) if pod.namespace() == namespace))
    }

    /// The position of a reader that has seen everything.
    pub fn end(&self) -> u64 {
        self.start + self.changes.len() as u64
    }

    pub fn can_continue_from(&self, position: u64) -> bool {
        position >= self.start
    }

    pub fn have_taints_changed_since(&self, position: u64) -> bool {
        position < self.after_taints
    }

    pub fn since(&self, position: u64) -> impl Iterator<Item = &(NodeIndex, NodeChange)> {
        assert!(self.can_continue_from(position), "a reader that has missed changes must start again");
        self.changes.range((position - self.start) as usize..)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::{cluster::Cluster, node::NodeSpec};

    #[test]
    fn large_pods_do_not_pile_up_after_their_deletion() {
        let labels: serde_json::Map<_, _> = (0..10_000).map(|number| (format!("{number:050}"), "v".repeat(50).into())).collect();
        let pod =
            json!({ "metadata": { "namespace": "n", "name": "p", "uid": "u", "labels": labels }, "spec": { "containers": [] } });
        let pod = Arc::new(PodInfo::new(&serde_json::from_value(pod).unwrap(), &Arc::default()).unwrap());
        let mut cluster = Cluster::default();
        for _ in 0..10 {
            cluster.assign(&pod, "node");
            cluster.remove_pod(&pod.uid);
        }
        assert!(Arc::strong_count(&pod) <= 10, "{} copies of 1 MiB", Arc::strong_count(&pod));
        assert!(!cluster.journal.can_continue_from(0));
        assert_eq!(cluster.journal.since(cluster.journal.end() - 2).count(), 2);
    }

    #[test]
    fn readers_continue_after_a_cordon_but_not_after_a_new_label() {
        let cordoned = NodeSpec { unschedulable: true, ..NodeSpec::default() };
        let labelled = NodeSpec { labels: [("rack".to_owned(), "1".to_owned())].into(), ..cordoned.clone() };
        let can_continue = [cordoned, labelled].map(|spec| {
            let mut cluster = Cluster::default();
            cluster.set_node("node", Arc::default());
            let position = cluster.journal.end();
            cluster.set_node("node", Arc::new(spec));
            cluster.journal.can_continue_from(position)
        });
        assert_eq!(can_continue, [true, false]);
    }
}
