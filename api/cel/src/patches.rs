//! What only the mutations of admission policies have: `Object{…}`, `JSONPatch{…}`, and their values as JSON.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::Value as Json;

use crate::{
    error::{Evaluated, failed},
    library::conversions::to_text,
    meter::{ENTRY_WORK, Meter},
    types::Ty,
    value::{Map, Value},
};

const JSON_PATCH: &str = "JSONPatch";
pub(crate) const ESCAPE_KEY: &str = "jsonpatch.escapeKey";

pub(crate) fn is_type(name: &str) -> bool {
    name == JSON_PATCH || name == "Object" || name.starts_with("Object.")
}

/// `None` if the type has no such field. An `Object` has all.
pub(crate) fn field_type(type_name: &str, field: &str) -> Option<Ty> {
    match (type_name, field) {
        (JSON_PATCH, "op" | "path" | "from") => Some(Ty::String),
        (JSON_PATCH, other) if other != "value" => None,
        _ => Some(Ty::Dyn),
    }
}

/// `expected` is the name that an `Object` at this place must have, if the place is inside another one.
pub(crate) fn to_json(value: &Value, expected: Option<&str>, meter: &Meter) -> Evaluated<Json> {
    meter.work(ENTRY_WORK + value.text_bytes())?;
    Ok(match value {
        Value::Null => Json::Null,
        Value::Bool(value) => (*value).into(),
        Value::Int(value) => (*value).into(),
        Value::Uint(value) => (*value).into(),
        Value::Double(double) => {
            value.as_whole_number().and_then(|whole| i64::try_from(whole).ok()).map_or((*double).into(), Json::from)
        }
        Value::Bytes(bytes) => STANDARD.encode(&**bytes).into(),
        Value::String(_) | Value::Duration(_) | Value::Timestamp(_) => to_text(value)?.into(),
        Value::List(list) => list.items(meter).map(|item| to_json(&item?, expected, meter)).collect::<Evaluated<_>>()?,
        Value::Map(map) => map_to_json(map, expected, meter)?,
        Value::Optional(inner) => inner.as_ref().map_or(Ok(Json::Null), |inner| to_json(&inner.content, expected, meter))?,
        other => return Err(failed(format!("a value of type {} has no form in JSON", other.type_name()))),
    })
}

fn map_to_json(map: &Map, expected: Option<&str>, meter: &Meter) -> Evaluated<Json> {
    let own = map.type_name().filter(|name| *name != JSON_PATCH);
    if let (Some(own), Some(expected)) = (own, expected)
        && own != expected
    {
        let why = "which matches field name path from root Object type";
        return Err(failed(format!("type mismatch: unexpected type name {own:?}, expected {expected:?}, {why}")));
    }
    let mut object = serde_json::Map::new();
    for entry in map.entries(meter) {
        let (key, value) = entry?;
        let Value::String(name) = &key else { return Err(failed(format!("a map key of type {} is no string", key.type_name()))) };
        meter.work(name.len())?;
        let of_field = own.map(|own| format!("{own}.{}", &**name));
        object.insert(name.to_string(), to_json(&value, of_field.as_deref().or(expected), meter)?);
    }
    Ok(object.into())
}
