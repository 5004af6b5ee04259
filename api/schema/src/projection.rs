//! Parses only some fields of a JSON text. Skipping the others is several times faster than building them.

use std::fmt;

use serde::{
    Deserialize, Deserializer,
    de::{DeserializeSeed, IgnoredAny, MapAccess, SeqAccess, Visitor},
};
use serde_json::{Map, Value};

/// The fields to keep. A field without children is kept whole.
#[derive(Debug, Default)]
pub struct Projection {
    children: Vec<(String, Projection)>,
}

impl Projection {
    /// Keeps these paths, of which none may be a prefix of another. A path goes through lists: `spec.containers.name`.
    pub fn new<'a>(paths: impl IntoIterator<Item = &'a str>) -> Self {
        let mut root = Self::default();
        for path in paths {
            path.split('.').fold(&mut root, Self::child);
        }
        root
    }

    fn child(&mut self, name: &str) -> &mut Self {
        let position = self.children.iter().position(|(known, _)| known == name).unwrap_or_else(|| {
            self.children.push((name.to_owned(), Self::default()));
            self.children.len() - 1
        });
        &mut self.children[position].1
    }

    /// The object with at least the fields of the projection.
    pub fn parse(&self, json: &[u8]) -> serde_json::Result<Value> {
        let mut deserializer = serde_json::Deserializer::from_slice(json);
        let projected = self.deserialize(&mut deserializer).and_then(|value| deserializer.end().map(|()| value));
        // A custom object can have a scalar where a path goes on.
        projected.or_else(|_| serde_json::from_slice(json))
    }
}

impl<'de> DeserializeSeed<'de> for &Projection {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        if self.children.is_empty() { Value::deserialize(deserializer) } else { deserializer.deserialize_any(self) }
    }
}

impl<'de> Visitor<'de> for &Projection {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object or a list")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        std::iter::from_fn(|| access.next_element_seed(self).transpose()).collect()
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let mut object = Map::new();
        while let Some(key) = access.next_key::<&str>()? {
            if let Some((name, child)) = self.children.iter().find(|(name, _)| name == key) {
                object.insert(name.clone(), access.next_value_seed(child)?);
            } else {
                access.next_value::<IgnoredAny>()?;
            }
        }
        Ok(object.into())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_paths_are_kept() {
        let projection = Projection::new(["a.b", "c"]);
        let parse = |value: Value| projection.parse(value.to_string().as_bytes()).unwrap();
        assert_eq!(
            parse(json!({ "a": [{ "b": 1, "x": 2 }], "c": { "d": 3 }, "e": 4 })),
            json!({ "a": [{ "b": 1 }], "c": { "d": 3 } })
        );
        assert_eq!(parse(json!({ "a": 1, "\n": 2, "c": 3 }))["c"], 3);
        assert!(projection.parse(b"{\"e\":").unwrap_err().is_eof());
    }
}
