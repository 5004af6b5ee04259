//! Does to a JSON value what decoding it into Go's types and encoding it again would do: checks the types, removes unknown
//! fields and omitted zeros, adds the fields that are always written, and makes times and quantities canonical.
//!
//! Invariant: a normalized object does not change when a typed client reads it and writes it back, in JSON or in protobuf.

use base64::{
    Engine,
    engine::{GeneralPurpose, GeneralPurposeConfig, general_purpose::STANDARD},
};
use jiff::Timestamp;
use serde_json::{Map, Value};
use trireme_primitives::{
    field_paths::FieldPaths,
    quantity::{Quantity, QuantityError},
};

use crate::{
    json::{Json, micro_time_text, time_text},
    parse::{DecodeError, NESTED_LIMIT},
    path::Path,
    types::{Field, Presence, Scalar, Struct, Type},
};

/// Go's zero time. Kubernetes writes it as `null`. Typed clients in Rust cannot decode a `Condition` with that, so there it is
/// written out. For Go, both are the same.
pub const ZERO_TIME: &str = "0001-01-01T00:00:00Z";

/// A value of the wrong type, with the message of Go's decoder.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct TypeError(pub String);

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("illegal base64 data at input byte {offset}")]
pub struct Base64Error {
    pub offset: usize,
}

