//! Writes YAML in the style of Kubernetes: sorted keys, blocks for text with several lines, and quotes where needed.

use serde::Serialize;
use serde_json::Value;

use super::{
    error::Error,
    libyaml::{Emitter, Output, Style},
    scalar::{Meaning, meaning},
};

/// # Errors
/// When JSON cannot hold the value.
pub fn to_string(value: &impl Serialize) -> Result<String, Error> {
    let failed = <Error as serde::de::Error>::custom;
    let value = serde_json::to_value(value).map_err(|error| failed(error.to_string()))?;
    let mut written = Vec::new();
    write_document(&value, &mut Emitter::new(&mut written)).ok_or_else(|| failed("a text is too long".to_owned()))?;
    String::from_utf8(written).map_err(|error| failed(error.to_string()))
}

fn write_document(value: &Value, emitter: &mut Emitter<'_>) -> Option<()> {
    emitter.emit(Output::TextStart)?;
    emitter.emit(Output::DocumentStart)?;
    write_value(value, emitter)?;
    emitter.emit(Output::DocumentEnd)
}

fn write_value(value: &Value, emitter: &mut Emitter<'_>) -> Option<()> {
    match value {
        Value::String(text) => emitter.emit(Output::Scalar(text, style(text))),
        Value::Array(items) => {
            emitter.emit(Output::ListStart)?;
            for item in items {
                write_value(item, emitter)?;
            }
            emitter.emit(Output::ListEnd)
        }
        Value::Object(fields) => {
            emitter.emit(Output::MapStart)?;
            for (key, value) in fields {
                emitter.emit(Output::Scalar(key, style(key)))?;
                write_value(value, emitter)?;
            }
            emitter.emit(Output::MapEnd)
        }
        other => emitter.emit(Output::Scalar(&other.to_string(), Style::Plain)),
    }
}

fn style(text: &str) -> Style {
    // YAML 1.1 takes these for line ends, and YAML 1.2 does not. Escaped, they mean the same in both.
    if text.contains(['\u{85}', '\u{2028}', '\u{2029}']) {
        Style::Quoted
    } else if text.contains('\n') {
        Style::Block
    } else if meaning(text) != Meaning::Text || is_special_elsewhere(text) {
        Style::Quoted
    } else {
        Style::Plain
    }
}

/// Whether some parser would not read it as text: dates, numbers in base 60 such as `12:30`, numbers too large for Go, and more.
fn is_special_elsewhere(text: &str) -> bool {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let is_date = matches!(text.as_bytes(), [b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'0'..=b'9', b'-', b'0'..=b'9', ..]);
    let is_base_60 = unsigned
        .split_once(':')
        .is_some_and(|(first, rest)| looks_like_number(first) && looks_like_number(rest) && !first.contains('.'));
    is_date || is_base_60 || unsigned.parse::<f64>().is_ok() || matches!(text, "<<" | "=")
}

fn looks_like_number(digits: &str) -> bool {
    !digits.is_empty() && digits.chars().all(|it| it.is_ascii_digit() || "_:.".contains(it))
}
