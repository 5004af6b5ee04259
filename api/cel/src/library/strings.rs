//! Functions on strings, and regular expressions. Positions count characters, not bytes.

use std::sync::Arc;

use super::conversions::to_text;
use crate::{
    cost::Cost::{Contains, Fixed, Join, PassOverSecond, Passes, Quote, Regex, Replace, Rewrite, Split},
    error::{EvalError, Evaluated, failed},
    formats::quoting::quote,
    overload::{Call, Function},
    pattern::{self, Compiled},
    value::Value::{self, Bool, Int},
};

pub(super) const FUNCTIONS: &[Function] = &[
    ("string .contains string -> bool", Contains, |c| Ok(Bool(c.text(0)?.contains(c.text(1)?)))),
    ("string .startsWith string -> bool", PassOverSecond(0), |c| Ok(Bool(c.text(0)?.starts_with(c.text(1)?)))),
    ("string .endsWith string -> bool", PassOverSecond(0), |c| Ok(Bool(c.text(0)?.ends_with(c.text(1)?)))),
    ("string .charAt int -> string", Fixed(1), |c| Ok(Value::string(format!("{:.1}", &c.text(0)?[offset(c, 1)?..])))),
    ("string .{indexOf,lastIndexOf} string int? -> int", Passes(1), index_of),
    ("string .lowerAscii -> string", Rewrite(1), |c| Ok(Value::string(c.text(0)?.to_ascii_lowercase()))),
    ("string .upperAscii -> string", Rewrite(1), |c| Ok(Value::string(c.text(0)?.to_ascii_uppercase()))),
    ("string .trim -> string", Rewrite(1), |c| Ok(Value::string(c.text(0)?.trim()))),
    ("string .substring int int? -> string", Rewrite(1), substring),
    ("string .replace string string int? -> string", Replace, replace),
    ("string .split string int? -> list:string", Split, split),
    ("list:string .join string? -> string", Join, join),
    ("strings.quote string -> string", Quote, |c| Ok(Value::string(quote(c.text(0)?)))),
    ("string .matches string -> bool", Regex, matches),
    ("matches string string -> bool", Fixed(1), matches),
    ("string .find string -> string", Regex, |c| {
        Ok(Value::string(pattern(c)?.regex.find(c.text(0)?).map_or("", |found| found.as_str())))
    }),
    ("string .findAll string int? -> list:string", Regex, find_all),
];

/// The offset in bytes of the character of the receiver that an argument names. The end is a valid position.
fn offset(call: &Call, argument: usize) -> Evaluated<usize> {
    let text = call.text(0)?;
    let position = call.int(argument)?;
    let mut offsets = text.char_indices().map(|(offset, _)| offset).chain([text.len()]);
    position
        .try_into()
        .ok()
        .and_then(|position| offsets.nth(position))
        .ok_or_else(|| failed(format!("index out of range: {position}")))
}

fn index_of<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let text = call.text(0)?;
    let wanted = call.text(1)?;
    let from = match call.int(2) {
        Ok(position) if wanted.is_empty() => return Ok(Int(position)),
        Ok(position) if position >= call[0].size() as i64 => return Ok(Int(-1)),
        Ok(_) => Some(offset(call, 2)?),
        Err(_) => None,
    };
    let found = if call.name == "indexOf" {
        text[from.unwrap_or(0)..].find(wanted).map(|found| found + from.unwrap_or(0))
    } else {
        let end = from.map_or(text.len(), |from| text.len().min(from + wanted.len()));
        (0..=end).rev().find_map(|end| text.get(..end)).and_then(|head| head.rfind(wanted))
    };
    Ok(Int(found.map_or(-1, |offset| text[..offset].chars().count() as i64)))
}

fn substring<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    match (call.text(0)?, call.int(1)?, call.int(2)) {
        (_, start, Ok(end)) if start > end => Err(failed(format!("invalid substring range. start: {start}, end: {end}"))),
        (text, _, Ok(_)) => Ok(Value::string(&text[offset(call, 1)?..offset(call, 2)?])),
        (text, _, Err(_)) => Ok(Value::string(&text[offset(call, 1)?..])),
    }
}

fn replace<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let text = call.text(0)?;
    let old = call.text(1)?;
    let new = call.text(2)?;
    let count = text.matches(old).take(call.limit(3)).count();
    call.meter.work(count.saturating_mul(2 * new.len()))?;
    Ok(Value::string(text.replacen(old, new, count)))
}

fn split<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let text = call.text(0)?;
    let limit = call.limit(2);
    match call.text(1)? {
        // Rust adds an empty part at both ends.
        "" => Value::strings(text.splitn(limit.saturating_add(1), "").skip(1).filter(|part| !part.is_empty()), call.meter),
        separator => Value::strings(text.splitn(limit, separator), call.meter),
    }
}

fn join<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let separator = call.text(1).unwrap_or_default();
    let mut joined = String::new();
    for (position, item) in call.items()?.enumerate() {
        let item = item?;
        let Value::String(text) = &item else { return Err(failed(format!("join: invalid input: {}", to_text(&item)?))) };
        // Twice, because the result is copied once more.
        call.meter.work(2 * (separator.len() + text.len()))?;
        joined.extend([if position == 0 { "" } else { separator }, text]);
    }
    Ok(Value::string(joined))
}

/// The pattern in the second argument. Charges for one search of the first.
fn pattern(call: &Call) -> Evaluated<Arc<Compiled>> {
    let compiled = pattern::cached(call.text(1)?, call.meter).map_err(|error| match error {
        EvalError::Failed(why) if call.name != "matches" => failed(format!("Illegal regex: {why}")),
        other => other,
    })?;
    call.meter.work(call.text(0)?.len().saturating_mul(compiled.states) / 2)?;
    Ok(compiled)
}

fn matches<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    Ok(Bool(pattern(call)?.regex.is_match(call.text(0)?)))
}

fn find_all<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let text = call.text(0)?;
    let compiled = pattern(call)?;
    let found = compiled.regex.find_iter(text).take(call.limit(2)).map(|found| {
        // Each search may read to the end of the text.
        call.meter.work((text.len() - found.end()).saturating_mul(compiled.states) / 2)?;
        Ok(Value::string(found.as_str()))
    });
    Value::list(found, call.meter)
}
