//! Consumable capacity: how much of a device one allocation takes (KEP-5075).

use k8s_openapi::{api::resource::v1::DeviceCapacity, apimachinery::pkg::api::resource::Quantity as QuantityText};
use trireme_primitives::quantity::{Format, Quantity};

/// The API server refuses invalid quantities.
pub fn amount(text: &QuantityText) -> Quantity {
    Quantity::parse(&text.0).unwrap_or_default()
}

#[derive(Debug)]
enum Policy {
    Any,
    Range {
        min: Quantity,
        max: Option<Quantity>,
        step: Option<Quantity>,
    },
    /// In ascending order.
    Values(Vec<Quantity>),
}

#[derive(Debug)]
pub struct Capacity {
    pub total: Quantity,
    /// What a request takes that does not name this capacity.
    default: Quantity,
    policy: Policy,
}

impl Capacity {
    pub fn new(capacity: &DeviceCapacity) -> Self {
        let total = amount(&capacity.value);
        let Some(given) = &capacity.request_policy else { return Self { total, default: total, policy: Policy::Any } };
        let policy = match (&given.valid_range, given.valid_values.as_deref()) {
            (Some(range), _) => Policy::Range {
                min: amount(&range.min),
                max: range.max.as_ref().map(amount),
                step: range.step.as_ref().map(amount),
            },
            (None, Some(values @ [_, ..])) => Policy::Values(values.iter().map(amount).collect()),
            (None, _) => Policy::Any,
        };
        Self { total, default: given.default.as_ref().map_or(total, amount), policy }
    }

    /// The request, rounded up to what the policy allows. `None` if it allows nothing that large.
    pub fn consumed_by(&self, requested: Option<Quantity>) -> Option<Quantity> {
        let Some(requested) = requested else { return Some(self.default) };
        match &self.policy {
            Policy::Any => Some(requested.max(Quantity::ZERO)),
            Policy::Values(values) => values.iter().copied().find(|value| requested <= *value),
            Policy::Range { min, max, step } => {
                let rounded = match step.map(Quantity::value).filter(|step| *step > 0) {
                    _ if requested <= *min => *min,
                    None => requested,
                    Some(step) => {
                        let steps = (requested - *min).value().checked_add(step - 1)? / step;
                        *min + Quantity::from_units(steps * step, Format::BinarySi)
                    }
                };
                max.is_none_or(|max| rounded <= max).then_some(rounded)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn requests_are_rounded_up_to_the_policy() {
        let range = json!({ "default": "2Gi", "validRange": { "min": "1Gi", "max": "5Gi", "step": "1Gi" } });
        let values = json!({ "default": "1", "validValues": ["1", "4"] });
        for (policy, requested, expected) in [
            (&json!(null), None, Some("8Gi")),
            (&json!(null), Some("100m"), Some("100m")),
            (&range, None, Some("2Gi")),
            (&range, Some("1"), Some("1Gi")),
            (&range, Some("2049Mi"), Some("3Gi")),
            (&range, Some("5Gi"), Some("5Gi")),
            (&range, Some("5121Mi"), None),
            (&range, Some("1e25"), None),
            (&values, Some("2"), Some("4")),
            (&values, Some("5"), None),
        ] {
            let capacity = Capacity::new(&serde_json::from_value(json!({ "value": "8Gi", "requestPolicy": policy })).unwrap());
            let consumed = capacity.consumed_by(requested.map(|text| text.parse().unwrap()));
            assert_eq!(consumed.map(|amount| amount.to_string()).as_deref(), expected, "{policy} {requested:?}");
        }
    }
}
