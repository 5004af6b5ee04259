//! Protobuf to JSON, with the same limits as for a body in JSON.

use base64::{Engine, engine::general_purpose::STANDARD};
use jiff::Timestamp;
use serde_json::{Map, Value};

use super::wire::{Field, ProtobufError, Reader};
use crate::{
    json::{Json, micro_time_text},
    parse::{self, DEPTH_LIMIT, DecodeError, NESTED_LIMIT},
    types::{Scalar, Struct, Type},
};

type Result<T> = std::result::Result<T, ProtobufError>;

/// The result still has the zeros that protobuf always writes.
pub fn message(message_type: &Type, bytes: &[u8]) -> Result<Value> {
    Decoder::default().value(message_type, Field::Bytes(bytes))
}

#[derive(Default)]
struct Decoder {
    depth: usize,
    /// The number of lists and maps so far.
    nested: usize,
}

impl Decoder {
    /// Runs `decode` one list or map deeper.
    fn deeper<T>(&mut self, decode: impl FnOnce(&mut Self) -> Result<T>) -> Result<T> {
        if self.depth >= DEPTH_LIMIT {
            return Err(ProtobufError::Invalid("exceeded max depth".to_owned()));
        }
        self.depth += 1;
        let decoded = decode(self);
        self.depth -= 1;
        decoded
    }

    fn count_nested(&mut self) -> Result<()> {
        self.nested += 1;
        if self.nested > NESTED_LIMIT { Err(ProtobufError::Invalid(DecodeError::TooManyNested.to_string())) } else { Ok(()) }
    }

    fn value(&mut self, value_type: &Type, field: Field) -> Result<Value> {
        match value_type {
            Type::Scalar(scalar) => scalar_value(scalar, field),
            Type::Any => match Reader::bytes_of(field.bytes()?, 1)? {
                [] => Ok(Value::Null),
                json => parse::parse_part(json, self.depth, &mut self.nested)
                    .map_err(|error| ProtobufError::Invalid(error.to_string())),
            },
            Type::Struct(definition) => {
                self.count_nested()?;
                let mut object = Map::new();
                self.deeper(|decoder| decoder.fields(definition, field.bytes()?, &mut object))?;
                Ok(match definition.schema_or_other() {
                    Some((schema, other)) => {
                        [schema, other].iter().find_map(|wire| object.remove(wire.field.name.as_ref())).unwrap_or_default()
                    }
                    None => object.into(),
                })
            }
            // A list in a message of its own.
            Type::List(_) | Type::Map(_) => {
                let mut reader = Reader::new(field.bytes()?);
                let mut list = Value::Null;
                while let Some((_, item)) = reader.field()? {
                    self.add(value_type, item, &mut list)?;
                }
                Ok(list)
            }
        }
    }

    fn fields(&mut self, definition: &Struct, bytes: &[u8], object: &mut Map<String, Value>) -> Result<()> {
        let mut reader = Reader::new(bytes);
        while let Some((number, content)) = reader.field()? {
            let Ok(position) = definition.message.binary_search_by_key(&number, |wire| wire.number) else { continue };
            let wire = &definition.message[position];
            let field = &definition.message[position].field;
            match &field.value_type {
                Type::Struct(embedded) if field.name.is_empty() => self.fields(embedded, content.bytes()?, object)?,
                Type::List(_) if wire.is_wrapped => {
                    drop(object.insert(field.name.to_string(), self.value(&field.value_type, content)?))
                }
                value_type => self.add(value_type, content, object.entry(field.name.as_ref()).or_insert(Value::Null))?,
            }
        }
        Ok(())
    }

    /// Adds an item to a list or an entry to a map, or replaces any other value.
    fn add(&mut self, value_type: &Type, content: Field, slot: &mut Value) -> Result<()> {
        match (value_type, slot) {
            (Type::List(_) | Type::Map(_), slot @ Value::Null) => {
                self.count_nested()?;
                *slot = if matches!(value_type, Type::List(_)) { Value::Array(Vec::new()) } else { Map::new().into() };
                self.add(value_type, content, slot)?;
            }
            (Type::List(list), Value::Array(items)) => match (&list.item, content) {
                (Type::Scalar(scalar @ (Scalar::Bool | Scalar::Int32 | Scalar::Int64)), Field::Bytes(packed)) => {
                    let mut reader = Reader::new(packed);
                    while let Some(number) = reader.packed_item()? {
                        items.push(scalar_value(scalar, number)?);
                    }
                }
                _ => items.push(self.deeper(|decoder| decoder.value(&list.item, content))?),
            },
            (Type::Map(map), Value::Object(entries)) => {
                let key = Field::Bytes(Reader::bytes_of(content.bytes()?, 1)?).text()?;
                let value = Field::Bytes(Reader::bytes_of(content.bytes()?, 2)?);
                entries.insert(key, self.deeper(|decoder| decoder.value(&map.value, value))?);
            }
            (_, slot) => *slot = self.value(value_type, content)?,
        }
        Ok(())
    }
}

fn scalar_value(scalar: &Scalar, field: Field) -> Result<Value> {
    let integer = |number| Reader::find(field.bytes()?, number)?.map_or(Ok(0), Field::integer);
    let text = |number| Field::Bytes(Reader::bytes_of(field.bytes()?, number)?).text();
    Ok(match scalar {
        Scalar::String | Scalar::Enum(_) => field.text()?.into(),
        Scalar::Bool => (field.integer()? != 0).into(),
        Scalar::Int32 | Scalar::Int64 => field.integer()?.into(),
        Scalar::Float => field.double()?.into(),
        Scalar::Bytes => STANDARD.encode(field.bytes()?).into(),
        Scalar::Quantity => Some(Value::from(text(1)?)).filter(|text| !text.is_zero()).unwrap_or_else(|| "0".into()),
        Scalar::IntOrString if integer(1)? == 0 => integer(2)?.into(),
        Scalar::IntOrString => text(3)?.into(),
        Scalar::Time | Scalar::MicroTime if field.bytes()?.is_empty() => Value::Null,
        Scalar::Time | Scalar::MicroTime => {
            let nanoseconds = i32::try_from(integer(2)?).map_err(|_| ProtobufError::Malformed)?;
            let seconds = integer(1)?.min(Timestamp::MAX.as_second());
            micro_time_text(Timestamp::new(seconds, nanoseconds).map_err(|_| ProtobufError::Malformed)?).into()
        }
    })
}
