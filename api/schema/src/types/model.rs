//! Types as data.

use std::{borrow::Cow, sync::Arc};

use serde_json::Value;

/// Cloning is cheap.
#[derive(Clone, Debug, Default)]
pub enum Type {
    Scalar(Scalar),
    List(Arc<List>),
    Map(Arc<MapType>),
    Struct(StructRef),
    /// Any JSON. It is kept as it is.
    #[default]
    Any,
}

#[derive(Clone, Debug)]
pub enum Scalar {
    String,
    Enum(Arc<Enum>),
    Bool,
    Int32,
    Int64,
    Float,
    /// Base64 in JSON.
    Bytes,
    Quantity,
    Time,
    MicroTime,
    IntOrString,
}

/// A string type with a name. Decoding accepts any value.
#[derive(Debug)]
pub struct Enum {
    /// `core.v1.Protocol`
    pub name: String,
    /// The values that the published schema lists; empty if it lists none.
    pub values: Vec<&'static str>,
}

#[derive(Debug)]
pub struct List {
    pub item: Type,
    pub semantics: ListSemantics,
}

/// `x-kubernetes-list-type`
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ListSemantics {
    Atomic,
    Set,
    /// The items are identified by these fields.
    Map(Vec<String>),
}

#[derive(Debug)]
pub struct MapType {
    pub value: Type,
    /// Whether server-side apply replaces the map as a whole.
    pub is_atomic: bool,
}

/// Dereferences to a [`Struct`].
#[derive(Clone, Debug)]
pub enum StructRef {
    /// A position in the table. Built-in types can contain themselves.
    BuiltIn(usize),
    Custom(Arc<Struct>),
}

#[derive(Debug, Default)]
pub struct Struct {
    /// `core.v1.PodSpec`; empty for a custom type.
    pub name: String,
    /// The fields in JSON, including the fields of embedded structs. They must be sorted by name.
    pub fields: Vec<Field>,
    /// The fields in protobuf, sorted by number.
    pub message: Vec<WireField>,
    /// Whether server-side apply replaces the struct as a whole.
    pub is_atomic: bool,
    /// `x-kubernetes-preserve-unknown-fields`
    pub preserves_unknown: bool,
    /// The rest of the struct's line in the table.
    pub words: Words,
}

#[derive(Clone, Debug, Default)]
pub struct Field {
    pub name: Cow<'static, str>,
    pub value_type: Type,
    pub presence: Presence,
    /// The default in the published schema.
    pub default: Option<Value>,
    /// The feature gates that the field needs, separated by commas.
    pub gates: Option<&'static str>,
    /// The field's line in the table from its type on, for facts that are rarely needed.
    pub words: Words,
}

/// When Go writes a field to JSON.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Presence {
    Always,
    /// Always. It is a pointer, and null if it is not set.
    AlwaysOrNull,
    UnlessZero,
    /// If it is set, even to zero.
    #[default]
    IfSet,
}

#[derive(Debug)]
pub struct WireField {
    pub number: u32,
    /// The name is empty for an embedded struct.
    pub field: Field,
    /// Whether a list is a message of its own.
    pub is_wrapped: bool,
}

/// Words of a line in the table: flags, and `key=value`.
#[derive(Clone, Copy, Debug, Default)]
pub struct Words(pub &'static str);

impl Words {
    pub fn has(self, flag: &str) -> bool {
        self.0.split(' ').any(|word| word == flag)
    }

    pub fn all(self, key: &str) -> impl Iterator<Item = &'static str> {
        self.0.split(' ').filter_map(move |word| word.strip_prefix(key)?.strip_prefix('='))
    }

    pub fn get(self, key: &str) -> Option<&'static str> {
        self.all(key).next()
    }

    /// The parts of a value with commas.
    pub fn list(self, key: &str) -> impl Iterator<Item = &'static str> {
        self.get(key).into_iter().flat_map(|value| value.split(','))
    }
}

impl Struct {
    pub fn field(&self, name: &str) -> Option<&Field> {
        self.fields.binary_search_by(|field| field.name.as_ref().cmp(name)).ok().map(|position| &self.fields[position])
    }

    /// For the three structs that are either a schema or another value in JSON: the fields of the schema and of the other value.
    pub fn schema_or_other(&self) -> Option<(&WireField, &WireField)> {
        match self.message.as_slice() {
            [schema, other] | [other, schema] if schema.field.name == "Schema" => Some((schema, other)),
            _ => None,
        }
    }
}

impl Field {
    /// Whether unset differs from zero.
    pub fn is_pointer(&self) -> bool {
        matches!(self.presence, Presence::AlwaysOrNull | Presence::IfSet)
    }
}
