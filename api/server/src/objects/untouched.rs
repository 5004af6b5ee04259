//! The parts of a stored object that a small write neither reads nor changes. They stay bytes, so the write does not parse, default,
//! compare or encode them.
//!
//! They are some fields of `spec`, and what each entry of `managedFields` owns of `spec`. In the text that is parsed, and in the one
//! that is encoded, a number stands in the place of each.

use std::ops::Range;

use bytes::Bytes;
use serde::de::IgnoredAny;
use serde_json::{Deserializer, Value};
use trireme_kinds::{registry::Resource, status::Status};
use trireme_schema::{json::Json, managed::MANAGED_FIELDS};

use super::{form, stored_json::string_end};

/// Names of fields of `spec`.
pub type SpecFields = &'static [&'static str];

/// With this many entries of `managedFields`, the next one makes the server merge the oldest.
const MERGED_FROM_ENTRIES: usize = 10;

/// What no rule and no admission plug-in reads when the status of an object is written. Empty for kinds whose statuses are rare.
pub fn unread_by_status(resource: &Resource) -> SpecFields {
    match (&*resource.group, &*resource.plural) {
        ("", "pods") => &["affinity", "tolerations", "topologySpreadConstraints", "volumes"],
        ("apps", "replicasets" | "deployments" | "daemonsets" | "statefulsets") => &["selector", "template"],
        _ => &[],
    }
}

/// The same for the binding of a pod. The defaults of `resources` depend on the containers.
pub const UNREAD_BY_BINDING: SpecFields =
    &["affinity", "containers", "initContainers", "resources", "tolerations", "topologySpreadConstraints", "volumes"];

#[derive(Clone, Debug)]
pub struct Untouched {
    fields: SpecFields,
    /// For each of `fields`, its position in `parts` if the object has it.
    numbers: Vec<Option<u64>>,
    parts: Vec<Bytes>,
}

impl Untouched {
    /// Decodes an object without `fields`. `None` if it must be decoded whole.
    pub fn split(resource: &Resource, stored: &Bytes, fields: SpecFields) -> Option<(Value, Self)> {
        let mut parts = Vec::new();
        let rest = replace_parts(stored, fields, |part, rest| {
            rest.extend_from_slice(parts.len().to_string().as_bytes());
            parts.push(stored.slice(part));
        })?;
        let mut object = form::parse(&rest).ok()?;
        if object["apiVersion"] != *resource.api_version || object.at(MANAGED_FIELDS).items().len() >= MERGED_FROM_ENTRIES {
            return None;
        }
        let spec = object.get_mut("spec")?.as_object_mut()?;
        let numbers = fields.iter().map(|field| spec.remove(*field).map_or(Some(None), |number| number.as_u64().map(Some)));
        let untouched = Self { fields, numbers: numbers.collect::<Option<_>>()?, parts };
        let mut object = form::convert(resource, object, &resource.api_version).ok()?;
        untouched.remove_from(&mut object);
        Some((object, untouched))
    }

    /// Decoding gives an object some of the fields as defaults, and a client may send them.
    pub fn remove_from(&self, object: &mut Value) {
        if let Some(Value::Object(spec)) = object.get_mut("spec") {
            spec.retain(|name, _| !self.fields.contains(&name.as_str()));
        }
    }

    /// Encodes the changed object for the store, with the untouched parts.
    pub fn join(&self, resource: &Resource, mut object: Value) -> Result<Bytes, Status> {
        self.remove_from(&mut object);
        for (field, number) in self.fields.iter().zip(&self.numbers).filter_map(|(field, number)| Some((field, (*number)?))) {
            object.set_entry("spec", field, number);
        }
        let rest = form::to_stored(resource, object)?;
        let whole = replace_parts(&rest, self.fields, |place, whole| {
            let number = serde_json::from_slice::<usize>(&rest[place.clone()]).ok();
            whole.extend_from_slice(number.and_then(|number| self.parts.get(number)).map_or(&rest[place], |part| &part[..]));
        });
        whole.map(Bytes::from).ok_or_else(|| Status::internal("the object cannot be encoded"))
    }
}

/// Copies JSON without spaces, and lets `write` write what takes the place of each untouched part.
fn replace_parts(json: &[u8], fields: SpecFields, mut write: impl FnMut(Range<usize>, &mut Vec<u8>)) -> Option<Vec<u8>> {
    let mut result = Vec::with_capacity(json.len());
    // The current key in each open object or list.
    let mut path: Vec<&[u8]> = Vec::new();
    let (mut copied, mut position) = (0, 0);
    while let Some(byte) = json.get(position) {
        let start = position;
        position += 1;
        match byte {
            b'{' | b'[' => path.push(b""),
            b'}' | b']' => _ = path.pop(),
            b'"' => position = string_end(json, start)?,
            _ => {}
        }
        if *byte != b'"' || json.get(position) != Some(&b':') {
            continue;
        }
        *path.last_mut()? = &json[start + 1..position - 1];
        if is_untouched(&path, fields) {
            let value = position + 1;
            let mut values = Deserializer::from_slice(&json[value..]).into_iter::<IgnoredAny>();
            values.next()?.ok()?;
            position = value + values.byte_offset();
            result.extend_from_slice(&json[copied..value]);
            write(value..position, &mut result);
            copied = position;
        }
    }
    result.extend_from_slice(&json[copied..]);
    Some(result)
}

fn is_untouched(path: &[&[u8]], fields: SpecFields) -> bool {
    match path {
        [b"spec", name] => fields.iter().any(|field| field.as_bytes() == *name),
        [b"metadata", b"managedFields", b"", b"fieldsV1", b"f:spec"] => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_the_named_places_are_parts_whatever_texts_and_other_levels_hold() {
        let object = |part: Value| {
            let like_a_part = json!({ "spec": { "volumes": [1] }, "text": "\"spec\":{\"volumes\":[2]}}\\" });
            let entry = json!({ "fieldsV1": { "f:spec": part, "f:status": { "f:spec": {} } } });
            let metadata = json!({ "annotations": like_a_part, "managedFields": [entry, entry] });
            json!({ "metadata": metadata, "spec": { "os": like_a_part, "volumes": part }, "status": { "volumes": [3] } })
                .to_string()
        };
        let whole = object(json!([{ "name": "]}\"" }]));
        let rest = replace_parts(whole.as_bytes(), &["volumes"], |_, rest| rest.push(b'7')).unwrap();
        assert_eq!(String::from_utf8(rest).unwrap(), object(json!(7)));
    }
}
