//! Parses JSON and YAML from clients. Limits size and depth, and finds duplicate fields.
//!
//! YAML has the same meaning as in `sigs.k8s.io/yaml`: words like `yes` and `on` are booleans, `0644` is octal, and keys of other
//! types become strings.

use std::{
    cell::{Cell, RefCell},
    fmt,
};

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value};
use trireme_api::field_paths::FieldPaths;

use crate::path::Path;

/// The largest body that a request may have, in bytes (3 MiB, as in kube-apiserver).
pub const SIZE_LIMIT_BYTES: usize = 3 * 1024 * 1024;
/// The maximum nesting depth of lists and maps.
pub const DEPTH_LIMIT: usize = 100;
/// The maximum number of lists and maps in an object. One of three bytes can need more than a kilobyte of memory when it is
/// decoded, so 3 MiB of them would fill the memory. The largest real objects have about ten thousand.
pub const NESTED_LIMIT: usize = 100_000;

/// A parsed value, and the duplicate fields in its text.
#[derive(Clone, Debug, PartialEq)]
pub struct Parsed {
    pub value: Value,
    /// The paths of fields that occur more than once (`spec.foo`), at most a hundred. The last occurrence counts.
    pub duplicates: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    #[error("Request entity too large: limit is {SIZE_LIMIT_BYTES}")]
    TooLarge,
    #[error("Request entity too large: limit is {NESTED_LIMIT} lists and maps")]
    TooManyNested,
    #[error("{0}")]
    Json(String),
    #[error("error converting YAML to JSON: {0}")]
    Yaml(String),
}

/// Parses one JSON value. Other data after it is an error.
pub fn parse_json(bytes: &[u8]) -> Result<Parsed, DecodeError> {
    if bytes.len() > SIZE_LIMIT_BYTES {
        return Err(DecodeError::TooLarge);
    }
    let state = ParserState::default();
    let value = state.json(bytes, 0);
    state.finish(value)
}

/// Parses JSON that lies `depth` levels deep in a larger object. `nested` counts the lists and maps of the whole object.
pub(crate) fn parse_part(bytes: &[u8], depth: usize, nested: &mut usize) -> Result<Value, DecodeError> {
    let state = ParserState { nested: Cell::new(*nested), ..ParserState::default() };
    let value = state.json(bytes, depth);
    *nested = state.nested.get();
    state.finish(value).map(|parsed| parsed.value)
}

/// Parses one YAML document. An empty one is null.
pub fn parse_yaml(bytes: &[u8]) -> Result<Parsed, DecodeError> {
    if bytes.len() > SIZE_LIMIT_BYTES {
        return Err(DecodeError::TooLarge);
    }
    let text = std::str::from_utf8(bytes).map_err(|error| DecodeError::Yaml(error.to_string()))?;
    let options = serde_saphyr::options! {
        duplicate_keys: serde_saphyr::DuplicateKeyPolicy::LastWins,
        legacy_octal_numbers: true,
        with_snippet: false,
        budget: serde_saphyr::budget! { max_total_scalar_bytes: SIZE_LIMIT_BYTES },
    };
    let state = ParserState::default();
    let value = serde_saphyr::with_deserializer_from_str_with_options(text, options, |deserializer| {
        ValueSeed { state: &state, depth: 0, path: &Path::Root }.deserialize(deserializer)
    });
    state.finish(value.map_err(|error| DecodeError::Yaml(error.to_string())))
}

/// Whether a value that was not parsed from a single body has more lists and maps than [`NESTED_LIMIT`].
pub fn has_too_many_nested(value: &Value) -> bool {
    count_nested(value) > NESTED_LIMIT
}

/// The number of lists and maps in a value.
pub(crate) fn count_nested(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(count_nested).sum::<usize>(),
        Value::Object(fields) => 1 + fields.values().map(count_nested).sum::<usize>(),
        _ => 0,
    }
}

#[derive(Default)]
struct ParserState {
    duplicates: RefCell<FieldPaths>,
    nested: Cell<usize>,
}

impl ParserState {
    fn finish(self, value: Result<Value, DecodeError>) -> Result<Parsed, DecodeError> {
        if self.nested.get() > NESTED_LIMIT {
            return Err(DecodeError::TooManyNested);
        }
        Ok(Parsed { value: value?, duplicates: self.duplicates.into_inner().into_vec() })
    }

