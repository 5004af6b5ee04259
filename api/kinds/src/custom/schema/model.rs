//! A schema without its descriptions, in a form that is quick to walk.

use std::{
    collections::{BTreeSet, HashSet},
    sync::{LazyLock, OnceLock},
};

use serde_json::{Number, Value};
use trireme_schema::{json::Json, types::ListSemantics};

use super::{
    formats::{FormatCheck, is_known_format, string_format},
    rule::Rule,
};

pub const EMBEDDED: &str = "x-kubernetes-embedded-resource";
pub const INT_OR_STRING: &str = "x-kubernetes-int-or-string";
pub const LIST_KEYS: &str = "x-kubernetes-list-map-keys";
pub const LIST_TYPE: &str = "x-kubernetes-list-type";
pub const MAP_TYPE: &str = "x-kubernetes-map-type";
pub const PRESERVE_UNKNOWN: &str = "x-kubernetes-preserve-unknown-fields";
pub const RULES: &str = "x-kubernetes-validations";

pub const TYPES: [&str; 6] = ["array", "boolean", "integer", "number", "object", "string"];
/// The type of `x-kubernetes-int-or-string`, as messages show it.
pub const INTEGER_OR_STRING: &str = "integer,string";
/// Every resource has these, whatever its schema says.
pub const IMPLICIT_FIELDS: [&str; 3] = ["apiVersion", "kind", "metadata"];

pub struct Schema {
    /// One of [`TYPES`], [`INTEGER_OR_STRING`], or empty for any value.
    pub type_name: &'static str,
    pub is_nullable: bool,
    pub preserves_unknown: bool,
    /// Whether this is the root or an embedded resource.
    pub is_resource: bool,
    pub default: Option<Box<Value>>,
    /// Sorted by name.
    pub properties: Box<[(Box<str>, Schema)]>,
    /// The positions of the properties that have a default.
    pub defaulted: Box<[usize]>,
    /// The schema of a map's values.
    pub entries: Option<Box<Schema>>,
    /// `additionalProperties`, if it is a boolean.
    pub allows_other_keys: Option<bool>,
    pub items: Option<Box<Schema>>,
    /// The keys of a list map are sorted.
    pub list: ListSemantics,
    /// Most schemas have none.
    limits: Option<Box<Limits>>,
    pub rules: Box<[Rule]>,
    /// Whether there are rules here or further down.
    pub contains_rules: bool,
    pub(super) cel_type: OnceLock<Option<trireme_cel::Type>>,
}

/// The keywords that restrict values.
#[derive(Default)]
pub struct Limits {
    /// Empty if the format is unknown for the type.
    pub format: String,
    pub format_check: Option<FormatCheck>,
    pub pattern: Option<String>,
    pub length: Count,
    pub items: Count,
    pub properties: Count,
    pub minimum: Option<Bound>,
    pub maximum: Option<Bound>,
    pub multiple_of: Option<Number>,
    pub enumeration: Vec<Value>,
    pub enumerated: HashSet<Value>,
    pub required: BTreeSet<String>,
    pub all_of: Vec<Schema>,
    pub any_of: Vec<Schema>,
    pub one_of: Vec<Schema>,
    pub not: Option<Box<Schema>>,
}

#[derive(Clone, Copy, Default)]
pub struct Count {
    pub min: u64,
    pub max: Option<u64>,
}

pub struct Bound {
    pub value: Number,
    pub is_exclusive: bool,
}

pub fn list_semantics(source: &Value) -> ListSemantics {
    match source[LIST_TYPE].text() {
        "set" => ListSemantics::Set,
        "map" => ListSemantics::Map(source[LIST_KEYS].texts().collect::<BTreeSet<_>>().into_iter().map(str::to_owned).collect()),
        _ => ListSemantics::Atomic,
    }
}

impl Schema {
    /// Accepts any JSON. The validation of the CRD reports what is wrong with it.
    pub fn of_resource(source: &Value) -> Self {
        Self { is_resource: true, ..Self::new(source) }
    }

