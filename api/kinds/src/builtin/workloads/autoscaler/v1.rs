//! `autoscaling/v1` has fields only for the CPU. It carries everything else as JSON in annotations, so that a client of this
//! version loses nothing when it updates an object.

use serde_json::{Value, json};
use trireme_schema::{
    json::Json,
    normalize::normalize,
    parse::parse_json,
    types::{self, Type},
};

use super::metrics::cpu_target;

const PREFIX: &str = "autoscaling.alpha.kubernetes.io/";
const ANNOTATIONS: [&str; 6] =
    ["metrics", "current-metrics", "conditions", "behavior", "scale-up-tolerance", "scale-down-tolerance"];
const TARGET_CPU: &str = "spec.targetCPUUtilizationPercentage";
const CURRENT_CPU: &str = "status.currentCPUUtilizationPercentage";

/// A list of v2, and the annotation that holds it in v1.
struct CarriedList {
    path: &'static str,
    annotation: &'static str,
    v1_item: &'static str,
    /// What `*` stands for in [`MOVED`].
    values: &'static str,
}

const LISTS: [CarriedList; 3] = [
    CarriedList { path: "spec.metrics", annotation: "metrics", v1_item: "MetricSpec", values: "target" },
    CarriedList { path: "status.currentMetrics", annotation: "current-metrics", v1_item: "MetricStatus", values: "current" },
    CarriedList { path: "status.conditions", annotation: "conditions", v1_item: "HorizontalPodAutoscalerCondition", values: "" },
];

const RESOURCE: &[(&str, &str)] = &[("*AverageUtilization", "*.averageUtilization"), ("*AverageValue", "*.averageValue")];
/// For each source of a metric, the paths in v1 and in v2.
const MOVED: [(&str, &[(&str, &str)]); 5] = [
    (
        "object",
        &[
            ("target", "describedObject"),
            ("metricName", "metric.name"),
            ("selector", "metric.selector"),
            ("*Value", "*.value"),
            ("averageValue", "*.averageValue"),
        ],
    ),
    (
        "external",
        &[
            ("metricName", "metric.name"),
            ("metricSelector", "metric.selector"),
            ("*Value", "*.value"),
            ("*AverageValue", "*.averageValue"),
        ],
    ),
    ("pods", &[("metricName", "metric.name"), ("selector", "metric.selector"), ("*AverageValue", "*.averageValue")]),
    ("resource", RESOURCE),
    ("containerResource", RESOURCE),
];

impl CarriedList {
    fn item_type(&self) -> Type {
        types::named(&format!("autoscaling.v1.{}", self.v1_item)).expect("a struct of the table")
    }

    fn move_field(&self, source: &mut Value, from: &str, to: &str) {
        if let Some(value) = source.remove_at(&from.replace('*', self.values)) {
            source.set(&to.replace('*', self.values), value);
        }
    }

    /// Like Kubernetes, this ignores a malformed annotation.
    fn read(&self, scaler: &Value) -> Option<Value> {
        let mut items = annotation(scaler, self.annotation)?;
        let list = types::List { item: self.item_type(), semantics: types::ListSemantics::Atomic };
        normalize(&Type::List(list.into()), &mut items).ok()?;
        for item in items.as_array_mut()? {
            for (field, paths) in MOVED {
                if let Some(source) = item.at_mut(field) {
                    for (v1, v2) in paths.iter() {
                        self.move_field(source, v1, v2);
                    }
                    if self.values == "target" {
                        complete_target(source.place("target"), field);
                    }
                }
            }
        }
        Some(items)
    }

    fn write(&self, scaler: &mut Value) {
        let Some(Value::Array(mut items)) = scaler.remove_at(self.path) else { return };
        items.retain(|item| cpu_percent(item, "target").is_none());
        let item_type = self.item_type();
        let mut texts = Vec::new();
        for mut item in items {
            for (field, paths) in MOVED {
                if let Some(source) = item.at_mut(field) {
                    // In reverse, because `target` of an object has a different meaning in each version.
                    for (v1, v2) in paths.iter().rev() {
                        self.move_field(source, v2, v1);
                    }
                }
            }
            texts.extend(normalize(&item_type, &mut item).map(|_| in_go_order(&item_type, &item)));
        }
        if !texts.is_empty() {
            annotate(scaler, self.annotation, format!("[{}]", texts.join(",")));
        }
    }
}

fn complete_target(target: &mut Value, source: &str) {
    let is_object_average = source == "object" && target.has("averageValue");
    if is_object_average && target["value"] == "0" {
        target.remove_at("value");
    }
    let target_type = match () {
        () if target.has("averageUtilization") => "Utilization",
        () if target.has("value") && !is_object_average => "Value",
        () => "AverageValue",
    };
    target.set("type", target_type);
}

