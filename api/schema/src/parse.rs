//! Parses JSON and YAML from clients. Limits size and depth, and finds duplicate fields.
//!
//! YAML has the same meaning as in `sigs.k8s.io/yaml`: words like `yes` and `on` are booleans, `0644` is octal, keys of other
//! types become strings, and only the first document counts.

use std::{
    borrow::Cow,
    cell::{Cell, RefCell},
    fmt,
};

use serde::de::{self, DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};
use serde_json::{Map, Number, Value};
use trireme_primitives::field_paths::{FieldPaths, PATHS_LIMIT, shortened};
use trireme_text::{
    unicode,
    yaml::{self, Content, Documents, Limits, Node, Problem},
};

use crate::path::Path;

/// The largest body that a request may have, in bytes (3 MiB, as in kube-apiserver).
pub const SIZE_LIMIT_BYTES: usize = 3 * 1024 * 1024;
/// The maximum nesting depth of lists and maps.
pub const DEPTH_LIMIT: usize = 100;
/// The maximum number of lists and maps in an object. One of three bytes can need more than a kilobyte of memory when it is
/// decoded, so 3 MiB of them would fill the memory. The largest real objects have about ten thousand.
pub const NESTED_LIMIT: usize = 100_000;

const YAML_LIMITS: Limits = Limits { depth: DEPTH_LIMIT, collections: NESTED_LIMIT, alias_bytes: SIZE_LIMIT_BYTES };
const SHOWN_KEY_LIMIT_BYTES: usize = 256;

/// A parsed value, and what was dropped from its text.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Parsed {
    pub value: Value,
    /// In JSON, the paths of fields that occur more than once (`spec.foo`), at most a hundred. The last occurrence counts.
    pub duplicates: Vec<String>,
    /// The same in YAML, as messages: `line 9: key "foo" already set in map`.
    pub repeated_keys: Vec<String>,
    /// Whether a second YAML document with content follows.
    pub has_more_documents: bool,
}

impl Parsed {
    /// Go's error for [`Parsed::repeated_keys`], if there are any.
    pub fn repeated_keys_error(&self) -> Option<String> {
        (!self.repeated_keys.is_empty()).then(|| format!("yaml: unmarshal errors:\n  {}", self.repeated_keys.join("\n  ")))
    }

