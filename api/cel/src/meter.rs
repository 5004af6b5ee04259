//! The limits of one evaluation.
//!
//! Kubernetes' cost alone bounds neither time nor memory: comparing two huge objects or doubling a list costs 1. So the meter also
//! counts *work*, roughly the bytes that are read or allocated, and an evaluation pays the higher of the two.

use std::cell::Cell;

use crate::error::{EvalError, Evaluated};

/// Kubernetes' `PerCallLimit`.
const MAX_CALL_COST: u64 = 1_000_000;
/// With this rate one evaluation allocates about 64 MB at most.
pub(crate) const WORK_PER_COST: u64 = 64;
/// The work of evaluating one node or of looking at one value.
pub(crate) const STEP_WORK: usize = 12;
/// The work of keeping one item in a list.
pub(crate) const ITEM_WORK: usize = 32;
/// The work of keeping one entry in a map.
pub(crate) const ENTRY_WORK: usize = 160;

pub(crate) struct Meter {
    cost: Cell<u64>,
    work: Cell<u64>,
    limit: u64,
}

impl Meter {
    pub fn new(budget: u64) -> Self {
        Meter { cost: Cell::new(0), work: Cell::new(0), limit: budget.min(MAX_CALL_COST) }
    }

    pub fn spent(&self) -> u64 {
        self.cost.get().max(self.work.get() / WORK_PER_COST)
    }

    pub fn cost(&self, cost: u64) -> Evaluated<()> {
        self.cost.set(self.cost.get().saturating_add(cost));
        if self.cost.get() > self.limit { Err(EvalError::CallLimit) } else { Ok(()) }
    }

    pub fn work(&self, work: usize) -> Evaluated<()> {
        // Refused work is never done, so the caller's budget does not pay for it.
        let too_much = (self.limit + 1) * WORK_PER_COST;
        self.work.set(self.work.get().saturating_add(work as u64).min(too_much));
        if self.work.get() == too_much { Err(EvalError::CallLimit) } else { Ok(()) }
    }

    /// Counts a pass over bytes that is as fast as comparing memory.
    pub fn scan(&self, bytes: usize) -> Evaluated<()> {
        self.work(bytes / 16)
    }
}
