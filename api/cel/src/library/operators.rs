//! Operators, indexing, sizes and optionals.

use jiff::SignedDuration;

use super::conversions::to_text;
use crate::{
    comparison::{concatenate, equal, order, position},
    cost::Cost::{Append, Compare, Concatenate, Fixed, InList, Lookup},
    error::{Evaluated, failed, no_overload},
    meter::Meter,
    overload::{Call, Function},
    value::Value::{self, Bool, Double, Duration, Int, Timestamp, Uint},
};

pub(super) const FUNCTIONS: &[Function] = &[
    ("!_ bool -> bool", Fixed(1), |c| Ok(Bool(!c[0].as_bool()?))),
    ("-_ int -> int", Fixed(1), |c| calculate("_-_", &Int(0), &c[0])),
    ("-_ double -> double", Fixed(1), |c| calculate("_*_", &Double(-1.0), &c[0])),
    ("_{+,-,*,/,%}_ int int -> int", Fixed(1), arithmetic),
    ("_{+,-,*,/,%}_ uint uint -> uint", Fixed(1), arithmetic),
    ("_{+,-,*,/}_ double double -> double", Fixed(1), arithmetic),
    ("_{+,-}_ duration duration -> duration", Fixed(1), arithmetic),
    ("_{+,-}_ timestamp duration -> timestamp", Fixed(1), arithmetic),
    ("_+_ duration timestamp -> timestamp", Fixed(1), arithmetic),
    ("_-_ timestamp timestamp -> duration", Fixed(1), arithmetic),
    ("_+_ $ $ -> $ for $ in string,bytes", Concatenate, join_texts),
    ("_+_ list:A list:A -> list:A", Append, |c| concatenate(c.list(0)?, c.list(1)?, c.meter)),
    ("_==_ A A -> bool", Compare, |c| equal(&c[0], &c[1], c.meter).map(Bool)),
    ("_!=_ A A -> bool", Compare, |c| Ok(Bool(!equal(&c[0], &c[1], c.meter)?))),
    ("_{<,<=,>,>=}_ {int,uint,double} {int,uint,double} -> bool", Fixed(1), relation),
    ("_{<,<=,>,>=}_ $ $ -> bool for $ in bool,duration,timestamp", Fixed(1), relation),
    ("_{<,<=,>,>=}_ $ $ -> bool for $ in string,bytes", Compare, relation),
    ("@in A list:A -> bool", InList, |c| Ok(Bool(position(c.list(1)?.items(c.meter), &c[0], c.meter)?.is_some()))),
    ("@in A map:A:B -> bool", Lookup, |c| has_key(&c[1], &c[0], c.meter).map(Bool)),
    ("_[_] {list:B int,map:A:B A} -> B", Lookup, |c| index(&c[0], &c[1], c.meter)),
    ("_[_] optional:{list:B int,map:A:B A} -> optional:B", Lookup, |c| index(&c[0], &c[1], c.meter)),
    ("_[?_] {,optional:}{list:B int,map:A:B A} -> optional:B", Lookup, |c| Value::optional(find(&c[0], &c[1], c.meter)?)),
    ("{size $,$ .size} -> int for $ in string,bytes,list:A,map:A:B", Lookup, |c| Ok(Int(c[0].size() as i64))),
    ("optional.none -> optional:A", Fixed(1), |_| Value::optional(None)),
    ("optional.of A -> optional:A", Lookup, |c| Value::optional(Some(c[0].clone()))),
    ("optional.ofNonZeroValue A -> optional:A", Lookup, |c| Value::optional(Some(c[0].clone()).filter(|value| !is_zero(value)))),
    ("optional:A .hasValue -> bool", Fixed(1), |c| Ok(Bool(c[0].as_option()?.is_some()))),
    ("optional:A .value -> A", Fixed(1), |c| c[0].as_option()?.ok_or_else(|| failed("optional.none() dereference"))),
    // The evaluator calls these two only if the receiver has no value.
    ("optional:A .or optional:A -> optional:A", Lookup, |c| Ok(c[1].clone())),
    ("optional:A .orValue A -> A", Lookup, |c| Ok(c[1].clone())),
];

