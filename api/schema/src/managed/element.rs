//! One step of a path, as a key of `fieldsV1`: `f:name` for a field, `k:{"name":"web"}` for an item of a list map, `v:"a"` for an
//! item of a set, and `i:0` for a position.

use serde_json::Value;
use trireme_primitives::field_paths::shortened;

use crate::json::Json;

/// How much of one name or value appears in a message.
pub const SHOWN_LIMIT_BYTES: usize = 512;

pub fn of_field(name: &str) -> String {
    ["f:", name].concat()
}

pub fn field_name(element: &str) -> Option<&str> {
    element.strip_prefix("f:")
}

/// JSON as Go writes it, with escapes for HTML.
pub fn go_json(value: &Value) -> String {
    ['<', '>', '&', '\u{2028}', '\u{2029}'].into_iter().fold(value.to_string(), |text, letter| {
        if text.contains(letter) { text.replace(letter, &format!("\\u{:04x}", u32::from(letter))) } else { text }
    })
}

pub struct Malformed;

/// The spelling in which elements are compared. Elements of an unknown sort are dropped.
pub fn canonical(element: &str) -> Result<Option<String>, Malformed> {
    let (sort, text) = element.split_once(':').filter(|(sort, _)| sort.len() == 1).ok_or(Malformed)?;
    let is_valid: fn(&Value) -> bool = match sort {
        "f" => return Ok(Some(element.to_owned())),
        "k" => Value::is_object,
        "i" => Value::is_i64,
        "v" => |_| true,
        _ => return Ok(None),
    };
    let parsed = crate::parse::parse_json(text.as_bytes()).ok().filter(|parsed| is_valid(&parsed.value)).ok_or(Malformed)?;
    Ok(Some(format!("{sort}:{}", go_json(&parsed.value))))
}

/// The form in messages: `.name`, `[name="web"]`, `[="a"]`, `[0]`.
pub fn shown(element: &str) -> String {
    let text = match element.split_once(':').unwrap_or_default() {
        ("f", name) => format!(".{}", shortened(name, SHOWN_LIMIT_BYTES)),
        ("i", position) => format!("[{position}]"),
        _ => format!("[{}]", keys(element).iter().map(|(name, value)| format!("{name}={value}")).collect::<Vec<_>>().join(",")),
    };
    shortened(&text, SHOWN_LIMIT_BYTES).to_owned()
}

/// The order of items in messages: port 80 comes before port 443. Fields are in order already.
pub fn sort_key(element: &str) -> Vec<(String, i64, String)> {
    keys(element).into_iter().map(|(name, value)| (name, value.int(), value.text().to_owned())).collect()
}

fn keys(element: &str) -> Vec<(String, Value)> {
    match element.split_once(':') {
        Some(("k", text)) => serde_json::from_str::<serde_json::Map<_, _>>(text).into_iter().flatten().collect(),
        Some(("v", text)) => vec![(String::new(), serde_json::from_str(text).unwrap_or_default())],
        _ => Vec::new(),
    }
}
