//! JSON to protobuf, to the byte as Go writes it: fields in the order of their numbers, and all that are no pointers.

use serde_json::Value;

use super::wire::{put_bytes, put_double, put_integer, put_message};
use crate::{
    json::Json,
    normalize::decode_base64,
    types::{Scalar, Struct, Type, WireField},
};

/// The message of a struct, without an envelope.
pub fn message(message_type: &Type, object: &Value) -> Vec<u8> {
    let mut out = Vec::new();
    if let Type::Struct(definition) = message_type {
        fields(&mut out, definition, object);
    }
    out
}

fn fields(out: &mut Vec<u8>, definition: &Struct, object: &Value) {
    let schema_number = definition.schema_or_other().map(|(schema, _)| schema.number);
    for WireField { number, field, is_wrapped } in &definition.message {
        let value = match schema_number {
            Some(schema) if (schema == *number) == object.is_object() => object,
            // `additionalProperties` with a schema also allows more properties.
            Some(_) if field.name == "Allows" => &Value::Bool(true),
            Some(_) => &Value::Null,
            None if field.name.is_empty() => object,
            None => &object[field.name.as_ref()],
        };
        match &field.value_type {
            Type::List(list) if !is_wrapped => {
                for item in value.items().iter() {
                    put(out, *number, &list.item, item);
                }
            }
            Type::List(_) | Type::Scalar(Scalar::Bytes) if value.is_null() => {}
            _ if value.is_null() && field.is_pointer() => {}
            value_type => put(out, *number, value_type, value),
        }
    }
}

fn put(out: &mut Vec<u8>, number: u32, value_type: &Type, value: &Value) {
    match value_type {
        Type::Scalar(scalar) => put_scalar(out, number, scalar, value),
        Type::Struct(definition) => put_message(out, number, |out| fields(out, definition, value)),
        Type::List(list) => put_message(out, number, |out| {
            for item in value.items().iter() {
                put(out, 1, &list.item, item);
            }
        }),
        Type::Map(map) => {
            for (key, entry) in value.entries() {
                put_message(out, number, |out| {
                    put_bytes(out, 1, key.as_bytes());
                    put(out, 2, &map.value, entry);
                });
            }
        }
        Type::Any if value.is_null() => put_bytes(out, number, &[]),
        Type::Any => put_message(out, number, |out| put_bytes(out, 1, &serde_json::to_vec(value).unwrap_or_default())),
    }
}

fn put_scalar(out: &mut Vec<u8>, number: u32, scalar: &Scalar, value: &Value) {
    match scalar {
        Scalar::String | Scalar::Enum(_) => put_bytes(out, number, value.text().as_bytes()),
        Scalar::Bool => put_integer(out, number, value.flag().into()),
        Scalar::Int32 | Scalar::Int64 => put_integer(out, number, value.int()),
        Scalar::Float => put_double(out, number, value.as_f64().unwrap_or_default()),
        Scalar::Bytes => put_bytes(out, number, &decode_base64(value.text()).unwrap_or_default()),
        Scalar::Quantity => put_message(out, number, |out| put_bytes(out, 1, value.as_str().unwrap_or("0").as_bytes())),
        Scalar::IntOrString => put_message(out, number, |out| {
            put_integer(out, 1, value.is_string().into());
            put_integer(out, 2, value.int());
            put_bytes(out, 3, value.text().as_bytes());
        }),
        Scalar::Time | Scalar::MicroTime => put_message(out, number, |out| {
            if let Some(time) = value.time() {
                put_integer(out, 1, time.as_second());
                put_integer(out, 2, time.subsec_nanosecond().into());
            }
        }),
    }
}
