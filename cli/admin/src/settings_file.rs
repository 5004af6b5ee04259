//! Reads a file of settings: YAML whose keys are the names of flags. Each value stays as it was typed.

use std::path::Path;

use anyhow::{Context, Result, bail};
use serde_json::{Map, Value};
use trireme_text::yaml::{self, Content, Entry, Node};

/// Settings by their names.
pub type Settings = Map<String, Value>;

pub fn read(path: &Path) -> Result<Settings> {
    as_typed_map(&read_entries(path)?).with_context(|| path.display().to_string())
}

pub fn read_entries(path: &Path) -> Result<Vec<Entry>> {
    let text = trireme_text::read_file(path).with_context(|| format!("cannot read the settings file {}", path.display()))?;
    let parse = || {
        let root = yaml::parse_file(&text)?;
        match &root.content {
            Content::Map(entries) => Ok(Entry::distinct(entries)?.into_iter().cloned().collect()),
            _ if root.is_null() => Ok(Vec::new()),
            _ => bail!("line {}: expected lines such as `zone: zone-a`", root.line),
        }
    };
    parse().with_context(|| format!("{} is not a YAML file of settings", path.display()))
}

/// A number or a boolean stays one only if it prints as it was typed.
pub fn as_typed(node: &Node) -> Result<Value, yaml::Error> {
    Ok(match &node.content {
        _ if node.is_null() => Value::Null,
        Content::Scalar(scalar) => {
            let same = scalar.to_json().filter(|value| flag_value(value).as_deref() == Some(scalar.text()));
            same.unwrap_or_else(|| scalar.text().into())
        }
        Content::List(items) => items.iter().map(as_typed).collect::<Result<_, _>>()?,
        Content::Map(entries) => as_typed_map(entries)?.into(),
    })
}

fn as_typed_map(entries: &[Entry]) -> Result<Map<String, Value>, yaml::Error> {
    Entry::distinct(entries)?.into_iter().map(|entry| Ok((entry.key.text().to_owned(), as_typed(&entry.value)?))).collect()
}

/// The text that a value has on the command line. `None` if it has none.
pub fn flag_value(value: &Value) -> Option<String> {
    match value {
        Value::String(text) => Some(text.clone()),
        Value::Number(number) => Some(number.to_string()),
        Value::Bool(flag) => Some(flag.to_string()),
        Value::Array(items) => items.iter().map(flag_value).collect::<Option<Vec<_>>>().map(|items| items.join(",")),
        Value::Object(entries) => {
            let pairs = entries.iter().map(|(key, value)| flag_value(value).map(|value| format!("{key}={value}")));
            pairs.collect::<Option<Vec<_>>>().map(|pairs| pairs.join(","))
        }
        Value::Null => None,
    }
}
