//! Tolerations, and the effects of taints.

use trireme_primitives::names;
use trireme_schema::json::Json;

use super::Field;
use crate::features::{FeatureGates, Gate};

pub const TAINT_EFFECTS: &[&str] = &["NoSchedule", "PreferNoSchedule", "NoExecute"];

impl Field<'_> {
    /// A list of `core.v1.Toleration`.
    pub fn tolerations(&self, gates: &FeatureGates) {
        for toleration in self.each() {
            let [key, operator, value, effect] = ["key", "operator", "value", "effect"].map(|name| toleration.at(name));
            key.optional_syntax(names::is_qualified_name);
            if key.is_zero() && operator.text() != "Exists" {
                let why = r#"operator must be Exists when `key` is empty, which means "match all values and all keys""#;
                operator.invalid_value(operator.text(), why);
            }
            if toleration.has("tolerationSeconds") && effect.text() != "NoExecute" {
                effect.invalid_value(effect.text(), "effect must be 'NoExecute' when `tolerationSeconds` is set");
            }
            match operator.text() {
                "" | "Equal" => match names::is_label_value(value.text()).as_slice() {
                    [] => {}
                    reasons => operator.invalid_value(value.text(), reasons.join(";")),
                },
                "Exists" if value.is_zero() => {}
                "Exists" => operator.invalid_value(value.text(), "value must be empty when `operator` is 'Exists'"),
                "Lt" | "Gt" if !gates.is_on(Gate::TaintTolerationComparisonOperators) => {
                    operator.unsupported(&["Equal", "Exists", "Lt", "Gt"])
                }
                "Lt" | "Gt" if value.text().parse::<i64>().is_ok_and(|number| number.to_string() == value.text()) => {}
                "Lt" | "Gt" => value.invalid_value(value.text(), "must be a valid decimal integer in canonical form"),
                _ => operator.unsupported(&["Equal", "Exists"]),
            }
            effect.optional_one_of(TAINT_EFFECTS);
        }
    }
}
