//! Encodes the version 2 document as protobuf: gnostic's `openapi.v2.Document`, which kubectl requests. The field numbers are
//! those in gnostic's `OpenAPIv2.proto`. Fields that our paths and schemas never have are left out.

use serde_json::Value;
use trireme_schema::{
    json::Json,
    protobuf::{put_bytes, put_double, put_integer, put_message},
};

/// Writes a JSON value as the field with a number.
type Put = fn(&mut Vec<u8>, u32, &Value);
/// The fields of a message by their names in JSON. `x-` stands for all extensions.
type Message = &'static [(&'static str, u32, Put)];

const PATH_ITEM: Message = &[
    ("get", 2, operation),
    ("put", 3, operation),
    ("post", 4, operation),
    ("delete", 5, operation),
    ("options", 6, operation),
    ("head", 7, operation),
    ("patch", 8, operation),
    ("parameters", 9, parameters),
];
const OPERATION: Message = &[
    ("tags", 1, plain),
    ("description", 3, plain),
    ("operationId", 5, plain),
    ("produces", 6, plain),
    ("consumes", 7, plain),
    ("parameters", 8, parameters),
    ("responses", 9, |out, number, responses| map(out, number, responses, response)),
    ("schemes", 10, plain),
    ("x-", 13, any),
];
const BODY_PARAMETER: Message = &[("name", 2, plain), ("in", 3, plain), ("required", 4, plain), ("schema", 5, schema)];
const QUERY_PARAMETER: Message =
    &[("in", 2, plain), ("description", 3, plain), ("name", 4, plain), ("type", 6, plain), ("uniqueItems", 20, plain)];
const PATH_PARAMETER: Message = &[
    ("required", 1, plain),
    ("in", 2, plain),
    ("description", 3, plain),
    ("name", 4, plain),
    ("type", 5, plain),
    ("uniqueItems", 19, plain),
];
const SCHEMA: Message = &[
    ("$ref", 1, plain),
    ("format", 2, plain),
    ("title", 3, plain),
    ("description", 4, plain),
    ("multipleOf", 6, double),
    ("maximum", 7, double),
    ("exclusiveMaximum", 8, plain),
    ("minimum", 9, double),
    ("exclusiveMinimum", 10, plain),
    ("maxLength", 11, plain),
    ("minLength", 12, plain),
    ("pattern", 13, plain),
    ("maxItems", 14, plain),
    ("minItems", 15, plain),
    ("uniqueItems", 16, plain),
    ("maxProperties", 17, plain),
    ("minProperties", 18, plain),
    ("required", 19, plain),
    ("enum", 20, |out, number, values| {
        for value in values.items().iter() {
            any(out, number, value);
        }
    }),
    ("additionalProperties", 21, schema_or_flag),
    ("type", 22, |out, number, name| put_message(out, number, |out| plain(out, 1, name))),
    ("items", 23, schema_or_flag),
    ("properties", 25, |out, number, properties| map(out, number, properties, schema)),
    ("externalDocs", 29, |out, number, link| message(out, &[number], link, &[("description", 1, plain), ("url", 2, plain)])),
    ("example", 30, any),
    ("x-", 31, any),
];

pub fn put_path(paths: &mut Vec<u8>, path: &str, item: &Value) {
    entry(paths, 2, path, item, |out, number, item| message(out, &[number], item, PATH_ITEM));
}

pub fn put_definition(definitions: &mut Vec<u8>, name: &str, definition: &Value) {
    entry(definitions, 1, name, definition, schema);
}

pub fn document(info: &Value, paths: &[u8], definitions: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_bytes(&mut out, 1, b"2.0");
    message(&mut out, &[2], info, &[("title", 1, plain), ("version", 2, plain)]);
    put_bytes(&mut out, 8, paths);
    put_bytes(&mut out, 9, definitions);
    out
}

/// `numbers` are the field numbers of the enclosing messages, the outermost first. gnostic wraps each choice in a message.
fn message(out: &mut Vec<u8>, numbers: &[u32], object: &Value, fields: Message) {
    if let [outer, inner @ ..] = numbers {
        return put_message(out, *outer, |out| message(out, inner, object, fields));
    }
    for (name, value) in object.entries() {
        let key = if name.starts_with("x-") { "x-" } else { name };
        match fields.iter().find(|(known, ..)| *known == key) {
            Some(("x-", number, put)) => entry(out, *number, name, value, *put),
            Some((_, number, put)) => put(out, *number, value),
            None => {}
        }
    }
}

fn map(out: &mut Vec<u8>, number: u32, object: &Value, put: Put) {
    put_message(out, number, |out| {
        for (name, value) in object.entries() {
            entry(out, 1, name, value, put);
        }
    });
}

fn entry(out: &mut Vec<u8>, number: u32, name: &str, value: &Value, put: Put) {
    put_message(out, number, |out| {
        put_bytes(out, 1, name.as_bytes());
        put(out, 2, value);
    });
}

fn plain(out: &mut Vec<u8>, number: u32, value: &Value) {
    match value {
        Value::String(text) => put_bytes(out, number, text.as_bytes()),
        Value::Bool(flag) => put_integer(out, number, i64::from(*flag)),
        Value::Number(_) => put_integer(out, number, value.int()),
        _ => {
            for item in value.items().iter() {
                plain(out, number, item);
            }
        }
    }
}

fn double(out: &mut Vec<u8>, number: u32, value: &Value) {
    put_double(out, number, value.as_f64().unwrap_or_default());
}

/// The field holds YAML, so JSON is valid, too.
fn any(out: &mut Vec<u8>, number: u32, value: &Value) {
    put_message(out, number, |out| put_bytes(out, 2, value.to_string().as_bytes()));
}

fn operation(out: &mut Vec<u8>, number: u32, operation: &Value) {
    message(out, &[number], operation, OPERATION);
}

fn response(out: &mut Vec<u8>, number: u32, response: &Value) {
    message(out, &[number, 1], response, &[("description", 1, plain), ("schema", 2, schema_or_flag)]);
}

fn parameters(out: &mut Vec<u8>, number: u32, parameters: &Value) {
    for parameter in parameters.items() {
        match parameter["in"].text() {
            "body" => message(out, &[number, 1, 1], parameter, BODY_PARAMETER),
            "query" => message(out, &[number, 1, 2, 3], parameter, QUERY_PARAMETER),
            _ => message(out, &[number, 1, 2, 4], parameter, PATH_PARAMETER),
        }
    }
}

fn schema(out: &mut Vec<u8>, number: u32, schema: &Value) {
    message(out, &[number], schema, SCHEMA);
}

fn schema_or_flag(out: &mut Vec<u8>, number: u32, value: &Value) {
    put_message(out, number, |out| if value.is_boolean() { plain(out, 2, value) } else { schema(out, 1, value) });
}