    fn json(&self, bytes: &[u8], depth: usize) -> Result<Value, DecodeError> {
        let mut deserializer = serde_json::Deserializer::from_slice(bytes);
        let value = ValueSeed { state: self, depth, path: &Path::Root }.deserialize(&mut deserializer);
        value.and_then(|value| deserializer.end().map(|()| value)).map_err(|error| DecodeError::Json(error.to_string()))
    }
}

#[derive(Clone, Copy)]
struct ValueSeed<'a> {
    state: &'a ParserState,
    depth: usize,
    path: &'a Path<'a>,
}

impl ValueSeed<'_> {
    fn deeper<E: de::Error>(self) -> Result<Self, E> {
        if self.depth >= DEPTH_LIMIT {
            return Err(E::custom("exceeded max depth"));
        }
        self.state.nested.set(self.state.nested.get() + 1);
        if self.state.nested.get() > NESTED_LIMIT {
            return Err(E::custom("too many lists and maps"));
        }
        Ok(Self { depth: self.depth + 1, ..self })
    }
}

impl<'de> DeserializeSeed<'de> for ValueSeed<'_> {
    type Value = Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for ValueSeed<'_> {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(Value::Bool(value))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_f64<E: de::Error>(self, value: f64) -> Result<Value, E> {
        Number::from_f64(value).map(Value::Number).ok_or_else(|| E::custom("a number that JSON cannot hold"))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(Value::String(value))
    }

    fn visit_none<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<Value, D::Error> {
        self.deserialize(deserializer)
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.deeper()?;
        let mut list = Vec::new();
        loop {
            let item = access.next_element_seed(ValueSeed { path: &Path::Item(self.path, list.len()), ..inner })?;
            match item {
                Some(item) => list.push(item),
                None => return Ok(Value::Array(list)),
            }
        }
    }

    fn visit_map<A: MapAccess<'de>>(self, mut access: A) -> Result<Value, A::Error> {
        let inner = self.deeper()?;
        let mut object = Map::new();
        while let Some(key) = access.next_key_seed(KeySeed)? {
            let path = &Path::Key(self.path, &key);
            if object.contains_key(&key) {
                self.state.duplicates.borrow_mut().add(path);
            }
            let value = access.next_value_seed(ValueSeed { path, ..inner })?;
            object.insert(key, value);
        }
        Ok(Value::Object(object))
    }
}

/// Decodes a key. A scalar of any type becomes a string.
struct KeySeed;

impl<'de> DeserializeSeed<'de> for KeySeed {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for KeySeed {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_bool<E>(self, key: bool) -> Result<String, E> {
        Ok(key.to_string())
    }

    fn visit_i64<E>(self, key: i64) -> Result<String, E> {
        Ok(key.to_string())
    }

    fn visit_u64<E>(self, key: u64) -> Result<String, E> {
        Ok(key.to_string())
    }

    fn visit_f64<E>(self, key: f64) -> Result<String, E> {
        Ok(key.to_string())
    }

    fn visit_str<E>(self, key: &str) -> Result<String, E> {
        Ok(key.to_owned())
    }

