//! Conversions between types.

use jiff::SignedDuration;
use trireme_primitives::duration;

use crate::{
    cost::Cost::{Fixed, Lookup, Rewrite},
    error::{EvalError, Evaluated, failed, no_overload},
    formats::time::{SECOND, Time},
    overload::{Call, Function},
    types::Ty,
    value::{
        Value,
        Value::{Bool, Double, Duration, Int, Timestamp, Uint},
    },
};

pub(super) const FUNCTIONS: &[Function] = &[
    ("dyn A -> dyn", Lookup, |c| Ok(c[0].clone())),
    ("type A -> type:A", Lookup, |c| Ok(Value::Type(c[0].type_name()))),
    ("$ $ -> $ for $ in ordered", Lookup, |c| Ok(c[0].clone())),
    ("int {uint,double,string,duration,timestamp} -> int", Fixed(1), to_int),
    ("uint {int,double,string} -> uint", Fixed(1), to_uint),
    ("double {int,uint,string} -> double", Fixed(1), to_double),
    ("bool string -> bool", Fixed(1), to_bool),
    ("bytes string -> bytes", Rewrite(4), |c| Ok(Value::bytes(c.text(0)?.as_bytes()))),
    ("string bytes -> string", Rewrite(1), |c| to_text(&c[0]).map(Value::string)),
    ("string {bool,int,uint,double,duration,timestamp,IP,CIDR} -> string", Fixed(1), |c| to_text(&c[0]).map(Value::string)),
    ("duration string -> duration", Fixed(1), |c| {
        duration::parse_nanos(c.text(0)?).map(Duration).ok_or_else(|| unreadable(Ty::Duration))
    }),
    ("timestamp string -> timestamp", Fixed(1), |c| {
        Time::parse(c.text(0)?).map(Timestamp).ok_or_else(|| unreadable(Ty::Timestamp))
    }),
    ("timestamp int -> timestamp", Fixed(1), |c| {
        Time::EPOCH.plus(SignedDuration::from_secs(c.int(0)?)).map(Timestamp).ok_or_else(|| failed("timestamp overflow"))
    }),
];

fn unreadable(target: Ty) -> EvalError {
    failed(format!("type conversion error from 'string' to '{}'", target.name()))
}

fn to_int<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let value = match call[0] {
        Uint(value) => value.try_into().ok(),
        Double(value) => (value.abs() < i64::MAX as f64).then_some(value as i64),
        Duration(nanos) => Some(nanos),
        Timestamp(time) => Some(time.unix_seconds()),
        _ => Some(call.text(0)?.parse().map_err(|_| unreadable(Ty::Int))?),
    };
    value.map(Int).ok_or_else(|| failed("integer overflow"))
}

fn to_uint<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let value = match call[0] {
        Int(value) => value.try_into().ok(),
        Double(value) => (0.0..u64::MAX as f64).contains(&value).then_some(value as u64),
        _ if call.text(0)?.starts_with('+') => return Err(unreadable(Ty::Uint)),
        _ => Some(call.text(0)?.parse().map_err(|_| unreadable(Ty::Uint))?),
    };
    value.map(Uint).ok_or_else(|| failed("unsigned integer overflow"))
}

fn to_double<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    if let Some(number) = call[0].as_whole_number() {
        return Ok(Double(number as f64));
    }
    let text = call.text(0)?;
    // "Inf" is a number, "1e999" is not.
    let value = text.parse().ok().filter(|value: &f64| value.is_finite() || text.ends_with(char::is_alphabetic));
    value.map(Double).ok_or_else(|| unreadable(Ty::Double))
}

fn to_bool<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    match call.text(0)? {
        "1" | "t" | "T" | "true" | "True" | "TRUE" => Ok(Bool(true)),
        "0" | "f" | "F" | "false" | "False" | "FALSE" => Ok(Bool(false)),
        _ => Err(unreadable(Ty::Bool)),
    }
}

/// Splits Rust's scientific notation into mantissa and exponent; `None` if the number is not finite.
pub(super) fn split_exponent(text: &str) -> Option<(&str, i32)> {
    text.split_once('e').and_then(|(mantissa, exponent)| Some((mantissa, exponent.parse().ok()?)))
}

/// Go's `%g`.
fn double_text(value: f64) -> String {
    match split_exponent(&format!("{value:e}")) {
        Some((_, -4..6)) => value.to_string(),
        Some((mantissa, exponent)) => format!("{mantissa}e{exponent:+03}"),
        None => format!("{value:+}").replace("inf", "Inf"),
    }
}

pub(crate) fn to_text(value: &Value) -> Evaluated<String> {
    Ok(match value {
        Value::Null => "null".into(),
        Bool(value) => value.to_string(),
        Int(value) => value.to_string(),
        Uint(value) => value.to_string(),
        Double(value) => double_text(*value),
        Value::String(text) => text.to_string(),
        Value::Bytes(bytes) => {
            str::from_utf8(bytes).map_err(|_| failed("invalid UTF-8 in bytes, cannot convert to string"))?.into()
        }
        Duration(nanos) => format!("{}s", (nanos / SECOND) as f64 + (nanos % SECOND) as f64 / 1e9),
        Timestamp(time) => time.to_string(),
        Value::Type(name) => name.to_string(),
        Value::Ip(address) => address.to_string(),
        Value::Cidr(address, bits) => format!("{address}/{bits}"),
        _ => return Err(no_overload()),
    })
}
