//! Compiled CEL selectors. Each is evaluated once for a device, which keeps the result.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use trireme_cel::{CompileError, DeviceSelector, EvalError};

use super::{
    budget::{Abort, Budget},
    device::Device,
};

/// The cache starts again when its expressions are longer than this in all. One may have 10 KiB.
const MAX_SOURCE_BYTES: usize = 1 << 20;
const MAX_RESULTS_PER_DEVICE: usize = 64;
/// The cost of preparing a device for an evaluation.
const INPUT_STEPS: usize = 10;

#[derive(Debug)]
pub struct Selector {
    /// Never used again for another expression.
    number: u64,
    program: DeviceSelector,
}

impl Selector {
    pub fn matches(&self, device: &Device, budget: &Budget) -> Result<bool, Abort> {
        let mut results = device.selections.lock();
        if let Some((_, matches)) = results.iter().find(|(number, _)| *number == self.number) {
            return Ok(*matches);
        }
        budget.spend(INPUT_STEPS)?;
        let matches = budget.spend_on_cel(|left| self.program.matches(&device.input(), left)).map_err(|error| match error {
            EvalError::BudgetExhausted => Abort::OutOfSteps,
            other => Abort::Error(format!("CEL runtime error: {other}")),
        })?;
        if results.len() == MAX_RESULTS_PER_DEVICE {
            results.remove(0);
        }
        results.push((self.number, matches));
        Ok(matches)
    }
}

#[derive(Debug, Default)]
struct Compiled {
    by_source: HashMap<String, Result<Arc<Selector>, Arc<CompileError>>>,
    source_bytes: usize,
    next_number: u64,
}

/// Clones share the cache, as they share the devices.
#[derive(Clone, Debug, Default)]
pub struct SelectorCache(Arc<Mutex<Compiled>>);

impl SelectorCache {
    /// # Errors
    /// Why the expression does not compile.
    pub fn get(&self, source: &str) -> Result<Arc<Selector>, Arc<CompileError>> {
        let mut cache = self.0.lock();
        if let Some(known) = cache.by_source.get(source) {
            return known.clone();
        }
        if cache.source_bytes > MAX_SOURCE_BYTES {
            cache.by_source.clear();
            cache.source_bytes = 0;
        }
        cache.next_number += 1;
        let compiled = match DeviceSelector::compile(source) {
            Ok(program) => Ok(Arc::new(Selector { number: cache.next_number, program })),
            Err(error) => Err(Arc::new(error)),
        };
        cache.source_bytes += source.len();
        cache.by_source.insert(source.to_owned(), compiled.clone());
        compiled
    }
}