fn cpu_percent(metric: &Value, values: &str) -> Option<i64> {
    let is_cpu = metric["type"] == "Resource" && metric.at("resource.name") == "cpu";
    if is_cpu { metric["resource"][values]["averageUtilization"].as_i64() } else { None }
}

fn annotation(scaler: &Value, name: &str) -> Option<Value> {
    let text = scaler.at("metadata.annotations")[format!("{PREFIX}{name}")].as_str()?;
    parse_json(text.as_bytes()).ok().map(|parsed| parsed.value)
}

fn annotate(scaler: &mut Value, name: &str, text: String) {
    scaler.set_entry("metadata.annotations", &format!("{PREFIX}{name}"), text);
}

pub fn remove_annotations(scaler: &mut Value) {
    if let Some(Value::Object(mut annotations)) = scaler.remove_at("metadata.annotations") {
        annotations.retain(|key, _| key.strip_prefix(PREFIX).is_none_or(|name| !ANNOTATIONS.contains(&name)));
        if !annotations.is_empty() {
            scaler.set("metadata.annotations", annotations);
        }
    }
}

pub fn to_v2(scaler: &mut Value) {
    if let Some(percent) = scaler.remove_at(CURRENT_CPU) {
        let resource = json!({ "name": "cpu", "current": { "averageUtilization": percent } });
        scaler.push("status.currentMetrics", json!({ "type": "Resource", "resource": resource }));
    }
    for list in &LISTS {
        if let Some(items) = list.read(scaler) {
            scaler.set(list.path, items);
        }
    }
    if let Some(percent) = scaler.remove_at(TARGET_CPU) {
        scaler.push("spec.metrics", cpu_target(percent.int()));
    }
    let behavior_type = types::named("autoscaling.v2.HorizontalPodAutoscalerBehavior").expect("a struct of the table");
    if let Some(mut behavior) = annotation(scaler, "behavior").map(with_json_names)
        && normalize(&behavior_type, &mut behavior).is_ok()
        && !behavior.is_zero()
    {
        scaler.set("spec.behavior", behavior);
    }
}

pub fn from_v2(scaler: &mut Value) {
    let target = scaler.at("spec.metrics").items().iter().find_map(|metric| cpu_percent(metric, "target"));
    let current = scaler.at("status.currentMetrics").items().iter().rev().find_map(|metric| cpu_percent(metric, "current"));
    scaler.set(TARGET_CPU, target);
    scaler.set(CURRENT_CPU, current);
    for list in LISTS.iter() {
        list.write(scaler);
    }
    if let Some(behavior) = scaler.remove_at("spec.behavior") {
        let [up, down] = ["scaleUp", "scaleDown"].map(|name| with_go_names(&behavior[name]));
        annotate(scaler, "behavior", format!(r#"{{"ScaleUp":{up},"ScaleDown":{down}}}"#));
    }
}

/// Tools compare annotations as texts, so the order of the fields matters.
fn in_go_order(value_type: &Type, value: &Value) -> String {
    let Type::Struct(definition) = value_type else { return value.to_string() };
    let fields = definition
        .message
        .iter()
        .map(|wire| &wire.field)
        .filter_map(|field| Some(format!("\"{}\":{}", field.name, in_go_order(&field.value_type, value.get(&*field.name)?))));
    format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
}

fn with_go_names(rules: &Value) -> String {
    let policies = rules["policies"].items().iter().map(|policy| {
        format!(r#"{{"Type":{},"Value":{},"PeriodSeconds":{}}}"#, policy["type"], policy["value"], policy["periodSeconds"])
    });
    let policies = policies.collect::<Vec<_>>().join(",");
    let [window, select, tolerance] = ["stabilizationWindowSeconds", "selectPolicy", "tolerance"].map(|name| &rules[name]);
    format!(
        r#"{{"StabilizationWindowSeconds":{window},"SelectPolicy":{select},"Policies":[{policies}],"Tolerance":{tolerance}}}"#
    )
}

fn with_json_names(value: Value) -> Value {
    match value {
        Value::Object(fields) => fields.into_iter().map(with_json_name).collect(),
        Value::Array(items) => items.into_iter().map(with_json_names).collect(),
        scalar => scalar,
    }
}

fn with_json_name((mut name, value): (String, Value)) -> (String, Value) {
    if let Some(first) = name.get_mut(..1) {
        first.make_ascii_lowercase();
    }
    (name, with_json_names(value))
}
