//! Which objects a quota with scopes counts.

use serde_json::Value;
use trireme_schema::json::Json;

use crate::builtin::{pod::amounts, storage::classes};

/// What the scopes of a quota can ask about one object.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Scopes {
    /// The scopes without values that the object is in.
    flags: Vec<&'static str>,
    /// The scope with values that applies to its kind, and the object's values.
    class_scope: &'static str,
    classes: Vec<String>,
}

impl Scopes {
    pub fn of_pod(pod: &Value) -> Self {
        let spec = &pod["spec"];
        let mut flags = vec![
            if spec.has("activeDeadlineSeconds") { "Terminating" } else { "NotTerminating" },
            if amounts::qos_class(spec) == "BestEffort" { "BestEffort" } else { "NotBestEffort" },
        ];
        if ["affinity.podAffinity", "affinity.podAntiAffinity"].iter().any(|path| crosses_namespaces(spec.at(path))) {
            flags.push("CrossNamespacePodAffinity");
        }
        Self {
            flags,
            class_scope: "PriorityClass",
            classes: Vec::from_iter(spec["priorityClassName"].as_str().map(str::to_owned)),
        }
    }

    pub fn of_claim(claim: &Value) -> Self {
        let classes = classes::attributes_classes(claim).map(str::to_owned).collect();
        Self { flags: Vec::new(), class_scope: "VolumeAttributesClass", classes }
    }

    pub fn match_quota(&self, quota: &Value) -> bool {
        let mut expressions = quota.at("spec.scopeSelector.matchExpressions").items().iter();
        quota.at("spec.scopes").texts().all(|scope| self.satisfy(scope, "Exists", &[]))
            && expressions.all(|it| self.satisfy(it["scopeName"].text(), it["operator"].text(), it["values"].items()))
    }

    pub fn satisfy(&self, scope: &str, operator: &str, values: &[Value]) -> bool {
        let is_listed = |class: &String| values.iter().any(|value| value == class);
        match operator {
            _ if scope != self.class_scope => self.flags.contains(&scope),
            "In" => self.classes.iter().any(is_listed),
            "NotIn" => self.classes.is_empty() || !self.classes.iter().all(is_listed),
            "Exists" => !self.classes.is_empty(),
            _ => self.classes.is_empty(),
        }
    }
}

fn crosses_namespaces(affinity: &Value) -> bool {
    let preferred = affinity["preferredDuringSchedulingIgnoredDuringExecution"].items().iter().map(|it| &it["podAffinityTerm"]);
    let mut terms = affinity["requiredDuringSchedulingIgnoredDuringExecution"].items().iter().chain(preferred);
    terms.any(|term| term.has("namespaces") || term.has("namespaceSelector"))
}