/// Why a scalar of the right JSON type cannot be parsed.
#[derive(Debug, thiserror::Error)]
enum ScalarError {
    #[error(transparent)]
    Quantity(#[from] QuantityError),
    #[error("parsing time {text:?} as {layout:?}: cannot parse {text:?} as \"2006\"")]
    Time { text: String, layout: &'static str },
    #[error(transparent)]
    Base64(#[from] Base64Error),
}

/// Normalizes a value. Returns the paths of the first hundred unknown fields.
pub fn normalize(value_type: &Type, value: &mut Value) -> Result<Vec<String>, TypeError> {
    let mut walk = Walk::default();
    walk.value(value_type, value, &Path::Root)?;
    Ok(walk.unknown.into_vec())
}

/// The zero value of a type, as Go writes it.
pub fn zero(value_type: &Type) -> Value {
    match value_type {
        Type::Scalar(Scalar::String | Scalar::Enum(_)) => "".into(),
        Type::Scalar(Scalar::Bool) => false.into(),
        Type::Scalar(Scalar::Int32 | Scalar::Int64 | Scalar::Float | Scalar::IntOrString) => 0.into(),
        Type::Scalar(Scalar::Quantity) => "0".into(),
        Type::Struct(definition) if definition.schema_or_other().is_none() => {
            let mut object = Map::new();
            add_written_fields(definition, &mut object);
            object.into()
        }
        _ => Value::Null,
    }
}

fn add_written_fields(definition: &Struct, object: &mut Map<String, Value>) {
    for field in &definition.fields {
        if matches!(field.presence, Presence::Always | Presence::AlwaysOrNull) && !object.contains_key(field.name.as_ref()) {
            let value = match field.value_type {
                _ if field.is_pointer() => Value::Null,
                Type::Scalar(Scalar::Time) if field.words.has("req") => ZERO_TIME.into(),
                _ => zero(&field.value_type),
            };
            object.insert(field.name.to_string(), value);
        }
    }
}

#[derive(Default)]
struct Walk {
    unknown: FieldPaths,
    /// A `null` in a list becomes a struct. The parser has not counted it.
    added_structs: usize,
}

impl Walk {
    fn value(&mut self, value_type: &Type, value: &mut Value, path: &Path) -> Result<(), TypeError> {
        if let Type::Struct(definition) = value_type
            && let Some((schema, other)) = definition.schema_or_other()
        {
            return self.value(&if value.is_object() { schema } else { other }.field.value_type, value, path);
        }
        match (value_type, value) {
            (Type::Any, _) => Ok(()),
            (_, value @ Value::Null) => self.replace_null(value_type, value),
            (Type::Struct(definition), Value::Object(object)) => self.fields(definition, object, path),
            (Type::List(list), Value::Array(items)) => {
                for (position, item) in items.iter_mut().enumerate() {
                    self.value(&list.item, item, &Path::Item(path, position))?;
                }
                Ok(())
            }
            (Type::Map(map), Value::Object(entries)) => {
                for (key, entry) in entries {
                    self.value(&map.value, entry, &Path::Key(path, key))?;
                }
                Ok(())
            }
            (Type::Scalar(Scalar::Bytes), value @ Value::Array(_)) => {
                *value = STANDARD.encode(bytes_of_list(value.items())?).into();
                Ok(())
            }
            (Type::Scalar(scalar), value) if fits(scalar, value) => {
                canonicalize(scalar, value).map_err(|error| TypeError(error.to_string()))
            }
            (_, value) => Err(mismatch(value_type, value, path)),
        }
    }

    fn replace_null(&mut self, value_type: &Type, value: &mut Value) -> Result<(), TypeError> {
        // Typed clients in Rust cannot decode null in a list or a map.
        *value = match value_type {
            Type::Scalar(Scalar::Bytes) => "".into(),
            Type::List(_) => Value::Array(Vec::new()),
            _ => zero(value_type),
        };
        self.added_structs += usize::from(value.is_object());
        if self.added_structs > NESTED_LIMIT { Err(TypeError(DecodeError::TooManyNested.to_string())) } else { Ok(()) }
    }

    fn fields(&mut self, definition: &Struct, object: &mut Map<String, Value>, path: &Path) -> Result<(), TypeError> {
        let mut result = Ok(());
        object.retain(|name, value| {
            let path = Path::Field(path, definition, name);
            let Some(field) = definition.field(name) else {
                self.unknown.add(&path);
                return false;
            };
            if result.is_ok() && !value.is_null() {
                result = self.value(&field.value_type, value, &path);
            }
            !is_unset(field, value)
        });
        add_written_fields(definition, object);
        result
    }
}

/// Protobuf cannot tell an empty list or map from a missing one, so both count as unset.
fn is_unset(field: &Field, value: &Value) -> bool {
    match field.value_type {
        Type::Any | Type::Struct(_) => value.is_null(),
        Type::List(_) | Type::Map(_) => value.is_zero(),
        Type::Scalar(_) => value.is_null() || field.presence == Presence::UnlessZero && value.is_zero(),
    }
}

fn fits(scalar: &Scalar, value: &Value) -> bool {
    let is_int32 = || value.as_i64().is_some_and(|number| i32::try_from(number).is_ok());
    match scalar {
        Scalar::String | Scalar::Enum(_) | Scalar::Bytes | Scalar::Time | Scalar::MicroTime => value.is_string(),
        Scalar::Bool => value.is_boolean(),
        Scalar::Int32 => is_int32(),
        Scalar::Int64 => value.is_i64(),
        Scalar::Float => value.is_number(),
        Scalar::IntOrString => value.is_string() || is_int32(),
        // The parser of quantities gets any JSON.
        Scalar::Quantity => true,
    }
}

fn canonicalize(scalar: &Scalar, value: &mut Value) -> Result<(), ScalarError> {
    *value = match scalar {
        Scalar::Quantity => match value.as_str() {
            Some(text) => Quantity::canonical_text(text.trim()),
            None => Quantity::canonical_text(&value.to_string()),
        }?
        .into(),
        Scalar::Time => parse_time(value.text(), "2006-01-02T15:04:05Z07:00")?.map(time_text).into(),
        Scalar::MicroTime => parse_time(value.text(), "2006-01-02T15:04:05.000000Z07:00")?.map(micro_time_text).into(),
        Scalar::Bytes => STANDARD.encode(decode_base64(value.text())?).into(),
        // Go writes a whole number without a fraction.
        Scalar::Float => match value.as_f64().and_then(|number| number.to_string().parse::<i64>().ok()) {
            Some(whole) => whole.into(),
            None => return Ok(()),
        },
        _ => return Ok(()),
    };
    Ok(())
}

/// The amounts in a `ResourceList` have at most three decimals.
pub fn round_up_to_millis(text: &mut Value) {
    let Ok(amount) = Quantity::parse(text.text()) else { return };
    let rounded = Quantity::from_millis(amount.millis(), amount.format());
    // The other case is an amount too large to count in thousandths.
    if rounded != amount && rounded.value() == amount.value() {
        *text = rounded.to_string().into();
    }
}

/// `None` for the zero time.
fn parse_time(text: &str, layout: &'static str) -> Result<Option<Timestamp>, ScalarError> {
    /// The years before 1 have no form that every client can parse.
    const ZERO_SECOND: i64 = -62_135_596_800;
    match text.parse::<Timestamp>().ok().or_else(|| parse_unusual_time(text)) {
        Some(time) if text.as_bytes().get(10) == Some(&b'T') => Ok(Some(time).filter(|time| time.as_second() > ZERO_SECOND)),
        _ => Err(ScalarError::Time { text: text.to_owned(), layout }),
    }
}

/// Reads the times that Go accepts and jiff does not: an hour of one digit, more than nine decimals, and the last day of the year 9999.
/// That day is the usual way to say "never". It becomes the latest time that typed clients in Rust can decode.
fn parse_unusual_time(text: &str) -> Option<Timestamp> {
    let (date, rest) = text.split_once('T')?;
    let (clock, zone) = rest.split_at(rest.find(['Z', '+', '-'])?);
    let (whole, decimals) = clock.split_once(['.', ',']).unwrap_or((clock, "0"));
    let decimals =
        if decimals.len() > 9 && decimals.bytes().all(|byte| byte.is_ascii_digit()) { &decimals[..9] } else { decimals };
    let time = format!("{whole:0>8}.{decimals}{zone}");
    match format!("{date}T{time}").parse() {
        Ok(parsed) => Some(parsed),
        Err(_) if matches!(date, "9999-12-30" | "9999-12-31") => {
            format!("2000-01-01T{time}").parse::<Timestamp>().ok().map(|_| Timestamp::MAX)
        }
        Err(_) => None,
    }
}

/// Go also reads bytes from a list of numbers, which is how serde writes a `Vec<u8>`.
fn bytes_of_list(items: &[Value]) -> Result<Vec<u8>, TypeError> {
    let bytes = items.iter().map(byte_of_item).collect::<Option<_>>();
    bytes.ok_or_else(|| TypeError("json: cannot unmarshal an item of the array into Go value of type uint8".to_owned()))
}

fn byte_of_item(item: &Value) -> Option<u8> {
    match item {
        Value::Null => Some(0),
        _ => u8::try_from(item.as_u64()?).ok(),
    }
}

/// Decodes base64 as Go does: line breaks and unused bits are ignored.
pub fn decode_base64(text: &str) -> Result<Vec<u8>, Base64Error> {
    const LENIENT: GeneralPurpose =
        GeneralPurpose::new(&base64::alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));
    LENIENT.decode(text).or_else(|_| LENIENT.decode(text.replace(['\r', '\n'], ""))).map_err(|_| {
        let foreign = text.find(|letter: char| !letter.is_ascii_alphanumeric() && !"+/=\r\n".contains(letter));
        Base64Error { offset: foreign.unwrap_or(text.len() / 4 * 4) }
    })
}

fn mismatch(expected: &Type, value: &Value, path: &Path) -> TypeError {
    let expects_number = matches!(expected, Type::Scalar(Scalar::Int32 | Scalar::Int64 | Scalar::IntOrString));
    let found = match value {
        Value::Number(number) if expects_number => &format!("number {number}"),
        Value::Number(_) => "number",
        Value::Null => "null",
        Value::Bool(_) => "bool",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    let fields = path.fields();
    let destination = fields.last().map_or("value".to_owned(), |(holder, _)| {
        let names: Vec<&str> = fields.iter().map(|(_, name)| *name).collect();
        format!("struct field {}.{}", holder.name.rsplit('.').next().unwrap_or_default(), names.join("."))
    });
    TypeError(format!("json: cannot unmarshal {found} into Go {destination} of type {}", go_name(expected)))
}

fn go_name(value_type: &Type) -> String {
    match value_type {
        Type::Struct(definition) => name_with_version(&definition.name),
        Type::Scalar(Scalar::Enum(definition)) => name_with_version(&definition.name),
        Type::List(list) => format!("[]{}", go_name(&list.item)),
        Type::Map(map) => format!("map[string]{}", go_name(&map.value)),
        Type::Scalar(Scalar::String | Scalar::Time | Scalar::MicroTime) => "string".to_owned(),
        Type::Scalar(Scalar::Bool) => "bool".to_owned(),
        Type::Scalar(Scalar::Int32 | Scalar::IntOrString) => "int32".to_owned(),
        Type::Scalar(Scalar::Int64) => "int64".to_owned(),
        Type::Scalar(Scalar::Float) => "float64".to_owned(),
        Type::Scalar(Scalar::Bytes) => "[]uint8".to_owned(),
        Type::Scalar(Scalar::Quantity) => "resource.Quantity".to_owned(),
        Type::Any => "interface {}".to_owned(),
    }
}

/// `v1.Pod` for `core.v1.Pod`.
fn name_with_version(name: &str) -> String {
    name.rmatch_indices('.').nth(1).map_or(name, |(dot, _)| &name[dot + 1..]).to_owned()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::types;

    fn normalized(name: &str, mut value: Value) -> Result<(Value, Vec<String>), TypeError> {
        normalize(&types::named(name).unwrap(), &mut value).map(|unknown| (value, unknown))
    }

    #[test]
    fn zeros_are_kept_only_where_go_writes_them() {
        let container = json!({
            "tty": false, "args": [], "env": [{ "name": "A", "value": "", "x": 1 }], "securityContext": { "runAsUser": 0 },
            "resources": { "limits": { "cpu": 0.5, "memory": "1024Mi" } },
        });
        let expected = json!({
            "name": "", "env": [{ "name": "A" }], "securityContext": { "runAsUser": 0 },
            "resources": { "limits": { "cpu": "500m", "memory": "1Gi" } },
        });
        assert_eq!(normalized("core.v1.Container", container), Ok((expected, vec!["env[0].x".to_owned()])));
    }

    #[test]
    fn bytes_can_be_a_list_of_numbers() {
        let data = |value: Value| {
            normalized("core.v1.Secret", json!({ "data": { "a": value } })).map(|(secret, _)| secret["data"].clone())
        };
        assert_eq!(data(json!([104, null, 255])), Ok(json!({ "a": "aAD/" })));
        for list in [json!([256]), json!(["a"])] {
            assert!(data(list).unwrap_err().0.ends_with("of type uint8"));
        }
    }

    #[test]
    fn every_time_that_go_reads_is_accepted() {
        for (text, expected) in [
            ("9999-12-31T23:59:59Z", Some("9999-12-30T22:00:00Z")),
            ("9999-12-31T23:59:59.9999999+00:00", Some("9999-12-30T22:00:00Z")),
            ("2020-01-01T3:04:05+01:00", Some("2020-01-01T02:04:05Z")),
            ("2020-01-01T03:04:05.0123456789012Z", Some("2020-01-01T03:04:05Z")),
            ("9999-12-31T25:00:00Z", None),
            ("2020-02-30T00:00:00Z", None),
        ] {
            assert_eq!(parse_time(text, "").ok().flatten().map(time_text).as_deref(), expected, "{text}");
        }
    }

    #[test]
    fn opaque_json_is_kept_as_it_is() {
        let schema =
            json!({ "default": [], "properties": { "limits": {} }, "additionalProperties": false, "items": { "enum": [{}] } });
        assert_eq!(normalized("apiextensions.k8s.io.v1.JSONSchemaProps", schema.clone()), Ok((schema, Vec::new())));
    }

    #[test]
    fn a_value_of_the_wrong_type_gets_the_message_of_go() {
        let pod = json!({ "spec": { "containers": [{ "ports": [{ "containerPort": "80" }] }] } });
        let expected =
            "json: cannot unmarshal string into Go struct field ContainerPort.spec.containers.ports.containerPort of type int32";
        assert_eq!(normalized("core.v1.Pod", pod).unwrap_err().0, expected);
    }

    #[test]
    fn nulls_cannot_become_any_number_of_structs() {
        let spec = json!({ "containers": vec![Value::Null; NESTED_LIMIT + 1] });
        assert!(normalized("core.v1.PodSpec", spec).unwrap_err().0.contains("too large"));
    }
}