    /// The warning for [`Parsed::has_more_documents`]. kube-apiserver drops them without a word.
    pub fn documents_warning(&self) -> Option<String> {
        self.has_more_documents.then(|| "only the first YAML document was used; send each object on its own".to_owned())
    }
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

impl From<yaml::Error> for DecodeError {
    fn from(error: yaml::Error) -> Self {
        match error.problem {
            Problem::TooManyCollections => Self::TooManyNested,
            Problem::Invalid(_) => Self::Yaml(format!("yaml: {error}")),
        }
    }
}

/// Parses one JSON value. Other data after it is an error. Invalid Unicode is repaired only after a first attempt has failed, so
/// that valid input is read once.
pub fn parse_json(bytes: &[u8]) -> Result<Parsed, DecodeError> {
    if bytes.len() > SIZE_LIMIT_BYTES {
        return Err(DecodeError::TooLarge);
    }
    parse_json_as_is(bytes).or_else(|error| match unicode::repair(bytes) {
        Cow::Owned(repaired) => parse_json_as_is(&repaired),
        Cow::Borrowed(_) => Err(error),
    })
}

fn parse_json_as_is(bytes: &[u8]) -> Result<Parsed, DecodeError> {
    let state = ParserState::default();
    let value = state.json(bytes, 0);
    state.finish(value)
}

/// Parses the body of an apply request. It is YAML by its media type, but most clients send JSON, which has a much faster parser.
pub fn parse_applied(bytes: &[u8]) -> Result<Parsed, DecodeError> {
    match parse_json(bytes) {
        Err(DecodeError::Json(_)) => parse_yaml(bytes),
        // Go names duplicates by their lines.
        Ok(parsed) if !parsed.duplicates.is_empty() => parse_yaml(bytes),
        parsed => parsed,
    }
}

/// Parses JSON that lies `depth` levels deep in a larger object. `nested` counts the lists and maps of the whole object.
pub(crate) fn parse_part(bytes: &[u8], depth: usize, nested: &mut usize) -> Result<Value, DecodeError> {
    let state = ParserState { nested: Cell::new(*nested), ..ParserState::default() };
    let value = state.json(bytes, depth);
    *nested = state.nested.get();
    state.finish(value).map(|parsed| parsed.value)
}

/// Parses the first YAML document. An empty one is null.
pub fn parse_yaml(bytes: &[u8]) -> Result<Parsed, DecodeError> {
    if bytes.len() > SIZE_LIMIT_BYTES {
        return Err(DecodeError::TooLarge);
    }
    let text = trireme_text::decode(bytes).ok_or_else(|| DecodeError::Yaml("yaml: the text is not UTF-8".to_owned()))?;
    let mut documents = Documents::new(&text, YAML_LIMITS);
    let mut parsed = Parsed::default();
    if let Some(first) = documents.read_next()? {
        parsed.value = to_json(&first, &mut parsed.repeated_keys)?;
    }
    while let Some(next) = documents.read_next().transpose() {
        if !next.is_ok_and(|document| document.is_null()) {
            parsed.has_more_documents = true;
            break;
        }
    }
    Ok(parsed)
}

/// Converts one document of a file with several. If a key is repeated, its last value counts.
pub fn document_to_json(document: &Node) -> Result<Value, DecodeError> {
    to_json(document, &mut Vec::new())
}

fn to_json(node: &Node, repeated_keys: &mut Vec<String>) -> Result<Value, DecodeError> {
    match &node.content {
        Content::Scalar(scalar) => scalar.to_json().ok_or_else(|| unsupported_in_json(node.line, "number")),
        Content::List(items) => items.iter().map(|item| to_json(item, repeated_keys)).collect(),
        Content::Map(entries) => {
            let mut object = Map::new();
            for entry in entries.iter() {
                let key = entry.key.to_json_key().ok_or_else(|| unsupported_in_json(entry.line, "key"))?;
                let value = to_json(&entry.value, repeated_keys)?;
                if repeated_keys.len() < PATHS_LIMIT && object.contains_key(&key) {
                    let shown = shortened(&key, SHOWN_KEY_LIMIT_BYTES);
                    repeated_keys.push(format!("line {}: key {shown:?} already set in map", entry.value.line));
                }
                object.insert(key, value);
            }
            Ok(Value::Object(object))
        }
    }
}

fn unsupported_in_json(line: u32, what: &str) -> DecodeError {
    DecodeError::Yaml(format!("yaml: line {line}: JSON cannot hold this {what}"))
}

/// Whether a value that was not parsed from a single body has more lists and maps than [`NESTED_LIMIT`].
pub fn has_too_many_nested(value: &Value) -> bool {
    count_nested(value) > NESTED_LIMIT
}

/// Whether valid JSON is within [`DEPTH_LIMIT`] and [`NESTED_LIMIT`]. It is not parsed.
pub fn is_nested_within_limits(json: &[u8]) -> bool {
    let mut depth: usize = 0;
    let mut nested = 0;
    let mut is_in_text = false;
    let mut bytes = json.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => is_in_text = !is_in_text,
            b'\\' => _ = bytes.next(),
            b'{' | b'[' if !is_in_text => {
                depth += 1;
                nested += 1;
                if depth > DEPTH_LIMIT || nested > NESTED_LIMIT {
                    return false;
                }
            }
            b'}' | b']' if !is_in_text => depth = depth.saturating_sub(1),
            _ => {}
        }
    }
    true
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
        Ok(Parsed { value: value?, duplicates: self.duplicates.into_inner().into_vec(), ..Parsed::default() })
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
        // serde_json reads `-0` as a fraction, which no field for an integer would accept.
        if value == 0.0 && value.is_sign_negative() {
            return Ok(Value::from(0));
        }
        Number::from_f64(value).map(Value::Number).ok_or_else(|| E::custom("a number that JSON cannot hold"))
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(Value::from(value))
    }

    fn visit_string<E>(self, value: String) -> Result<Value, E> {
        Ok(Value::String(value))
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
        while let Some(key) = access.next_key::<String>()? {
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
            ("a: 1.5\nb: 1e3\nc: \"1\"", json!({ "a": 1.5, "b": 1000, "c": "1" })),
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
        assert_eq!(parsed.value, json!({ "a": 1, "spec": { "x": 2 } }));
        assert_eq!(parsed.repeated_keys, ["line 4: key \"x\" already set in map"]);
    }

    #[test]
    fn only_the_first_document_counts() {
        for (rest, has_more) in [("", false), ("---\n# last\n---", false), ("---\n---\nb: 1", true), ("---\n[", true)] {
            let parsed = parse_yaml(format!("a: 1\n{rest}").as_bytes()).unwrap();
            assert_eq!((parsed.value, parsed.has_more_documents), (json!({ "a": 1 }), has_more), "{rest}");
        }
    }

    #[test]
    fn a_string_in_protobuf_may_end_inside_a_character() {
        let object = serde_json::json!({ "apiVersion": "v1", "kind": "ConfigMap", "data": { "a": "cut !!" } });
        let mut encoded = crate::protobuf::encode(&object).unwrap();
        let position = encoded.windows(2).position(|pair| pair == b"!!").unwrap();
        encoded[position..position + 2].copy_from_slice(&"€".as_bytes()[..2]);
        assert_eq!(crate::protobuf::decode(&encoded, ("v1", "ConfigMap")).unwrap()["data"]["a"], "cut \u{fffd}\u{fffd}");
    }

    #[test]
    fn broken_characters_are_replaced_as_in_go() {
        let cases: [(&[u8], &str); 6] = [
            (br#""a\ud83d""#, "a\u{fffd}"),
            (br#""\ude00\ud83d\ude00""#, "\u{fffd}\u{1f600}"),
            (br#""\ud83d\u0041""#, "\u{fffd}A"),
            (br#""\\ud83d\uD83D""#, "\\ud83d\u{fffd}"),
            (b"\"caf\xe9\"", "caf\u{fffd}"),
            (b"\"\xf0\x9f\x98\"", "\u{fffd}\u{fffd}\u{fffd}"),
        ];
        for (json, expected) in cases {
            assert_eq!(parse_json(json).unwrap().value, expected, "{}", json.escape_ascii());
        }
    }

    #[test]
    fn utf16_is_read() {
        let bytes: Vec<u8> = "\u{feff}a: ä".encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert_eq!(parse_yaml(&bytes).unwrap().value, json!({ "a": "ä" }));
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
        assert!(matches!(parse_json(nested(DEPTH_LIMIT + 1).as_bytes()), Err(DecodeError::Json(_))));
        assert!(parse_yaml(nested(DEPTH_LIMIT).as_bytes()).is_ok());
        assert!(matches!(parse_yaml(format!("- &a {}\n- [*a]", nested(DEPTH_LIMIT - 1)).as_bytes()), Err(DecodeError::Yaml(_))));
        let block = |depth: usize| (0..depth).map(|level| format!("{}a:\n", " ".repeat(level))).collect::<String>();
        assert!(parse_yaml(block(DEPTH_LIMIT).as_bytes()).is_ok());
        assert!(matches!(parse_yaml(block(DEPTH_LIMIT + 1).as_bytes()), Err(DecodeError::Yaml(_))));
        for parse in [parse_json, parse_yaml] {
            assert!(matches!(parse(nested(100_000).as_bytes()), Err(DecodeError::Json(_) | DecodeError::Yaml(_))));
        }
    }

    #[test]
    fn an_alias_bomb_is_refused() {
        let mut text = "a0: &a0 [x,x,x,x,x,x,x,x,x]\n".to_owned();
        for level in 1..12 {
            let before = level - 1;
            text.push_str(&format!("a{level}: &a{level} [{}]\n", vec![format!("*a{before}"); 9].join(",")));
        }
        // The bomb exceeds two limits: the number of lists, and the bytes that aliases add.
        assert!(matches!(parse_yaml(text.as_bytes()), Err(DecodeError::TooManyNested | DecodeError::Yaml(_))));
    }

    proptest! {
        #[test]
        fn written_json_is_parsed(keys in proptest::collection::btree_map("[a-c]{1,2}", any::<i64>(), 0..5), text in ".{0,20}") {
            let value = json!({ "keys": keys, "text": text, "list": [null, true, { "x": 1.25 }] });
            let parsed = parse_json(value.to_string().as_bytes()).unwrap();
            prop_assert_eq!(parsed, Parsed { value, ..Parsed::default() });
        }

        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..60)) {
            let json = parse_json(&bytes);
            let yaml = parse_yaml(&bytes);
            if let Ok(parsed) = json {
                prop_assert!(parsed.duplicates.len() < 30);
            }
            if let Ok(parsed) = yaml {
                prop_assert!(parsed.repeated_keys.len() < 30);
            }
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
        assert!(matches!(parse_yaml(document.as_bytes()), Err(DecodeError::Yaml(_))));
    }
}
