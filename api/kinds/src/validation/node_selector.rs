//! Node selectors, as in the affinity of pods and volumes.

use trireme_primitives::names;
use trireme_schema::json::Json;

use super::Field;

/// Why a node label should no longer be used.
pub fn node_label_deprecation(key: &str) -> Option<&'static str> {
    Some(match key {
        "app.kubernetes.io/created-by" => "deprecated since v1.9",
        "beta.kubernetes.io/arch" => r#"deprecated since v1.14; use "kubernetes.io/arch" instead"#,
        "beta.kubernetes.io/instance-type" => r#"deprecated since v1.17; use "node.kubernetes.io/instance-type" instead"#,
        "beta.kubernetes.io/os" => r#"deprecated since v1.14; use "kubernetes.io/os" instead"#,
        "failure-domain.beta.kubernetes.io/region" => r#"deprecated since v1.17; use "topology.kubernetes.io/region" instead"#,
        "failure-domain.beta.kubernetes.io/zone" => r#"deprecated since v1.17; use "topology.kubernetes.io/zone" instead"#,
        "node-role.kubernetes.io/master" => r#"use "node-role.kubernetes.io/control-plane" instead"#,
        "scheduler.alpha.kubernetes.io/preferAvoidPods" => "deprecated since v1.22; use Taints and Tolerations instead",
        _ => return None,
    })
}

impl Field<'_> {
    /// A `NodeSelector`.
    pub fn node_selector(&self) {
        let terms = self.at("nodeSelectorTerms");
        terms.require_because("must have at least one node selector term");
        for term in terms.each() {
            term.node_selector_term(names::is_label_value);
        }
    }

    /// A `NodeSelectorTerm`, with a rule for the values of labels.
    pub fn node_selector_term(&self, value_rule: fn(&str) -> Vec<String>) {
        for requirement in self.at("matchExpressions").each() {
            let values = requirement.at("values");
            match requirement["operator"].text() {
                "Gt" | "Lt" if values.items().len() == 1 => {}
                "Gt" | "Lt" => values.missing("must be specified single value when `operator` is 'Lt' or 'Gt'"),
                _ => requirement.selector_operator(),
            }
            requirement.at("key").syntax(names::is_qualified_name);
            for value in values.each() {
                value.syntax(value_rule);
            }
        }
        for requirement in self.at("matchFields").each() {
            let [key, operator, values] = ["key", "operator", "values"].map(|name| requirement.at(name));
            match operator.text() {
                "In" | "NotIn" if values.items().len() == 1 => {}
                "In" | "NotIn" => {
                    values.missing("must be only one value when `operator` is 'In' or 'NotIn' for node field selector")
                }
                _ => operator.invalid("not a valid selector operator"),
            }
            match key.text() {
                "metadata.name" => {
                    for value in values.each() {
                        value.syntax(names::is_dns1123_subdomain);
                    }
                }
                _ => key.invalid("not a valid field selector key"),
            }
        }
    }

    /// Warns if this string is the key of a deprecated node label.
    pub fn warn_of_node_label(&self) {
        if let Some(why) = node_label_deprecation(self.text()) {
            self.warn(format!("{} is {why}", self.text()));
        }
    }
}
