//! The latest changes of the pods on nodes. What is derived from the cluster catches up with them instead of starting again.

use std::{collections::VecDeque, sync::Arc};

use crate::{node::NodeIndex, pod::PodInfo};

/// Catching up with more changes would take about as long as starting again.
const MAX_CHANGES: usize = 8192;

#[derive(Clone, Debug)]
pub enum Change {
    Assigned(Arc<PodInfo>),
    Unassigned(Arc<PodInfo>),
    /// A pod was nominated for the node, or is not nominated any longer.
    Nominations,
}

#[derive(Clone, Debug, Default)]
pub struct Journal {
    /// The position of the oldest change in `changes`.
    start: u64,
    changes: VecDeque<(NodeIndex, Change)>,
}

impl Journal {
    pub fn record(&mut self, node: NodeIndex, change: Change) {
        if self.changes.len() == MAX_CHANGES {
            self.changes.pop_front();
            self.start += 1;
        }
        self.changes.push_back((node, change));
    }

    /// Makes all readers start again, after a change that the journal cannot describe.
    pub fn interrupt(&mut self) {
        self.start = self.end() + 1;
        self.changes.clear();
    }

    /// The position of a reader that has seen everything.
    pub fn end(&self) -> u64 {
        self.start + self.changes.len() as u64
    }

    pub fn can_continue_from(&self, position: u64) -> bool {
        position >= self.start
    }

    pub fn since(&self, position: u64) -> impl Iterator<Item = &(NodeIndex, Change)> {
        assert!(self.can_continue_from(position), "a reader that has missed changes must start again");
        self.changes.range((position - self.start) as usize..)
    }
}
