//! What a single value means. The rules come from `resolve.go` in go-yaml v2: YAML 1.1 without numbers in base 60.

use std::rc::Rc;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Number, Value};

const TAG_PREFIX: &str = "tag:yaml.org,2002:";

#[derive(Clone, Debug)]
pub struct Scalar {
    text: Rc<str>,
    /// Quotes and tags make text of what would be a number, a boolean or null.
    is_text: bool,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Meaning {
    Null,
    Bool(bool),
    /// Within `i64::MIN..=u64::MAX`.
    Integer(i128),
    Float(f64),
    Text,
}

/// Why a value does not fit its tag.
#[derive(Debug, thiserror::Error)]
pub(super) enum TagError {
    #[error("!!binary value contains invalid base64 data")]
    InvalidBase64,
    #[error("cannot decode the value as a !!{tag}")]
    Mismatch { tag: String },
}

impl Scalar {
    pub(super) fn plain(text: &str) -> Self {
        Self { text: text.into(), is_text: false }
    }

    pub(super) fn quoted(text: &str) -> Self {
        Self { text: text.into(), is_text: true }
    }

    /// A value with a tag such as `!!int`, which must fit it. Unknown tags make text.
    pub(super) fn tagged(text: &str, tag: &str) -> Result<Self, TagError> {
        match (tag.strip_prefix(TAG_PREFIX).unwrap_or_default(), meaning(text)) {
            ("binary", _) => {
                let bytes = STANDARD.decode(text.replace(['\r', '\n'], ""));
                let bytes = bytes.map_err(|_| TagError::InvalidBase64)?;
                Ok(Self::quoted(&String::from_utf8_lossy(&bytes)))
            }
            ("null", Meaning::Null)
            | ("bool", Meaning::Bool(_))
            | ("int" | "float", Meaning::Integer(_))
            | ("float", Meaning::Float(_))
            | ("merge", Meaning::Text) => Ok(Self::plain(text)),
            (name @ ("null" | "bool" | "int" | "float"), _) => Err(TagError::Mismatch { tag: name.to_owned() }),
            _ => Ok(Self::quoted(text)),
        }
    }

    /// What was typed, without quotes and escapes.
    pub fn text(&self) -> &str {
        &self.text
    }

    pub(super) fn meaning(&self) -> Meaning {
        if self.is_text { Meaning::Text } else { meaning(&self.text) }
    }

    pub(super) fn is_merge_key(&self) -> bool {
        !self.is_text && self.text() == "<<"
    }

    /// The boolean that the text would be without quotes.
    pub fn as_bool(&self) -> Option<bool> {
        match meaning(&self.text) {
            Meaning::Bool(value) => Some(value),
            _ => None,
        }
    }

    /// `None` for infinity and NaN. As in Go, `1.0` and `1e3` become integers.
    pub fn to_json(&self) -> Option<Value> {
        Some(match self.meaning() {
            Meaning::Null => Value::Null,
            Meaning::Bool(value) => Value::Bool(value),
            Meaning::Integer(value) => Value::Number(Number::from_i128(value)?),
            // Printed first, since Go prints the shortest digits and fills up with zeros.
            Meaning::Float(value) => match value.to_string().parse::<i64>() {
                Ok(whole) => whole.into(),
                Err(_) => Value::Number(Number::from_f64(value)?),
            },
            Meaning::Text => self.text().into(),
        })
    }

    /// The key of a JSON object that Kubernetes makes of this. `None` where it makes none.
    pub fn to_json_key(&self) -> Option<String> {
        match self.meaning() {
            Meaning::Null => None,
            Meaning::Bool(value) => Some(value.to_string()),
            Meaning::Integer(value) => i64::try_from(value).ok().map(|value| value.to_string()),
            Meaning::Float(value) => Some(float_key(value as f32)),
            Meaning::Text => Some(self.text().to_owned()),
        }
    }
}

/// What a value without quotes means.
pub(super) fn meaning(text: &str) -> Meaning {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Meaning::Null,
        "y" | "Y" | "yes" | "Yes" | "YES" | "true" | "True" | "TRUE" | "on" | "On" | "ON" => Meaning::Bool(true),
        "n" | "N" | "no" | "No" | "NO" | "false" | "False" | "FALSE" | "off" | "Off" | "OFF" => Meaning::Bool(false),
        ".nan" | ".NaN" | ".NAN" => Meaning::Float(f64::NAN),
        ".inf" | ".Inf" | ".INF" | "+.inf" | "+.Inf" | "+.INF" => Meaning::Float(f64::INFINITY),
        "-.inf" | "-.Inf" | "-.INF" => Meaning::Float(f64::NEG_INFINITY),
        _ if may_be_number(text) => {
            let digits = text.replace('_', "");
            let float = || digits.parse().ok().filter(|value: &f64| value.is_finite()).map(Meaning::Float);
            integer(&digits).map(Meaning::Integer).or_else(float).unwrap_or(Meaning::Text)
        }
        _ => Meaning::Text,
    }
}

fn may_be_number(text: &str) -> bool {
    match text.as_bytes() {
        [b'0'..=b'9' | b'+' | b'-', ..] => true,
        // Go's own parser reads these, and takes `_` only between digits.
        [b'.', ..] => text.match_indices('_').all(|(at, _)| {
            let is_digit = |at: usize| text.as_bytes().get(at).is_some_and(u8::is_ascii_digit);
            is_digit(at - 1) && is_digit(at + 1)
        }),
        _ => false,
    }
}

fn integer(text: &str) -> Option<i128> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let (radix, digits) = match unsigned.as_bytes() {
        [b'0', b'x' | b'X', ..] => (16, &unsigned[2..]),
        [b'0', b'o' | b'O', ..] => (8, &unsigned[2..]),
        [b'0', b'b' | b'B', ..] => (2, &unsigned[2..]),
        [b'0', ..] => (8, unsigned),
        _ => (10, unsigned),
    };
    if digits.starts_with('+') {
        return None;
    }
    let size = i128::from(u64::from_str_radix(digits, radix).ok()?);
    match text.as_bytes()[0] {
        b'-' => i64::try_from(-size).ok().map(i128::from),
        b'+' => i64::try_from(size).ok().map(i128::from),
        _ => Some(size),
    }
}

/// Go's shortest form of a float, which has an exponent below 0.0001 and from a million on.
fn float_key(value: f32) -> String {
    let scientific = format!("{value:e}");
    let Some((digits, Ok(exponent))) = scientific.split_once('e').map(|(digits, exponent)| (digits, exponent.parse::<i32>()))
    else {
        return scientific.to_lowercase().replace("inf", ".inf").replace("nan", ".nan");
    };
    if (-4..6).contains(&exponent) { value.to_string() } else { format!("{digits}e{exponent:+03}") }
}