    fn visit_string<E>(self, key: String) -> Result<String, E> {
        Ok(key)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    fn yaml(text: &str) -> Value {
        parse_yaml(text.as_bytes()).unwrap_or_else(|error| panic!("{text}: {error}")).value
    }

    #[test]
    fn yaml_has_the_same_meaning_as_in_kubernetes() {
        let cases = [
            ("a: 1", json!({ "a": 1 })),
            ("a: 'y'\nb: y\nc: off\nd: Yes\ne: true", json!({ "a": "y", "b": true, "c": false, "d": true, "e": true })),
            ("a: 0644\nb: 0o644\nc: 0x1F", json!({ "a": 420, "b": 420, "c": 31 })),
            ("a: 1.5\nb: 1e3\nc: \"1\"", json!({ "a": 1.5, "b": 1000.0, "c": "1" })),
            ("a: ~\nb:\nc: null", json!({ "a": null, "b": null, "c": null })),
            ("1: a\ntrue: b", json!({ "1": "a", "true": "b" })),
            ("- a\n- {b: [c]}", json!(["a", { "b": ["c"] }])),
            ("a: |\n  x\n  y\nb: >\n  x\n  y\n", json!({ "a": "x\ny\n", "b": "x y\n" })),
            (
                "a: &x {k: v}\nb: *x\nc: {<<: *x, l: w}",
                json!({ "a": { "k": "v" }, "b": { "k": "v" }, "c": { "k": "v", "l": "w" } }),
            ),
            ("---\na: 2001-01-01\n", json!({ "a": "2001-01-01" })),
            ("image: nginx:1.27", json!({ "image": "nginx:1.27" })),
            ("", Value::Null),
        ];
        for (text, expected) in cases {
            assert_eq!(yaml(text), expected, "{text}");
        }
    }

    #[test]
    fn duplicates_are_found() {
        let body = br#"{"a":1,"spec":{"list":[{"x":1},{"x":1,"x":2,"x":3}],"b":{},"b":{"c":1}},"a":2}"#;
        let parsed = parse_json(body).unwrap();
        assert_eq!(parsed.duplicates, ["spec.list[1].x", "spec.b", "a"]);
        assert_eq!(parsed.value, json!({ "a": 2, "spec": { "list": [{ "x": 1 }, { "x": 3 }], "b": { "c": 1 } } }));
        let parsed = parse_yaml(b"a: 1\nspec:\n  x: 1\n  x: 2\n").unwrap();
        assert_eq!((parsed.value, parsed.duplicates), (json!({ "a": 1, "spec": { "x": 2 } }), vec!["spec.x".to_owned()]));
    }

    #[test]
    fn errors() {
        for text in ["", "{", "{\"a\":}", "{} x", "nul", "\"\u{1}\"", "{\"a\":1e999}"] {
            assert!(matches!(parse_json(text.as_bytes()), Err(DecodeError::Json(_))), "{text}");
        }
        for text in ["a: b: c", "a: [", "a:\n\tb: c", "a: *missing", "a: .nan"] {
            assert!(matches!(parse_yaml(text.as_bytes()), Err(DecodeError::Yaml(_))), "{text}");
        }
        assert!(matches!(parse_yaml(b"\xff"), Err(DecodeError::Yaml(_))));
        assert_eq!(parse_json(&vec![b' '; SIZE_LIMIT_BYTES + 1]), Err(DecodeError::TooLarge));
    }

    #[test]
    fn depth_is_limited() {
        let nested = |depth: usize| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
        assert!(parse_json(nested(DEPTH_LIMIT).as_bytes()).is_ok());
        assert!(parse_json(nested(DEPTH_LIMIT + 1).as_bytes()).is_err());
        // The YAML parser itself has lower limits.
        assert!(parse_yaml(nested(50).as_bytes()).is_ok());
        let block = |depth: usize| (0..depth).map(|level| format!("{}a:\n", " ".repeat(level))).collect::<String>();
        assert!(parse_yaml(block(50).as_bytes()).is_ok());
        assert!(parse_yaml(block(DEPTH_LIMIT + 1).as_bytes()).is_err());
        for parse in [parse_json, parse_yaml] {
            assert!(parse(nested(100_000).as_bytes()).is_err());
        }
    }

    #[test]
    fn an_alias_bomb_is_refused() {
        let mut text = "a0: &a0 [x,x,x,x,x,x,x,x,x]\n".to_owned();
        for level in 1..12 {
            let before = level - 1;
            text.push_str(&format!("a{level}: &a{level} [{}]\n", vec![format!("*a{before}"); 9].join(",")));
        }
        assert!(parse_yaml(text.as_bytes()).is_err());
    }

    proptest! {
        #[test]
        fn written_json_is_parsed(keys in proptest::collection::btree_map("[a-c]{1,2}", any::<i64>(), 0..5), text in ".{0,20}") {
            let value = json!({ "keys": keys, "text": text, "list": [null, true, { "x": 1.25 }] });
            let parsed = parse_json(value.to_string().as_bytes()).unwrap();
            prop_assert_eq!(parsed, Parsed { value, duplicates: Vec::new() });
        }

        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            let (json, yaml) = (parse_json(&bytes), parse_yaml(&bytes));
            prop_assert!(json.is_err() || json.unwrap().duplicates.len() < 30);
            prop_assert!(yaml.is_err() || yaml.unwrap().duplicates.len() < 30);
        }
    }

    /// With its feature `raw_value`, serde_json parses the text under this key again, with a new limit of depth each time.
    #[test]
    fn stored_json_is_read_as_it_was_written() {
        let text = r#"{"$serde_json::private::RawValue":"[]","ratio":0.21291890726713458}"#;
        assert_eq!(serde_json::from_str::<Value>(text).unwrap().to_string(), text);
    }

    #[test]
    fn aliases_cannot_make_a_document_larger_than_a_body() {
        let document = format!("a: &a {}\nb: [{}]", "x".repeat(1 << 20), "*a,".repeat(8));
        assert!(parse_yaml(document.as_bytes()).is_err());
    }
}
