//! `'…%s…'.format([…])`, in version 2 of cel-go's string library, which prints numbers for American readers.

use super::conversions::{split_exponent, to_text};
use crate::{
    cost::Cost,
    error::{Evaluated, failed},
    formats::quoting::quote,
    meter::{ITEM_WORK, Meter},
    overload::{Call, Function},
    value::Value,
};

pub(super) const FUNCTIONS: &[Function] = &[("string .format list:dyn -> string", Cost::Passes(1), format)];

/// The letters of a clause, the types that it takes, and the message for other types.
const VERBS: [(&str, &str, &str); 7] = [
    (
        "s",
        "string bool bytes int uint double map list type null_type google.protobuf.Duration google.protobuf.Timestamp",
        "string clause can only be used on strings, bools, bytes, ints, doubles, maps, lists, types, durations, and timestamps",
    ),
    ("d", "int uint", "decimal clause can only be used on integers"),
    ("f", "double string", "fixed-point clause can only be used on doubles"),
    ("e", "double string", "scientific clause can only be used on doubles"),
    ("b", "int uint bool", "only integers and bools can be formatted as binary"),
    ("xX", "int uint string bytes", "only integers, byte buffers, and strings can be formatted as hex"),
    ("o", "int uint", "octal clause can only be used on integers"),
];

pub(crate) enum FormatPart<'t> {
    Text(&'t str),
    Clause(Clause),
}

pub(crate) struct Clause {
    verb: char,
    precision: usize,
    types: &'static str,
    problem: &'static str,
}

/// Why a template cannot be filled in.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FormatError {
    #[error("unexpected end of string")]
    UnexpectedEnd,
    #[error("could not parse formatting clause: {0}")]
    Clause(ClauseError),
    #[error("error during formatting: {problem}, was given {given}")]
    WrongType { problem: &'static str, given: String },
}

/// What is wrong with the text after a `%`.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ClauseError {
    #[error("error while parsing precision: could not find end of precision specifier")]
    UnendedPrecision,
    #[error("error while parsing precision: error while converting precision to integer")]
    InvalidPrecision,
    #[error("unrecognized formatting clause \"{0}\"")]
    UnknownVerb(char),
}

/// Splits a template into plain text and clauses. The iterator ends after the first error.
pub(crate) fn parts(mut template: &str) -> impl Iterator<Item = Result<FormatPart<'_>, FormatError>> {
    std::iter::from_fn(move || {
        let text = std::mem::take(&mut template);
        let next = match text.as_bytes() {
            [] => return None,
            [b'%'] => Err(FormatError::UnexpectedEnd),
            [b'%', b'%', ..] => Ok((FormatPart::Text("%"), &text[2..])),
            [b'%', ..] => clause(&text[1..]).map_err(FormatError::Clause),
            _ => {
                let (plain, rest) = text.split_at(text.find('%').unwrap_or(text.len()));
                Ok((FormatPart::Text(plain), rest))
            }
        };
        Some(next.map(|(part, rest)| {
            template = rest;
            part
        }))
    })
}

fn clause(text: &str) -> Result<(FormatPart<'_>, &str), ClauseError> {
    let (digits, rest) =
        text.strip_prefix('.').map_or(("6", text), |rest| rest.split_at(rest.bytes().take_while(u8::is_ascii_digit).count()));
    let verb = rest.chars().next().ok_or(ClauseError::UnendedPrecision)?;
    let precision: u8 = digits.parse().map_err(|_| ClauseError::InvalidPrecision)?;
    let (_, types, problem) = VERBS.iter().find(|(letters, ..)| letters.contains(verb)).ok_or(ClauseError::UnknownVerb(verb))?;
    Ok((FormatPart::Clause(Clause { verb, precision: precision.into(), types, problem }), &rest[1..]))
}

impl Clause {
    pub fn check(&self, type_name: &str) -> Result<(), FormatError> {
        if type_name == "dyn" || self.types.split(' ').any(|taken| taken == type_name) {
            Ok(())
        } else {
            Err(self.refusal(type_name))
        }
    }

    fn refusal(&self, type_name: &str) -> FormatError {
        FormatError::WrongType { problem: self.problem, given: type_name.to_owned() }
    }