    /// The schema without keywords.
    pub fn empty() -> &'static Self {
        static EMPTY: LazyLock<Schema> = LazyLock::new(|| Schema::new(&Value::Null));
        &EMPTY
    }

    fn new(source: &Value) -> Self {
        let properties: Box<[(Box<str>, Self)]> =
            source["properties"].entries().map(|(name, property)| (name.as_str().into(), Self::new(property))).collect();
        let entries = Self::boxed(&source["additionalProperties"]);
        let items = Self::boxed(&source["items"]);
        let mut children = properties.iter().map(|(_, property)| property).chain(entries.as_deref()).chain(items.as_deref());
        let declared = TYPES.into_iter().find(|name| source["type"] == *name).unwrap_or_default();
        let type_name = if source[INT_OR_STRING].flag() { INTEGER_OR_STRING } else { declared };
        Self {
            type_name,
            is_nullable: source["nullable"].flag(),
            preserves_unknown: source[PRESERVE_UNKNOWN].flag(),
            is_resource: source[EMBEDDED].flag(),
            default: source.get("default").cloned().map(Box::new),
            defaulted: (0..properties.len()).filter(|position| properties[*position].1.default.is_some()).collect(),
            allows_other_keys: source["additionalProperties"].as_bool(),
            list: list_semantics(source),
            limits: Limits::new(source, type_name),
            rules: source[RULES].items().iter().map(Rule::new).collect(),
            contains_rules: source.has(RULES) || children.any(|child| child.contains_rules),
            cel_type: OnceLock::new(),
            properties,
            entries,
            items,
        }
    }

    fn boxed(source: &Value) -> Option<Box<Self>> {
        source.is_object().then(|| Box::new(Self::new(source)))
    }

    pub fn property(&self, name: &str) -> Option<&Self> {
        self.properties.binary_search_by(|(known, _)| (**known).cmp(name)).ok().map(|position| &self.properties[position].1)
    }

    /// The schema of a property, or of any entry of a map.
    pub fn child(&self, name: &str) -> Option<&Self> {
        self.property(name).or(self.entries.as_deref())
    }

    pub fn limits(&self) -> &Limits {
        static NONE: LazyLock<Limits> = LazyLock::new(Limits::default);
        self.limits.as_deref().unwrap_or(&NONE)
    }
}

impl Limits {
    fn new(source: &Value, type_name: &str) -> Option<Box<Self>> {
        const STRUCTURE: [&str; 7] =
            ["type", "description", "properties", "items", "additionalProperties", "default", "nullable"];
        source.entries().find(|(keyword, _)| !STRUCTURE.contains(&keyword.as_str()) && !keyword.starts_with("x-"))?;
        let format = source["format"].as_str().filter(|format| is_known_format(type_name, format)).unwrap_or_default();
        let size = |keyword: &str| source.get(keyword).map(|size| size.as_u64().unwrap_or(0));
        let count = |min, max| Count { min: size(min).unwrap_or(0), max: size(max) };
        let bound = |keyword: &str, exclusive: &str| {
            source[keyword].as_number().map(|value| Bound { value: value.clone(), is_exclusive: source[exclusive].flag() })
        };
        let schemas = |keyword: &str| source[keyword].items().iter().map(Schema::new).collect();
        Some(Box::new(Self {
            all_of: schemas("allOf"),
            any_of: schemas("anyOf"),
            one_of: schemas("oneOf"),
            not: Schema::boxed(&source["not"]),
            format: format.to_owned(),
            format_check: string_format(format),
            pattern: source["pattern"].as_str().map(str::to_owned),
            length: count("minLength", "maxLength"),
            items: count("minItems", "maxItems"),
            properties: count("minProperties", "maxProperties"),
            minimum: bound("minimum", "exclusiveMinimum"),
            maximum: bound("maximum", "exclusiveMaximum"),
            multiple_of: source["multipleOf"].as_number().cloned(),
            enumeration: source["enum"].items().to_vec(),
            enumerated: source["enum"].items().iter().map(|value| whole_number(value).unwrap_or_else(|| value.clone())).collect(),
            required: source["required"].texts().map(str::to_owned).collect(),
        }))
    }
}

/// The integer for a number such as `2.0`. Go writes both alike.
pub fn whole_number(value: &Value) -> Option<Value> {
    let number = value.as_f64().filter(|number| value.is_f64() && number.fract() == 0.0 && number.abs() < i64::MAX as f64)?;
    Some((number as i64).into())
}
