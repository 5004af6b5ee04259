//! How much of a node its pods may use: the capacity, less the reservations and the hard eviction thresholds. No I/O.

use std::{collections::BTreeMap, str::FromStr};

use k8s_openapi::api::core::v1::Node;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use trireme_placement::nodes::is_extended;
use trireme_primitives::quantity::Quantity;

use super::eviction_thresholds::{EvictionThresholds, Signal};

/// A node's resources.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    pub cpu_millis: u64,
    pub memory_bytes: u64,
    pub ephemeral_storage_bytes: u64,
}

impl Capacity {
    /// What is left after the reservations.
    pub fn without(self, reservations: [&ResourceAmounts; 2]) -> Self {
        reservations.into_iter().fold(self, |left, reserved| left.minus(reserved.resolve(self, Self::default())))
    }

    /// What the pods of a node with this capacity may request.
    pub fn allocatable(self, reservations: [&ResourceAmounts; 2], thresholds: &EvictionThresholds) -> Self {
        self.without(reservations).minus(Self {
            cpu_millis: 0,
            memory_bytes: thresholds.reserved(Signal::MemoryAvailable, self.memory_bytes),
            ephemeral_storage_bytes: thresholds.reserved(Signal::NodefsAvailable, self.ephemeral_storage_bytes),
        })
    }

    fn minus(self, other: Self) -> Self {
        Self {
            cpu_millis: self.cpu_millis.saturating_sub(other.cpu_millis),
            memory_bytes: self.memory_bytes.saturating_sub(other.memory_bytes),
            ephemeral_storage_bytes: self.ephemeral_storage_bytes.saturating_sub(other.ephemeral_storage_bytes),
        }
    }
}

/// Amounts in the notation of the kubelet's `--kube-reserved`, and percentages: `cpu=500m,memory=10%`. Of two amounts for one
/// resource, the last counts.
#[derive(Clone, Debug, Default)]
pub struct ResourceAmounts {
    text: String,
    cpu_millis: Option<Amount>,
    memory_bytes: Option<Amount>,
    ephemeral_storage_bytes: Option<Amount>,
}

#[derive(Clone, Copy, Debug)]
enum Amount {
    Fixed(u64),
    Percent(f64),
}

impl ResourceAmounts {
    /// The amounts as numbers. Percentages refer to `whole`. Resources that are not named are taken from `unnamed`.
    pub fn resolve(&self, whole: Capacity, unnamed: Capacity) -> Capacity {
        let resolve = |amount, field: fn(Capacity) -> u64| match amount {
            Some(Amount::Fixed(amount)) => amount,
            Some(Amount::Percent(percent)) => (field(whole) as f64 * percent / 100.0) as u64,
            None => field(unnamed),
        };
        Capacity {
            cpu_millis: resolve(self.cpu_millis, |capacity| capacity.cpu_millis),
            memory_bytes: resolve(self.memory_bytes, |capacity| capacity.memory_bytes),
            ephemeral_storage_bytes: resolve(self.ephemeral_storage_bytes, |capacity| capacity.ephemeral_storage_bytes),
        }
    }
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ParseAmountsError {
    #[error("`{pair}` is not of the form resource=quantity")]
    NotAPair { pair: String },
    #[error("unknown resource `{name}`; valid resources are cpu, memory, ephemeral-storage")]
    UnknownResource { name: String },
    #[error("`{amount}` is not a percentage from 0% to 100%")]
    InvalidPercentage { amount: String },
    #[error("`{amount}` is not an amount such as 4, 500m, 8Gi or 25%")]
    InvalidQuantity { amount: String },
    #[error("`{amount}` is negative")]
    Negative { amount: String },
}

impl FromStr for ResourceAmounts {
    type Err = ParseAmountsError;

    fn from_str(text: &str) -> Result<Self, ParseAmountsError> {
        let mut amounts = Self { text: text.to_owned(), ..Self::default() };
        for pair in text.split(',').map(str::trim).filter(|pair| !pair.is_empty()) {
            let (name, amount) = pair.split_once('=').ok_or_else(|| ParseAmountsError::NotAPair { pair: pair.to_owned() })?;
            match name {
                "cpu" => amounts.cpu_millis = Some(parse_amount(amount, Quantity::millis)?),
                "memory" => amounts.memory_bytes = Some(parse_amount(amount, Quantity::value)?),
                "ephemeral-storage" => amounts.ephemeral_storage_bytes = Some(parse_amount(amount, Quantity::value)?),
                _ => return Err(ParseAmountsError::UnknownResource { name: name.to_owned() }),
            }
        }
        Ok(amounts)
    }
}

fn parse_amount(text: &str, unit: fn(Quantity) -> i64) -> Result<Amount, ParseAmountsError> {
    if let Some(number) = text.strip_suffix('%') {
        let percent = number.parse().ok().filter(|percent| (0.0..=100.0).contains(percent));
        return percent.map(Amount::Percent).ok_or_else(|| ParseAmountsError::InvalidPercentage { amount: text.to_owned() });
    }
    let quantity = Quantity::parse(text).map_err(|_| ParseAmountsError::InvalidQuantity { amount: text.to_owned() })?;
    u64::try_from(unit(quantity)).map(Amount::Fixed).map_err(|_| ParseAmountsError::Negative { amount: text.to_owned() })
}

impl Serialize for ResourceAmounts {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&self.text)
    }
}

/// The patch that makes the extended resources in a Node's capacity allocatable, and no others. `None` if they are. The resources
/// of device plug-ins are left alone, as only their healthy devices are allocatable.
pub fn extended_resources_patch(node: &Node, is_of_plugin: impl Fn(&str) -> bool) -> Option<Value> {
    let status = node.status.as_ref()?;
    let none = BTreeMap::new();
    let [capacity, allocatable] = [&status.capacity, &status.allocatable].map(|amounts| amounts.as_ref().unwrap_or(&none));
    let differs = |name: &&String| is_extended(name) && !is_of_plugin(name) && capacity.get(*name) != allocatable.get(*name);
    let names = capacity.keys().chain(allocatable.keys()).filter(differs);
    let changes: Map<String, Value> = names.map(|name| (name.clone(), json!(capacity.get(name)))).collect();
    (!changes.is_empty()).then(|| json!({ "status": { "allocatable": changes } }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservations_and_thresholds_are_not_allocatable() {
        let capacity = Capacity { cpu_millis: 4000, memory_bytes: 8192, ephemeral_storage_bytes: 1000 };
        for (kube, system, thresholds, expected) in [
            ("", "", "", (4000, 8192, 1000)),
            ("cpu=500m,memory=1Ki", "cpu=1,memory=25%", "", (2500, 5120, 1000)),
            ("ephemeral-storage=500", "", "memory.available<192,nodefs.available<10%", (4000, 8000, 400)),
            ("cpu=1,cpu=5", "", "", (0, 8192, 1000)),
        ] {
            let left = capacity.allocatable([&kube.parse().unwrap(), &system.parse().unwrap()], &thresholds.parse().unwrap());
            assert_eq!((left.cpu_millis, left.memory_bytes, left.ephemeral_storage_bytes), expected, "{kube}");
        }
    }

    #[test]
    fn invalid_amounts_are_refused() {
        for text in ["cpu", "gpu=1", "cpu=-1", "memory=much", "memory=101%", "memory=NaN%"] {
            text.parse::<ResourceAmounts>().expect_err(text);
        }
    }
}
