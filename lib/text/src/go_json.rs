//! Decodes JSON as Go's `encoding/json` does, for the formats that only Go programs read: images, registries and Docker.
//!
//! The name of a field matches in any case, the last of a repeated field counts, and `null` is the zero value of any type. Kubernetes'
//! own API has another decoder, for which case matters.

use serde::{
    Deserializer,
    de::{
        DeserializeOwned, IntoDeserializer, Visitor,
        value::{MapDeserializer, SeqDeserializer},
    },
    forward_to_deserialize_any,
};
use serde_json::{Error, Map, Value};

use crate::unicode;

pub fn from_slice<T: DeserializeOwned>(json: &[u8]) -> Result<T, Error> {
    T::deserialize(Lenient(serde_json::from_slice(&unicode::repair(json))?))
}

struct Lenient(Value);

impl Lenient {
    fn or_zero(self, zero: impl Into<Value>) -> Self {
        if self.0.is_null() { Self(zero.into()) } else { self }
    }
}

impl IntoDeserializer<'_, Error> for Lenient {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

macro_rules! with_zero {
    ($zero:expr => $($method:ident)+) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            self.or_zero($zero).deserialize_any(visitor)
        }
    )+};
}

impl<'de> Deserializer<'de> for Lenient {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0 {
            Value::Array(items) => SeqDeserializer::new(items.into_iter().map(Self)).deserialize_any(visitor),
            Value::Object(fields) => {
                MapDeserializer::new(fields.into_iter().map(|(key, value)| (key, Self(value)))).deserialize_any(visitor)
            }
            scalar => scalar.deserialize_any(visitor),
        }
    }

    fn deserialize_struct<V: Visitor<'de>>(self, _: &str, names: &'static [&'static str], visitor: V) -> Result<V::Value, Error> {
        let mut value = self.or_zero(Map::new()).0;
        if let Value::Object(fields) = &mut value {
            for name in names {
                let other_case =
                    fields.keys().find(|key| key.eq_ignore_ascii_case(name) && !names.contains(&key.as_str())).cloned();
                if let Some(field) = other_case.and_then(|key| fields.remove(&key)) {
                    fields.entry(*name).or_insert(field);
                }
            }
        }
        Self(value).deserialize_any(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.is_null() { visitor.visit_none() } else { visitor.visit_some(self) }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(self, _: &str, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        name: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.deserialize_enum(name, variants, visitor)
    }

    with_zero!(false => deserialize_bool);
    with_zero!(0 => deserialize_i32 deserialize_i64 deserialize_u16 deserialize_u32 deserialize_u64 deserialize_f64);
    with_zero!("" => deserialize_str deserialize_string);
    with_zero!(Vec::<Value>::new() => deserialize_seq);
    with_zero!(Map::new() => deserialize_map);
    forward_to_deserialize_any! { i8 i16 i128 u8 u128 f32 char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use serde::Deserialize;

    #[derive(Debug, Default, Deserialize, PartialEq)]
    #[serde(default)]
    struct Config {
        size: u64,
        env: Vec<String>,
        parts: BTreeMap<String, Config>,
    }

    #[test]
    fn case_and_nulls_mean_what_they_mean_in_go() {
        let read: Config =
            super::from_slice(br#"{"size":1,"size":2,"ENV":[null,"\ud800"],"Parts":{"A":null,"b":{"size":null}}}"#).unwrap();
        let parts = [("A".to_owned(), Config::default()), ("b".to_owned(), Config::default())].into();
        assert_eq!(read, Config { size: 2, env: vec![String::new(), "\u{fffd}".to_owned()], parts });
        assert!(super::from_slice::<Config>(br#"{"size":"1"}"#).unwrap_err().is_data());
    }
}
