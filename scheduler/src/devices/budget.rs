//! The bounds of the search for devices. They count steps instead of time, so that the same input gives the same result.
//! A step is a look at one device or slice, or one unit of CEL's cost.

use std::cell::Cell;

/// For all nodes in one attempt to schedule a pod. 15,000 nodes of 8 devices need less than half of it.
const MAX_STEPS_PER_ATTEMPT: u64 = 10_000_000;
/// For the search on one node, without the cost of CEL, which has its own limit for each evaluation.
const MAX_STEPS_PER_NODE: u64 = 200_000;

/// Why a search has ended without a result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Abort {
    OutOfSteps,
    /// The pod must not be scheduled to any node.
    Error(String),
}

#[derive(Debug)]
pub struct Budget {
    attempt: Cell<u64>,
    node: Cell<u64>,
}

impl Default for Budget {
    fn default() -> Self {
        Self { attempt: Cell::new(MAX_STEPS_PER_ATTEMPT), node: Cell::new(0) }
    }
}

impl Budget {
    pub fn start_node(&self) {
        self.node.set(MAX_STEPS_PER_NODE);
    }

    pub fn spend(&self, steps: usize) -> Result<(), Abort> {
        for left in [&self.attempt, &self.node] {
            left.set(left.get().saturating_sub(steps as u64));
        }
        if self.is_used_up() || self.node.get() == 0 { Err(Abort::OutOfSteps) } else { Ok(()) }
    }

    /// `evaluate` takes its cost off what is left for the attempt.
    pub fn spend_on_cel<T>(&self, evaluate: impl FnOnce(&mut u64) -> T) -> T {
        let mut left = self.attempt.get();
        let result = evaluate(&mut left);
        self.attempt.set(left);
        result
    }

    /// Whether no further node is searched.
    pub fn is_used_up(&self) -> bool {
        self.attempt.get() == 0
    }
}