fn is_zero(value: &Value) -> bool {
    match value {
        Value::Null | Bool(false) | Duration(0) => true,
        Timestamp(time) => time.utc == jiff::civil::date(1, 1, 1).into(),
        _ => value.size() == 0 || value.as_whole_number() == Some(0),
    }
}

fn relation<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let order = order(&call[0], &call[1], call.meter)?;
    Ok(Bool(match call.name {
        "_<_" => order.is_lt(),
        "_<=_" => order.is_le(),
        "_>_" => order.is_gt(),
        _ => order.is_ge(),
    }))
}

fn join_texts<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    match call.arguments {
        [Value::Bytes(a), Value::Bytes(b)] => Ok(Value::bytes([&**a, &**b].concat())),
        _ => Ok(Value::string([call.text(0)?, call.text(1)?].concat())),
    }
}

fn arithmetic<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    calculate(call.name, &call[0], &call[1])
}

pub(super) fn calculate<'a>(operator: &str, a: &Value, b: &Value) -> Evaluated<Value<'a>> {
    let exact = |a: i128, b: i128| match operator {
        "_+_" => Ok(a + b),
        "_-_" => Ok(a - b),
        "_*_" => Ok(a.saturating_mul(b)),
        "_/_" => a.checked_div(b).ok_or_else(|| failed("division by zero")),
        _ if (a, b) == (i64::MIN.into(), -1) => Err(failed("integer overflow")),
        _ => a.checked_rem(b).ok_or_else(|| failed("modulus by zero")),
    };
    let signed = |a, b| i64::try_from(exact(a, b)?).map_err(|_| failed("integer overflow"));
    match (a, b) {
        (&Int(a), &Int(b)) => signed(a.into(), b.into()).map(Int),
        (&Uint(a), &Uint(b)) => exact(a.into(), b.into())?.try_into().map(Uint).map_err(|_| failed("unsigned integer overflow")),
        (Double(a), Double(b)) => Ok(Double(match operator {
            "_+_" => a + b,
            "_-_" => a - b,
            "_*_" => a * b,
            _ => a / b,
        })),
        (&Duration(a), &Duration(b)) => signed(a.into(), b.into()).map(Duration),
        (Timestamp(a), Timestamp(b)) => signed(a.unix_nanos(), b.unix_nanos()).map(Duration),
        (Timestamp(time), &Duration(nanos)) | (&Duration(nanos), Timestamp(time)) => time
            .plus(SignedDuration::from_nanos(signed(0, nanos.into())?))
            .map(Timestamp)
            .ok_or_else(|| failed("timestamp overflow")),
        _ => Err(no_overload()),
    }
}

/// The item or entry at `key`, if there is one. Looks through optionals.
pub(crate) fn find<'a>(container: &Value<'a>, key: &Value, meter: &Meter) -> Evaluated<Option<Value<'a>>> {
    match container {
        Value::Map(map) => map.get(key, meter)?.map_or_else(|| map.default_entry(), |found| Ok(Some(found))),
        Value::List(list) => {
            let position =
                key.as_whole_number().ok_or_else(|| failed(format!("unsupported index type '{}' in list", key.type_name())))?;
            usize::try_from(position)
                .ok()
                .filter(|position| *position < list.len())
                .map(|position| list.item(position, meter))
                .transpose()
        }
        Value::Optional(Some(inner)) => find(&inner.content, key, meter),
        _ => Ok(None),
    }
}

/// Unlike indexing, `in` does not see a map's default entry.
fn has_key(container: &Value, key: &Value, meter: &Meter) -> Evaluated<bool> {
    let Value::Map(map) = container else { return Err(no_overload()) };
    Ok(map.get(key, meter)?.is_some())
}

pub(crate) fn index<'a>(container: &Value<'a>, key: &Value, meter: &Meter) -> Evaluated<Value<'a>> {
    match (container, find(container, key, meter)?) {
        (Value::Optional(_), found) => Value::optional(found),
        (_, Some(found)) => Ok(found),
        (Value::List(_), None) => Err(failed(format!("index out of bounds: {}", to_text(key)?))),
        (_, None) => Err(failed(format!("no such key: {}", to_text(key)?))),
    }
}
