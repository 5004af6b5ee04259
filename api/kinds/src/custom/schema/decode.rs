//! Removes unknown fields and nulls from a custom object, sets its defaults, and normalizes the metadata in it.

use std::sync::LazyLock;

use serde_json::{Map, Value};
use trireme_primitives::{field::FieldError, field_paths::FieldPaths};
use trireme_schema::{
    json::Json,
    normalize::{TypeError, normalize},
    parse::{NESTED_LIMIT, SIZE_LIMIT_BYTES},
    path::Path,
    types::{self, Type},
};

use super::model::{IMPLICIT_FIELDS, Schema, whole_number};

pub static OBJECT_META: LazyLock<Type> = LazyLock::new(|| types::named("meta.v1.ObjectMeta").expect("it is in the table"));

/// Why a custom object cannot be decoded.
#[derive(Debug, thiserror::Error)]
pub enum InvalidObject {
    #[error("the defaults of the schema make the object too large")]
    DefaultsTooLarge,
    /// The object's own `apiVersion`, `kind` or `metadata` is malformed. Kubernetes reports this without a path.
    #[error("{0}")]
    RootField(String),
    /// One of these fields is malformed in an embedded resource.
    #[error("{0}")]
    EmbeddedField(Box<FieldError>),
}

impl From<InvalidObject> for TypeError {
    fn from(error: InvalidObject) -> Self {
        Self(error.to_string())
    }
}

/// Where an object comes from.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    Request,
    /// The object must stay readable whatever the schema has become. Malformed metadata is dropped, and defaults end at the limit.
    Store,
    /// The same, but it gets no defaults.
    OtherVersion,
    /// It is the default of this schema, and gets no further defaults.
    Default,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Unknown {
    Prune,
    /// Keep them in this object, or in the items of this list.
    Keep,
    /// Keep them at any depth.
    KeepAll,
}

struct Walk {
    origin: Origin,
    unknown: FieldPaths,
    error: Option<InvalidObject>,
    /// Defaults in the items of defaults grow exponentially. They may add as much as a request may contain.
    added_bytes: usize,
    added_nested: usize,
}

impl Schema {
    /// Prunes and defaults `value` in one pass, and returns the paths of the unknown fields. The pass continues after an error,
    /// and only the first error is kept. An object from the store or from another version never fails, so that it stays readable.
    pub fn decode(&self, value: &mut Value, origin: Origin) -> Result<Vec<String>, InvalidObject> {
        let mut walk = Walk { origin, unknown: FieldPaths::default(), error: None, added_bytes: 0, added_nested: 0 };
        walk.value(self, value, Unknown::Prune, &Path::Root);
        match walk.error {
            _ if origin == Origin::Request && !walk.has_room() => Err(InvalidObject::DefaultsTooLarge),
            Some(error) if matches!(origin, Origin::Request | Origin::Default) => Err(error),
            _ => {
                let mut unknown = walk.unknown.into_vec();
                unknown.sort_by_key(|path| (!path.starts_with("metadata."), path.contains(".metadata.")));
                Ok(unknown)
            }
        }
    }
}

impl Walk {
    fn has_room(&self) -> bool {
        self.added_bytes <= SIZE_LIMIT_BYTES && self.added_nested <= NESTED_LIMIT
    }

    fn sets_defaults(&self) -> bool {
        matches!(self.origin, Origin::Request | Origin::Store) && self.has_room()
    }

    fn count_added(&mut self, name: &str, value: &Value) {
        self.added_bytes += name.len() + value.text().len() + 4;
        self.added_nested += usize::from(value.is_object() || value.is_array());
        for item in value.items().iter() {
            self.count_added("", item);
        }
        for (name, entry) in value.entries() {
            self.count_added(name, entry);
        }
    }

    fn value(&mut self, schema: &Schema, value: &mut Value, unknown: Unknown, path: &Path) {
        if let Some(default) = schema.default.as_deref()
            && value.is_null()
            && !schema.is_nullable
            && self.sets_defaults()
        {
            self.count_added("", default);
            value.clone_from(default);
        }
        if let Some(whole) = whole_number(value) {
            *value = whole;
        }
        let unknown = if schema.preserves_unknown && unknown == Unknown::Prune { Unknown::Keep } else { unknown };
        match value {
            Value::Object(object) => self.object(schema, object, unknown, path),
            Value::Array(items) => {
                for (position, item) in items.iter_mut().enumerate() {
                    self.value(schema.items.as_deref().unwrap_or(Schema::empty()), item, unknown, &Path::Item(path, position));
                }
            }
            _ => {}
        }
    }

    fn object(&mut self, schema: &Schema, object: &mut Map<String, Value>, unknown: Unknown, parent: &Path) {
        for (name, property) in schema.defaulted.iter().map(|position| &schema.properties[*position]) {
            if !self.sets_defaults() {
                break;
            }
            let Some(default) = property.default.as_deref() else { break };
            if !object.contains_key(&**name) {
                self.count_added(name, default);
                object.insert(name.to_string(), default.clone());
            }
        }
        object.retain(|name, value| {
            let path = Path::Key(parent, name);
            let child = schema.child(name);
            if value.is_null() && child.is_some_and(|child| !child.is_nullable && child.default.is_none()) {
                return false;
            }
            if schema.is_resource && IMPLICIT_FIELDS.contains(&name.as_str()) {
                if let Some(child) = child {
                    self.value(child, value, Unknown::KeepAll, &path);
                }
                return if name == "metadata" { self.metadata(value, &path) } else { self.type_field(value, &path) };
            }
            let below = match (unknown, child.is_some() || schema.allows_other_keys.is_some()) {
                (Unknown::KeepAll, _) | (Unknown::Keep, false) => Unknown::KeepAll,
                (_, true) => Unknown::Prune,
                (Unknown::Prune, false) => {
                    self.unknown.add(&path);
                    return false;
                }
            };
            self.value(child.unwrap_or(Schema::empty()), value, below, &path);
            true
        });
    }

    /// Checks `apiVersion` or `kind`, and returns whether to keep the field.
    fn type_field(&mut self, value: &Value, path: &Path) -> bool {
        if !value.is_string() {
            self.fail(value, path, "must be a string");
        }
        value.is_string()
    }

    /// Normalizes `metadata`, drops its malformed fields, and returns whether to keep what remains.
    fn metadata(&mut self, metadata: &mut Value, path: &Path) -> bool {
        // Normalizing turns each of these into an object.
        let nulls = metadata["ownerReferences"].items().iter().filter(|owner| owner.is_null()).count();
        self.added_nested += nulls;
        if nulls > 0 && !self.has_room() {
            return false;
        }
        match normalize(&OBJECT_META, metadata) {
            Ok(_) if self.origin == Origin::Default => {}
            Ok(unknown) => {
                for name in unknown.iter() {
                    self.unknown.add(&Path::Key(path, name));
                }
            }
            Err(error) => {
                self.fail(metadata, path, &error.0);
                let is_valid =
                    |name: &String, value: &mut Value| OBJECT_META.child(name).is_some_and(|of| normalize(of, value).is_ok());
                if let Some(fields) = metadata.as_object_mut() {
                    fields.retain(is_valid);
                }
            }
        }
        metadata.is_object()
    }

    fn fail(&mut self, value: &Value, path: &Path, why: &str) {
        self.error.get_or_insert_with(|| match path {
            Path::Key(Path::Root, _) => InvalidObject::RootField(why.to_owned()),
            _ => InvalidObject::EmbeddedField(Box::new(FieldError::invalid(path.to_string(), value.clone(), why))),
        });
    }
}
