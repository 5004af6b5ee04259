//! Amounts of resources as integers, so that filters and scores need no parsing.

use std::{collections::BTreeMap, sync::Arc};

use trireme_primitives::{pod_resources::Amounts, quantity::Quantity};

/// Larger amounts are reduced to this, so that the sum over all pods of a node fits `i64`.
const MAX_AMOUNT: i64 = 1 << 53;

/// Requested, used or allocatable resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources {
    pub cpu_milli: i64,
    pub memory_bytes: i64,
    pub ephemeral_bytes: i64,
    /// Extended resources and huge pages in whole units, by name.
    pub extended: BTreeMap<Arc<str>, i64>,
}

impl Resources {
    /// The requests of a pod, rounded up.
    pub fn requested(amounts: &Amounts) -> Self {
        Self::capped(amounts, MAX_AMOUNT)
    }

    /// The allocatable resources of a node, without its maximum number of pods. The lower cap ensures that a capped request never
    /// fits.
    pub fn allocatable(amounts: &Amounts) -> Self {
        Self::capped(amounts, MAX_AMOUNT - 1)
    }

    fn capped(amounts: &Amounts, cap: i64) -> Self {
        let mut resources = Self::default();
        for (name, amount) in amounts {
            let value = amount.value().clamp(0, cap);
            match name.as_str() {
                "cpu" => resources.cpu_milli = amount.millis().clamp(0, cap),
                "memory" => resources.memory_bytes = value,
                "ephemeral-storage" => resources.ephemeral_bytes = value,
                "pods" => {}
                other => {
                    resources.extended.insert(other.into(), value);
                }
            }
        }
        resources
    }

    pub fn get(&self, name: &str) -> i64 {
        match name {
            "cpu" => self.cpu_milli,
            "memory" => self.memory_bytes,
            "ephemeral-storage" => self.ephemeral_bytes,
            other => self.extended.get(other).copied().unwrap_or(0),
        }
    }

    pub fn add(&mut self, other: &Self) {
        self.combine(other, 1);
    }

    pub fn subtract(&mut self, other: &Self) {
        self.combine(other, -1);
    }

    fn combine(&mut self, other: &Self, sign: i64) {
        self.cpu_milli += sign * other.cpu_milli;
        self.memory_bytes += sign * other.memory_bytes;
        self.ephemeral_bytes += sign * other.ephemeral_bytes;
        for (name, amount) in &other.extended {
            let sum = self.extended.entry(Arc::clone(name)).or_default();
            *sum += sign * amount;
            if *sum == 0 {
                self.extended.remove(name);
            }
        }
    }

    /// Whether any amount is smaller than in `other`.
    pub fn any_below(&self, other: &Self) -> bool {
        self.cpu_milli < other.cpu_milli
            || self.memory_bytes < other.memory_bytes
            || self.ephemeral_bytes < other.ephemeral_bytes
            || other.extended.iter().any(|(name, amount)| self.extended.get(name).copied().unwrap_or(0) < *amount)
    }
}

/// Parses a node's amounts. Invalid ones are left out.
pub fn parse_amounts<'a>(texts: impl IntoIterator<Item = (&'a String, &'a str)>) -> Amounts {
    texts.into_iter().filter_map(|(name, text)| Some((name.clone(), Quantity::parse(text).ok()?))).collect()
}
