//! Columns and cells for `kubectl get`, with the texts of Kubernetes' printers (`pkg/printers/internalversion`).

use std::collections::BTreeSet;

use jiff::Timestamp;
use serde_json::Value;
use trireme_primitives::selector::LabelSelector;
use trireme_schema::json::Json;

use crate::registry::Column;

/// The text for a missing value.
pub const NONE: &str = "<none>";
/// The text for an unknown value.
pub const UNKNOWN: &str = "<unknown>";

type MakeCell = dyn Fn(&Value, Timestamp) -> Value + Send + Sync;

/// A column, and how its cell is made from an object.
pub struct TableColumn {
    pub definition: Column,
    make_cell: Box<MakeCell>,
}

impl TableColumn {
    pub fn cell(&self, object: &Value, now: Timestamp) -> Value {
        (self.make_cell)(object, now)
    }

    /// Shown only with `-o wide`.
    pub fn wide(mut self) -> Self {
        self.definition.priority = 1;
        self
    }

    /// The default type is `string`.
    pub fn of_type(mut self, column_type: &str) -> Self {
        column_type.clone_into(&mut self.definition.column_type);
        self
    }
}

/// A column whose cell depends on the current time.
pub fn timed<Cell: Into<Value>>(
    name: &str,
    description: &str,
    cell: impl Fn(&Value, Timestamp) -> Cell + Send + Sync + 'static,
) -> TableColumn {
    let format = if name == "Name" { "name" } else { "" }.to_owned();
    let definition =
        Column { name: name.into(), column_type: "string".into(), format, description: description.into(), priority: 0 };
    TableColumn { definition, make_cell: Box::new(move |object, now| cell(object, now).into()) }
}

pub fn column<Cell: Into<Value>>(
    name: &str,
    description: &str,
    cell: impl Fn(&Value) -> Cell + Send + Sync + 'static,
) -> TableColumn {
    timed(name, description, move |object, _| cell(object))
}

/// The string at a path.
pub fn text(name: &str, path: &'static str) -> TableColumn {
    text_or(name, path, "")
}

/// The same, with a text for a string that is missing or empty.
pub fn text_or(name: &str, path: &'static str, fallback: &'static str) -> TableColumn {
    let cell = move |object: &Value| Some(object.at(path).text()).filter(|text| !text.is_empty()).unwrap_or(fallback).to_owned();
    column(name, &format!("The value of {path}."), cell)
}

pub fn integer(name: &str, path: &'static str) -> TableColumn {
    column(name, &format!("The value of {path}."), move |object| object.at(path).int()).of_type("integer")
}

pub fn boolean(name: &str, path: &'static str) -> TableColumn {
    column(name, &format!("The value of {path}."), move |object| object.at(path).flag()).of_type("boolean")
}

pub fn name() -> TableColumn {
    text("Name", "metadata.name")
}

/// The name of a class, with a mark if one of these annotations makes it the default.
pub fn class_name(annotations: &'static [&'static str]) -> TableColumn {
    column("Name", "The value of metadata.name.", move |class| {
        let is_default = annotations.iter().any(|key| class.at("metadata.annotations")[key] == "true");
        [class.at("metadata.name").text(), if is_default { " (default)" } else { "" }].concat()
    })
}

pub fn age() -> TableColumn {
    timed("Age", "Time since the object was created.", |object, now| since(object.at("metadata.creationTimestamp"), now))
}

pub fn created_at() -> TableColumn {
    text("Created At", "metadata.creationTimestamp").of_type("date")
}

/// How long ago a time was, or `<unknown>`.
pub fn since(time: &Value, now: Timestamp) -> String {
    time.time().map_or_else(|| UNKNOWN.to_owned(), |time| human_duration(now.as_millisecond() - time.as_millisecond()))
}

/// A duration in its one or two largest units (`k8s.io/apimachinery/pkg/util/duration`).
pub fn human_duration(milliseconds: i64) -> String {
    let seconds = milliseconds / 1000;
    if seconds < -1 {
        return "<invalid>".to_owned();
    }
    if seconds < 0 {
        return "0s".to_owned();
    }
    let minutes = seconds / 60;
    let hours = seconds / 3600;
    let days = seconds / 86400;
    match () {
        () if seconds < 120 => format!("{seconds}s"),
        () if minutes < 10 => two_units(minutes, "m", seconds % 60, "s"),
        () if minutes < 180 => format!("{minutes}m"),
        () if hours < 8 => two_units(hours, "h", minutes % 60, "m"),
        () if hours < 48 => format!("{hours}h"),
        () if days < 8 => two_units(days, "d", hours % 24, "h"),
        () if days < 730 => format!("{days}d"),
        () if days < 365 * 8 => two_units(days / 365, "y", days % 365, "d"),
        () => format!("{}y", days / 365),
    }
}

/// `3h20m`, or `3h` if the smaller amount is zero.
fn two_units(big: i64, big_unit: &str, small: i64, small_unit: &str) -> String {
    if small == 0 { format!("{big}{big_unit}") } else { format!("{big}{big_unit}{small}{small_unit}") }
}

/// The condition of this type in the status of an object, or null.
pub fn condition<'a>(object: &'a Value, condition_type: &str) -> &'a Value {
    object.at("status.conditions").items().iter().find(|condition| condition["type"] == condition_type).unwrap_or(&Value::Null)
}

/// The text, or `<none>` if it is empty.
pub fn or_none(text: &str) -> String {
    if text.is_empty() { NONE } else { text }.to_owned()
}

/// `a,b,c`
pub fn joined(items: impl IntoIterator<Item = impl Into<String>>) -> String {
    items.into_iter().map(Into::into).collect::<Vec<String>>().join(",")
}

/// The first items, and how many more of the `count` items there are: `a,b,c + 2 more...`.
pub fn first_few(first: &[String], count: usize) -> String {
    let listed = first.join(",");
    if count > first.len() { format!("{listed} + {} more...", count - first.len()) } else { listed }
}

/// The types of an object's conditions that are true.
pub fn true_conditions(object: &Value) -> BTreeSet<&str> {
    let conditions = object.at("status.conditions").items().iter();
    conditions.filter(|condition| condition["status"] == "True").map(|condition| condition["type"].text()).collect()
}

/// `a=b,c=d`, or `<none>`.
pub fn labels(labels: &Value) -> String {
    or_none(&joined(labels.entries().map(|(key, value)| format!("{key}={}", value.text()))))
}

/// A label selector in one line: `app=x,tier in (a,b),!gone`, or `<none>`.
pub fn selector(selector: &Value) -> String {
    LabelSelector::from_json(selector).map_or_else(|_| "<error>".to_owned(), |selector| or_none(&selector.to_string()))
}

#[cfg(test)]
mod tests {
    use super::human_duration;

    #[test]
    fn durations_are_formatted_as_in_kubernetes() {
        let cases = [
            (-5, "<invalid>"),
            (-1, "0s"),
            (0, "0s"),
            (119, "119s"),
            (120, "2m"),
            (150, "2m30s"),
            (600, "10m"),
            (10_799, "179m"),
            (10_800, "3h"),
            (11_100, "3h5m"),
            (8 * 3600, "8h"),
            (47 * 3600, "47h"),
            (48 * 3600, "2d"),
            (50 * 3600, "2d2h"),
            (8 * 86400, "8d"),
            (730 * 86400, "2y"),
            (740 * 86400, "2y10d"),
            (3000 * 86400, "8y"),
        ];
        for (seconds, expected) in cases {
            assert_eq!(human_duration(seconds * 1000), expected, "{seconds} s");
        }
    }
}
