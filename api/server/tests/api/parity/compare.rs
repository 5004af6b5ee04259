//! What of two responses is compared.

use std::{collections::BTreeSet, sync::LazyLock};

use regex::Regex;
use serde_json::{Value, json};
use trireme_schema::json::Json;

/// What differs from run to run. Times before 2025 and addresses in 10.96.0.0/24 are those that a step has chosen.
static MASKS: LazyLock<Vec<(Regex, &str)>> = LazyLock::new(|| {
    let masks = [
        (r"20(2[5-9]|[3-8]\d)-\d\d-\d\dT[\d:.]+Z", "TIME"),
        (r"[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}", "UID"),
        (r"\b10\.(96\.[1-9]\d*|(9[7-9]|10\d|11[01])\.\d+)\.\d+", "ADDRESS"),
        (r"\b3(008[6-9]|009\d|0[1-9]\d\d|[12]\d\d\d)/(TCP|UDP|SCTP)", "PORT"),
        (r"kube-api-access-\w{5}", "kube-api-access-RANDOM"),
        (r"^eyJ[\w-]+\.[\w-]+\.[\w-]+$", "TOKEN"),
    ];
    masks.map(|(pattern, mask)| (Regex::new(pattern).unwrap(), mask)).into()
});
static AGE: LazyLock<Regex> = LazyLock::new(|| Regex::new(r"^\d+s$|\b\d+y(\d+d)?\b").unwrap());
/// A struct, a list, a diff or an unset value in a message. Kubernetes prints its internal types.
static DUMP: LazyLock<Regex> = LazyLock::new(|| Regex::new(r#"value: ([\[{].*[\]}]|null|"")|\n(?s).*"#).unwrap());

/// A response without what differs from run to run.
pub fn comparable(code: u16, mut body: Value) -> Value {
    mask(&mut body);
    if body["kind"] == "Status" && body["status"] == "Failure" {
        let causes = body.at("details.causes").items().iter();
        let causes: BTreeSet<_> = causes.map(|cause| ["field", "reason", "message"].map(|name| cause[name].text())).collect();
        let detail = if causes.is_empty() { ("message", body["message"].clone()) } else { ("causes", json!(causes)) };
        return Value::from_iter([("code", code.into()), ("reason", body["reason"].text().into()), detail]);
    }
    // The descriptions are our own words.
    body.items_mut("columnDefinitions").iter_mut().for_each(|column| drop(column.remove_at("description")));
    for cell in body.items_mut("rows").iter_mut().flat_map(|row| row.items_mut("cells")).filter(|cell| cell.is_string()) {
        *cell = AGE.replace_all(cell.text(), "AGE").into();
    }
    // Trireme sends the items of a list as they are stored, with their kind. Kubernetes does that only for custom kinds.
    for item in body.items_mut("items") {
        item.remove_at("apiVersion");
        item.remove_at("kind");
    }
    json!({ "code": code, "object": body })
}

fn mask(value: &mut Value) {
    match value {
        Value::String(text) => MASKS.iter().for_each(|(pattern, mask)| *text = pattern.replace_all(text, *mask).into_owned()),
        Value::Array(items) => items.iter_mut().for_each(mask),
        Value::Object(fields) => {
            let is_generated = fields.contains_key("generateName");
            for (name, field) in fields {
                mask(field);
                match (name.as_str(), field) {
                    ("resourceVersion" | "continue", field) if !field.is_zero() => *field = "VERSION".into(),
                    ("name", field) if is_generated => *field = "GENERATED".into(),
                    ("nodePort" | "healthCheckNodePort", field) if field.int() > 30085 => *field = "PORT".into(),
                    // Some builds of kube-apiserver put a second CA into the token volume.
                    ("sources", Value::Array(sources)) => {
                        sources.retain(|it| !it.at("configMap.name").text().ends_with("service-ca.crt"))
                    }
                    // They are sorted by their times.
                    ("managedFields", Value::Array(entries)) => {
                        entries.sort_by_key(|entry| {
                            ["manager", "operation", "subresource", "apiVersion"].map(|key| entry[key].to_string())
                        });
                    }
                    _ => {}
                }
            }
        }
        _ => {}
    }
}

/// The differences between two responses that the step does not explain.
pub fn differences(step: &Value, mut expected: Value, mut actual: Value) -> Vec<String> {
    if expected == actual {
        let excuses = ["differs", "wording"].into_iter().filter(|excuse| step.has(excuse));
        return excuses.map(|excuse| format!("the responses are the same; remove `{excuse}`")).collect();
    }
    assert_eq!(step.has("ignore"), step.has("because"), "`ignore` needs `because`: {step}");
    for response in [&mut expected, &mut actual] {
        for path in step["ignore"].texts() {
            response.remove_at(&format!("object.{path}"));
            response
                .at_mut("causes")
                .and_then(Value::as_array_mut)
                .into_iter()
                .for_each(|causes| causes.retain(|cause| !cause[0].text().ends_with(path)));
            response.items_mut("object.items").iter_mut().for_each(|item| drop(item.remove_at(path)));
        }
        if step["without-dumps"].flag() {
            let causes = response
                .items_mut("causes")
                .iter()
                .map(|cause| json!([cause[0], cause[1], DUMP.replace_all(cause[2].text(), "")]));
            response["causes"] = causes.collect();
        }
        if step.has("wording") {
            response.remove_at("message");
            response.items_mut("causes").iter_mut().for_each(|cause| cause[2] = Value::Null);
        }
    }
    let mut found = Vec::new();
    if !step.has("differs") {
        compare("", &expected, &actual, &mut found);
    }
    found
}

fn compare(path: &str, expected: &Value, actual: &Value, found: &mut Vec<String>) {
    match (expected, actual) {
        _ if expected == actual => {}
        _ if path == ".causes" => {
            for (sign, own, other) in [('-', expected, actual), ('+', actual, expected)] {
                found.extend(
                    own.items().iter().filter(|cause| !other.items().contains(cause)).map(|cause| format!("{sign} {cause}")),
                );
            }
        }
        (Value::Object(left), Value::Object(right)) => {
            let missing = json!("MISSING");
            for name in left.keys().chain(right.keys()).collect::<BTreeSet<_>>() {
                compare(
                    &format!("{path}.{name}"),
                    left.get(name).unwrap_or(&missing),
                    right.get(name).unwrap_or(&missing),
                    found,
                );
            }
        }
        (Value::Array(left), Value::Array(right)) if left.len() == right.len() => {
            (0..left.len())
                .for_each(|position| compare(&format!("{path}[{position}]"), &left[position], &right[position], found));
        }
        _ => found.push(format!("{path}: - {:.400} + {:.400}", expected.to_string(), actual.to_string())),
    }
}