    fn apply(&self, value: &Value, meter: &Meter) -> Evaluated<String> {
        self.check(value.type_name()).map_err(failed)?;
        meter.work(ITEM_WORK + value.text_bytes())?;
        let number = value.as_whole_number().unwrap_or(0);
        let sign = if number < 0 { "-" } else { "" };
        let magnitude = number.unsigned_abs();
        let text = match (self.verb, value) {
            ('s', Value::List(_) | Value::Map(_)) => literal(value, meter)?,
            ('s' | 'd', _) => to_text(value)?,
            (_, Value::Double(value)) => self.double(*value),
            ('f' | 'e', Value::String(text)) => match &**text {
                "NaN" | "Infinity" | "-Infinity" => self.double(text.parse().unwrap_or(f64::NAN)),
                _ => return Err(failed(self.refusal("string"))),
            },
            (_, Value::Bool(value)) => u8::from(*value).to_string(),
            (_, Value::String(text)) => hex(text.as_bytes()),
            (_, Value::Bytes(bytes)) => hex(bytes),
            ('b', _) => format!("{sign}{magnitude:b}"),
            ('o', _) => format!("{sign}{magnitude:o}"),
            _ => format!("{sign}{magnitude:x}"),
        };
        meter.work(text.len())?;
        Ok(if self.verb == 'X' { text.to_ascii_uppercase() } else { text })
    }

    fn double(&self, value: f64) -> String {
        let precision = self.precision;
        match split_exponent(&format!("{value:.6e}")) {
            None => value.to_string().replace("inf", "∞"),
            // cel-go takes the precision of `%e` for a width.
            Some((mantissa, exponent)) if self.verb == 'e' => {
                let digits: String = format!("{:02}", exponent.abs()).chars().filter_map(superscript).collect();
                format!("{:>precision$}", format!("{mantissa}×10{}{digits}", if exponent < 0 { "⁻" } else { "" }))
            }
            Some(_) => {
                let mut text = format!("{value:.precision$}");
                let digits = usize::from(text.starts_with('-')) + 1..=text.find('.').unwrap_or(text.len());
                for position in digits.rev().step_by(3).skip(1) {
                    text.insert(position, ',');
                }
                text
            }
        }
    }
}

fn superscript(digit: char) -> Option<char> {
    "⁰¹²³⁴⁵⁶⁷⁸⁹".chars().nth(digit.to_digit(10)? as usize)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().flat_map(|b| [b >> 4, b & 15]).filter_map(|digit| char::from_digit(digit.into(), 16)).collect()
}

/// A value as it appears in a list or a map.
fn literal(value: &Value, meter: &Meter) -> Evaluated<String> {
    let text = match value {
        Value::List(list) => {
            let items: Vec<_> = list.items(meter).map(|item| literal(&item?, meter)).collect::<Evaluated<_>>()?;
            format!("[{}]", items.join(", "))
        }
        Value::Map(map) => {
            let entries = map
                .entries(meter)
                .map(|entry| entry.and_then(|(key, value)| Ok([literal(&key, meter)?, literal(&value, meter)?])));
            let mut entries: Vec<_> = entries.collect::<Evaluated<_>>()?;
            entries.sort();
            format!("{{{}}}", entries.iter().map(|entry| entry.join(":")).collect::<Vec<_>>().join(", "))
        }
        Value::Double(value) if value.is_finite() => format!("{value:.6}"),
        Value::String(_) | Value::Double(_) => quote(&to_text(value)?),
        Value::Bytes(_) => format!("b{}", quote(&to_text(value)?)),
        Value::Duration(_) => format!("duration({})", quote(&to_text(value)?)),
        Value::Timestamp(_) => format!("timestamp({})", quote(&to_text(value)?)),
        _ => to_text(value)
            .map_err(|_| failed(format!("error during formatting: no formatting function for {}", value.type_name())))?,
    };
    meter.work(2 * (ITEM_WORK + text.len())).map(|()| text)
}

fn format<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let list = call.list(1)?;
    let mut arguments = list.items(call.meter);
    let mut text = String::new();
    for part in parts(call.text(0)?) {
        match part.map_err(failed)? {
            FormatPart::Text(plain) => text += plain,
            FormatPart::Clause(clause) => {
                let argument = arguments.next().ok_or_else(|| failed(format!("index {} out of range", list.len())))??;
                text += &clause.apply(&argument, call.meter)?;
            }
        }
    }
    Ok(Value::string(text))
}
