//! The named schemas of one document. Only those that something refers to are made.

use std::{
    collections::{BTreeMap, BTreeSet, HashSet},
    sync::Arc,
};

use serde_json::{Value, json};
use trireme_schema::{
    json::Json,
    types::{self, Field, Presence, Scalar, Struct, StructRef, Type, Words},
};

use super::{
    custom,
    descriptions::Descriptions,
    dialect::{Dialect, KIND_EXTENSION, capitalized, group_version_kind},
};
use crate::registry::{Resource, Subresource};

/// A type that is no struct in JSON: its name, type and format. The last two may be empty.
type Opaque = [&'static str; 3];

const QUANTITY: Opaque = ["io.k8s.apimachinery.pkg.api.resource.Quantity", "string", ""];
const INT_OR_STRING: Opaque = ["io.k8s.apimachinery.pkg.util.intstr.IntOrString", "string", "int-or-string"];
const TIME: Opaque = ["io.k8s.apimachinery.pkg.apis.meta.v1.Time", "string", "date-time"];
const MICRO_TIME: Opaque = ["io.k8s.apimachinery.pkg.apis.meta.v1.MicroTime", "string", "date-time"];
const FIELDS: Opaque = ["io.k8s.apimachinery.pkg.apis.meta.v1.FieldsV1", "object", ""];
const RAW_EXTENSION: Opaque = ["io.k8s.apimachinery.pkg.runtime.RawExtension", "object", ""];
const ANY_JSON: Opaque = ["io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSON", "", ""];

/// Words in the table of types, and the extensions that publish them.
const EXTENSIONS: &[(&str, &str)] = &[
    ("list", "x-kubernetes-list-type"),
    ("map", "x-kubernetes-map-type"),
    ("struct", "x-kubernetes-map-type"),
    ("patch", "x-kubernetes-patch-strategy"),
    ("mergekey", "x-kubernetes-patch-merge-key"),
];

/// What a named schema is made from.
#[derive(Clone)]
pub enum Model<'a> {
    Struct(StructRef),
    Opaque(Opaque),
    VersionInfo,
    Custom(&'a Resource),
    List(&'a Resource),
}

impl<'a> Model<'a> {
    fn of_type(of_type: &Type) -> Option<Self> {
        if let Type::Struct(definition) = of_type { Some(Self::Struct(definition.clone())) } else { None }
    }

    pub fn meta(name: &str) -> Option<Self> {
        Self::of_type(&types::named(&format!("meta.v1.{name}"))?)
    }

    pub fn object(resource: &'a Resource) -> Option<Self> {
        if resource.is_custom() { Some(Self::Custom(resource)) } else { Self::of_type(&resource.object_type) }
    }

    pub fn subresource(resource: &'a Resource, Subresource { group, version, kind, .. }: &Subresource) -> Option<Self> {
        if (group, kind) == (&resource.group, &resource.kind) {
            return Self::object(resource);
        }
        Self::of_type(&types::of_kind(format!("{group}/{version}").trim_start_matches('/'), kind)?)
    }

    fn name(&self) -> String {
        match self {
            Self::Struct(definition) => built_in_name(split_name(definition)),
            Self::Opaque([name, ..]) => (*name).to_owned(),
            Self::VersionInfo => "io.k8s.apimachinery.pkg.version.Info".to_owned(),
            Self::Custom(resource) => custom::name(resource, &resource.kind),
            Self::List(resource) if resource.is_custom() => custom::name(resource, &resource.list_kind),
            Self::List(resource) => built_in_name([&resource.group, &resource.version, &resource.list_kind]),
        }
    }
}

/// Group, version and name. The group of shared types is `meta`.
fn split_name(definition: &Struct) -> [&str; 3] {
    let mut parts = definition.name.rsplitn(3, '.');
    let [name, version, group] = std::array::from_fn(|_| parts.next().unwrap_or_default());
    [if group == "core" { "" } else { group }, version, name]
}

/// The names follow the paths of the Go packages.
fn built_in_name([group, version, name]: [&str; 3]) -> String {
    let (module, package) = match group.split('.').next().unwrap_or_default() {
        "" => ("api", "core"),
        "internal" => ("api", "apiserverinternal"),
        package @ "meta" => ("apimachinery.pkg.apis", package),
        package @ "apiextensions" => ("apiextensions-apiserver.pkg.apis", package),
        package @ "apiregistration" => ("kube-aggregator.pkg.apis", package),
        package => ("api", package),
    };
    format!("io.k8s.{module}.{package}.{version}.{name}")
}

pub struct Schemas<'a> {
    pub dialect: Dialect,
    /// The built-in group versions of the document. Options and watch events are kinds of each.
    versions: BTreeSet<(&'a str, &'a str)>,
    descriptions: Descriptions,
    referenced: HashSet<String>,
    pending: BTreeMap<String, Model<'a>>,
}

impl<'a> Schemas<'a> {
    pub fn new(dialect: Dialect, resources: impl Iterator<Item = &'a Arc<Resource>>) -> Self {
        let built_in = resources.filter(|resource| !resource.is_custom());
        let versions = built_in.map(|resource| (&*resource.group, &*resource.version)).chain([("", "v1")]).collect();
        Self { dialect, versions, descriptions: Descriptions::default(), referenced: HashSet::new(), pending: BTreeMap::new() }
    }

    pub fn reference(&mut self, model: &Model<'a>) -> Value {
        let name = model.name();
        if self.referenced.insert(name.clone()) {
            self.pending.insert(name.clone(), model.clone());
        }
        self.dialect.reference(&name)
    }

    /// Makes one of the schemas that are referenced and not made yet.
    pub fn next_definition(&mut self) -> Option<(String, Value)> {
        let (name, model) = self.pending.pop_first()?;
        let schema = match model {
            Model::Struct(definition) => {
                let schema = self.structure(&definition);
                self.described(schema, &name)
            }
            Model::Opaque(opaque) => self.described(self.opaque(opaque), &name),
            Model::VersionInfo => self.descriptions.of(&name).clone(),
            Model::Custom(resource) => custom::schema(resource, self.dialect, &self.standard_fields("ObjectMeta", "Binding")),
            Model::List(resource) => self.list(resource),
        };
        Some((name, schema))
    }

    fn described(&mut self, mut schema: Value, name: &str) -> Value {
        let texts = self.descriptions.of(name);
        schema.copy_from(texts, "description");
        for (name, property) in schema.at_mut("properties").and_then(Value::as_object_mut).into_iter().flatten() {
            if let Some(text) = texts["properties"][name].get("description") {
                self.dialect.annotate(property, "description", text.clone());
            }
        }
        schema
    }

    /// The properties `apiVersion`, `kind` and `metadata`, with the texts of a built-in kind.
    fn standard_fields(&mut self, metadata: &str, described_like: &str) -> Value {
        let metadata = Model::meta(metadata).map(|model| self.reference(&model));
        let schema =
            json!({ "properties": { "apiVersion": typed("string", ""), "kind": typed("string", ""), "metadata": metadata } });
        let name = types::of_kind("v1", described_like).as_ref().and_then(Model::of_type).map(|model| model.name());
        self.described(schema, &name.unwrap_or_default()).place("properties").take()
    }

    fn list(&mut self, resource: &'a Resource) -> Value {
        let Resource { group, version, kind, list_kind, plural, .. } = resource;
        let items = Model::object(resource).map(|model| self.reference(&model));
        let mut properties = self.standard_fields("ListMeta", "Status");
        if self.dialect == Dialect::V3 && !resource.is_custom() {
            properties.set("metadata.default", json!({}));
        }
        properties.set("items", json!({ "description": format!("The {plural}."), "type": "array", "items": items }));
        json!({
            "description": format!("{list_kind} is a list of {kind} objects."),
            "type": "object",
            "required": ["items"],
            "properties": properties,
            KIND_EXTENSION: [group_version_kind(group, version, list_kind)],
        })
    }

    fn opaque(&self, opaque @ [_, of_type, format]: Opaque) -> Value {
        let alternatives = match (self.dialect, opaque) {
            (Dialect::V3, QUANTITY) => ["string", "number"],
            (Dialect::V3, INT_OR_STRING) => ["integer", "string"],
            _ => return typed(of_type, format),
        };
        let mut schema = typed("", format);
        schema.set("oneOf", alternatives.map(|of_type| typed(of_type, "")));
        schema
    }

    fn structure(&mut self, definition: &Struct) -> Value {
        if definition.schema_or_other().is_some() {
            return json!({});
        }
        let mut schema = typed("object", "");
        for field in &definition.fields {
            schema.set_entry("properties", &field.name, self.property(field));
            if field.words.has("req") {
                schema.push("required", &*field.name);
            }
        }
        self.add_extensions(&mut schema, definition.words);
        if definition.words.has("union") {
            schema.push("x-kubernetes-unions", union(definition));
        }
        let [group, version, kind] = split_name(definition);
        let versions = match (group, kind) {
            ("meta", "DeleteOptions" | "WatchEvent") => self.versions.iter().copied().collect(),
            ("meta", "APIGroup" | "APIGroupList" | "APIResourceList" | "APIVersions" | "Status") => vec![("", "v1")],
            _ if definition.field("kind").and(definition.field("metadata")).is_some() => vec![(group, version)],
            _ => Vec::new(),
        };
        for (group, version) in versions.iter() {
            schema.push(KIND_EXTENSION, group_version_kind(group, version, kind));
        }
        schema
    }

    fn property(&mut self, field: &Field) -> Value {
        let mut schema = self.value(&field.value_type, field.words);
        self.add_extensions(&mut schema, field.words);
        if let Some(default) = published_default(field)
            && self.dialect == Dialect::V3
        {
            self.dialect.annotate(&mut schema, "default", default);
        }
        schema
    }

    fn add_extensions(&self, schema: &mut Value, words: Words) {
        for (extension, value) in EXTENSIONS.iter().filter_map(|(word, extension)| Some((extension, words.get(word)?))) {
            self.dialect.annotate(schema, extension, value);
        }
        for key in words.list("keys") {
            schema.push("x-kubernetes-list-map-keys", key);
        }
    }

    fn value(&mut self, of_type: &Type, words: Words) -> Value {
        match of_type {
            Type::Scalar(scalar) => self.scalar(scalar),
            Type::List(list) => json!({ "type": "array", "items": self.value(&list.item, words) }),
            Type::Map(map) => json!({ "type": "object", "additionalProperties": self.value(&map.value, words) }),
            Type::Struct(definition) => self.reference(&Model::Struct(definition.clone())),
            Type::Any if words.0.contains("FieldsV1") => self.reference(&Model::Opaque(FIELDS)),
            Type::Any if words.0.contains("RawExtension") => self.reference(&Model::Opaque(RAW_EXTENSION)),
            Type::Any => self.reference(&Model::Opaque(ANY_JSON)),
        }
    }

    fn scalar(&mut self, scalar: &Scalar) -> Value {
        match scalar {
            Scalar::Enum(named) if !named.values.is_empty() => {
                json!({ "type": "string", "enum": BTreeSet::from_iter(&named.values) })
            }
            Scalar::String | Scalar::Enum(_) => typed("string", ""),
            Scalar::Bool => typed("boolean", ""),
            Scalar::Int32 => typed("integer", "int32"),
            Scalar::Int64 => typed("integer", "int64"),
            Scalar::Float => typed("number", "double"),
            Scalar::Bytes => typed("string", "byte"),
            Scalar::Quantity => self.reference(&Model::Opaque(QUANTITY)),
            Scalar::Time => self.reference(&Model::Opaque(TIME)),
            Scalar::MicroTime => self.reference(&Model::Opaque(MICRO_TIME)),
            Scalar::IntOrString => self.reference(&Model::Opaque(INT_OR_STRING)),
        }
    }
}

fn typed(of_type: &str, format: &str) -> Value {
    [("type", of_type), ("format", format)].into_iter().filter(|(_, value)| !value.is_empty()).collect()
}

/// Kubernetes also publishes the zero of a field that Go always writes.
fn published_default(field: &Field) -> Option<Value> {
    field.default.clone().or_else(|| match (&field.value_type, field.presence) {
        (Type::Struct(_), _) if !field.is_pointer() => Some(json!({})),
        (Type::Scalar(Scalar::String | Scalar::Enum(_)), Presence::Always) => Some(json!("")),
        (Type::Scalar(Scalar::Int32 | Scalar::Int64), Presence::Always) => Some(json!(0)),
        (Type::Scalar(Scalar::Bool), Presence::Always) => Some(json!(false)),
        _ => None,
    })
}

fn union(definition: &Struct) -> Value {
    let mut union = json!({});
    for Field { name, words, .. } in &definition.fields {
        if words.has("discriminator") {
            union.set("discriminator", &**name);
        } else {
            union.set_entry("fields-to-discriminateBy", name, capitalized(name));
        }
    }
    union
}
