//! Quantities, semantic versions and named formats.

use std::rc::Rc;

use trireme_primitives::{
    names::{self, mask_trailing_dash},
    quantity::{Format, Quantity},
};

use crate::{
    comparison::order,
    cost::Cost::{Fixed, Passes, Validate},
    error::{Evaluated, failed, no_overload},
    formats::{self, semver::Semver, url},
    overload::{Call, Function},
    value::Value::{self, Bool, Int},
};

pub(super) const FUNCTIONS: &[Function] = &[
    ("quantity string -> Quantity", Passes(1), |c| Ok(Value::Quantity(Rc::new(Quantity::parse(c.text(0)?).map_err(failed)?)))),
    ("isQuantity string -> bool", Passes(1), |c| Ok(Bool(Quantity::parse(c.text(0)?).is_ok()))),
    ("sign Quantity -> int", Fixed(1), |c| Ok(Int(quantity(&c[0])?.sign().into()))),
    ("Quantity .isInteger -> bool", Fixed(1), |c| Ok(Bool(as_integer(c).is_ok()))),
    ("Quantity .asInteger -> int", Fixed(1), as_integer),
    ("Quantity .asApproximateFloat -> double", Fixed(1), as_double),
    ("Quantity .add {Quantity,int} -> Quantity", Fixed(1), |c| Ok(Value::Quantity(Rc::new(quantity(&c[0])? + quantity(&c[1])?)))),
    ("Quantity .sub {Quantity,int} -> Quantity", Fixed(1), |c| Ok(Value::Quantity(Rc::new(quantity(&c[0])? - quantity(&c[1])?)))),
    ("$ .isLessThan $ -> bool for $ in Quantity,Semver", Fixed(1), |c| Ok(Bool(order(&c[0], &c[1], c.meter)?.is_lt()))),
    ("$ .isGreaterThan $ -> bool for $ in Quantity,Semver", Fixed(1), |c| Ok(Bool(order(&c[0], &c[1], c.meter)?.is_gt()))),
    ("$ .compareTo $ -> int for $ in Quantity,Semver", Fixed(1), |c| Ok(Int(order(&c[0], &c[1], c.meter)? as i64))),
    ("semver string bool? -> Semver", Passes(1), parse_version),
    ("isSemver string bool? -> bool", Passes(1), |c| Ok(Bool(parse_version(c).is_ok()))),
    ("Semver .major -> int", Fixed(1), |c| version_number(c, 0)),
    ("Semver .minor -> int", Fixed(1), |c| version_number(c, 1)),
    ("Semver .patch -> int", Fixed(1), |c| version_number(c, 2)),
    ("format.{dns1123Label,dns1123Subdomain,dns1035Label}{,Prefix} -> NamedFormat", Fixed(1), format_constant),
    ("format.{qualifiedName,labelValue,uri,uuid,byte,date,datetime} -> NamedFormat", Fixed(1), format_constant),
    ("format.named string -> optional:NamedFormat", Fixed(1), |c| Value::optional(format_named(c.text(0)?))),
    ("NamedFormat .validate string -> optional:list:string", Validate, validate),
];

/// Returns what is wrong with a text.
type Validator = fn(&str) -> Vec<String>;

const FORMATS: [(&str, Validator); 13] = [
    ("dns1123Label", names::is_dns1123_label),
    ("dns1123Subdomain", names::is_dns1123_subdomain),
    ("dns1035Label", names::is_dns1035_label),
    ("dns1123LabelPrefix", |text| names::is_dns1123_label(&mask_trailing_dash(text))),
    ("dns1123SubdomainPrefix", |text| names::is_dns1123_subdomain(&mask_trailing_dash(text))),
    ("dns1035LabelPrefix", |text| names::is_dns1035_label(&mask_trailing_dash(text))),
    ("qualifiedName", names::is_qualified_name),
    ("labelValue", names::is_label_value),
    ("uri", |text| url::check_request_uri(text).err().iter().map(ToString::to_string).collect()),
    ("uuid", |text| require(formats::is_uuid, text, "does not match the UUID format")),
    ("byte", |text| require(formats::is_base64, text, "invalid base64")),
    ("date", |text| require(formats::is_date, text, "invalid date")),
    ("datetime", |text| require(formats::is_date_time, text, "invalid datetime")),
];

fn require(is_valid: fn(&str) -> bool, text: &str, message: &str) -> Vec<String> {
    if is_valid(text) { Vec::new() } else { vec![message.to_owned()] }
}

fn format_named<'a>(name: &str) -> Option<Value<'a>> {
    FORMATS.iter().find(|(known, _)| *known == name).map(|(name, _)| Value::Format(name))
}

fn format_constant<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    call.name.strip_prefix("format.").and_then(format_named).ok_or_else(no_overload)
}

fn validate<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let (_, validator) =
        FORMATS.iter().find(|(known, _)| matches!(call[0], Value::Format(name) if name == *known)).ok_or_else(no_overload)?;
    let problems = validator(call.text(1)?);
    if problems.is_empty() {
        return Value::optional(None);
    }
    Value::optional(Some(Value::strings(problems, call.meter)?))
}

fn quantity(value: &Value) -> Evaluated<Quantity> {
    match value {
        Value::Quantity(quantity) => Ok(**quantity),
        Int(units) => Ok(Quantity::from_units(*units, Format::DecimalExponent)),
        _ => Err(no_overload()),
    }
}

fn as_integer<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let exact = quantity(&call[0])?;
    let rounded = Int(exact.value());
    if quantity(&rounded)? == exact { Ok(rounded) } else { Err(failed("cannot convert value to integer")) }
}

fn as_double<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    // A sum keeps the notation of its first operand, and the exponent notation can be parsed as a float.
    let one = Quantity::from_units(1, Format::DecimalExponent);
    (one + quantity(&call[0])? - one).to_string().parse().map(Value::Double).map_err(failed)
}

fn parse_version<'a>(call: &Call<'_, 'a>) -> Evaluated<Value<'a>> {
    let parse = if matches!(call.arguments, [_, Bool(true)]) { Semver::parse_leniently } else { Semver::parse };
    Ok(Value::Semver(Rc::new(parse(call.text(0)?).map_err(failed)?)))
}

fn version_number<'a>(call: &Call<'_, 'a>, position: usize) -> Evaluated<Value<'a>> {
    if let Value::Semver(version) = &call[0] { Ok(Int(version.numbers[position] as i64)) } else { Err(no_overload()) }
}
