//! Event: something that happened to an object. `events.k8s.io` serves the same objects, with other names for some fields and
//! with stricter rules.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind, registry::Context, validation::Field};

/// The names of fields in `events.k8s.io` and in the core group.
const RENAMED: [(&str, &str); 7] = [
    ("note", "message"),
    ("regarding", "involvedObject"),
    ("reportingController", "reportingComponent"),
    ("deprecatedSource", "source"),
    ("deprecatedFirstTimestamp", "firstTimestamp"),
    ("deprecatedLastTimestamp", "lastTimestamp"),
    ("deprecatedCount", "count"),
];

/// The same for selectable fields.
const SELECTABLE: [(&str, &str); 10] = [
    ("regarding.kind", "involvedObject.kind"),
    ("regarding.namespace", "involvedObject.namespace"),
    ("regarding.name", "involvedObject.name"),
    ("regarding.uid", "involvedObject.uid"),
    ("regarding.apiVersion", "involvedObject.apiVersion"),
    ("regarding.resourceVersion", "involvedObject.resourceVersion"),
    ("regarding.fieldPath", "involvedObject.fieldPath"),
    ("reportingController", "reportingComponent"),
    ("reason", "reason"),
    ("type", "type"),
];

/// What `series` and the reporter's fields have replaced.
const DEPRECATED: &[&str] = &["firstTimestamp", "lastTimestamp", "count", "source"];
const COMPONENT: &[&str] = &["source.component", "reportingComponent"];
const FIRST_SEEN: &[&str] = &["firstTimestamp", "eventTime"];
const LAST_SEEN: &[&str] = &["series.lastObservedTime", "lastTimestamp", "firstTimestamp", "eventTime"];

pub fn kind() -> Kind {
    Kind::new("v1", "Event")
        // The core group has never restricted the names, which often contain the names of RBAC objects.
        .name_rule(names::is_path_segment_name)
        .put_creates()
        .version(
            "events.k8s.io/v1",
            |event| {
                for (other, core) in RENAMED.iter() {
                    rename(event, other, core);
                }
            },
            |event| {
                for (other, core) in RENAMED.iter() {
                    rename(event, core, other);
                }
            },
            &SELECTABLE,
        )
        .validate(validate)
        .selectable(&SELECTABLE.map(|(_, core)| core))
        .selectable_as("source", COMPONENT, "")
        .columns([
            cells::timed("Last Seen", "Time since the last occurrence.", |event, now| {
                cells::since(first_set(event, LAST_SEEN), now)
            }),
            cells::text("Type", "type"),
            cells::text("Reason", "reason"),
            cells::column("Object", "The object that the event is about.", |event| {
                let object = &event["involvedObject"];
                with_suffix(&object["kind"].text().to_lowercase(), "/", &object["name"])
            }),
            cells::text("Subobject", "involvedObject.fieldPath").wide(),
            cells::column("Source", "The component that reported the event.", |event| {
                with_suffix(first_set(event, COMPONENT).text(), ", ", first_set(event, &["source.host", "reportingInstance"]))
            })
            .wide(),
            cells::column("Message", "What happened, for a person to read.", |event| event["message"].text().trim().to_owned()),
            cells::timed("First Seen", "Time since the first occurrence.", |event, now| {
                cells::since(first_set(event, FIRST_SEEN), now)
            })
            .wide(),
            cells::column("Count", "Number of occurrences.", |event| {
                first_set(event, &["series.count", "count"]).as_i64().unwrap_or(1)
            })
            .wide(),
            cells::name().wide(),
        ])
}

fn rename(event: &mut Value, from: &str, to: &str) {
    if let Some(value) = event.remove_at(from) {
        event.set(to, value);
    }
}

fn first_set<'a>(event: &'a Value, paths: &[&str]) -> &'a Value {
    paths.iter().map(|path| event.at(path)).find(|value| !value.is_zero()).unwrap_or(&Value::Null)
}

fn with_suffix(text: &str, separator: &str, suffix: &Value) -> String {
    if suffix.is_zero() { text.to_owned() } else { [text, separator, suffix.text()].concat() }
}

fn validate(event: &Field, old: Option<&Value>, context: &Context) {
    let is_core = context.api_version == "v1";
    let reporter =
        event.at(if is_core { "reportingComponent" } else { "reportingController" }).with(&event["reportingComponent"]);
    validate_namespace(event);
    if event.has("eventTime") {
        reporter.require();
        reporter.syntax(names::is_qualified_name);
        for (name, limit) in [("reportingInstance", 128), ("action", 128), ("reason", 128), ("message", 1024)] {
            if (name == "message" || event.at(name).require()) && event[name].text().len() > limit {
                event.at(name).invalid_value("", format!("can have at most {limit} characters"));
            }
        }
    }
    if is_core {
        return;
    }
    if let Some(series) = event.given("series").filter(|series| old.is_none_or(|old| old["series"] != **series)) {
        if series["count"].int() < 2 {
            series.at("count").invalid_value("", "should be at least 2");
        }
        series.at("lastObservedTime").require();
    }
    let Some(old) = old else { return validate_new(event) };
    event.immutable(old, &["involvedObject", "reason", "message", "type", "eventTime", "action", "related", "reportingInstance"]);
    event.immutable(old, DEPRECATED);
    if *reporter != old["reportingComponent"] {
        reporter.invalid("field is immutable");
    }
}

fn validate_namespace(event: &Field) {
    let own = event.at("metadata.namespace").text();
    let involved = event.at("involvedObject.namespace");
    let has_time = event.has("eventTime");
    let fits = match involved.text() {
        "" => own == "default" || own == if has_time { "kube-system" } else { "" },
        namespace => has_time || namespace == own,
    };
    if !fits {
        involved.invalid_value(involved.text(), "does not match event.namespace");
    }
}

/// The rules of `events.k8s.io` for a new event.
fn validate_new(event: &Field) {
    event.at("metadata.name").optional_syntax(names::is_dns1123_subdomain);
    event.at("eventTime").require();
    if !matches!(event["type"].text(), "Normal" | "Warning") {
        event.at("type").invalid_value("", format!("has invalid value: {}", event["type"].text()));
    }
    for name in DEPRECATED.iter().filter(|name| !event[name].is_zero()) {
        event.at(name).invalid_value("", "needs to be unset");
    }
}
