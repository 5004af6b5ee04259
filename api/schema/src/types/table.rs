//! Parses `data/types.txt`, whose head describes the format. The file is part of the binary, so an error in it is a bug.

use std::{collections::HashMap, sync::Arc};

use serde_json::Value;

use super::model::{Enum, Field, List, ListSemantics, MapType, Presence, Scalar, Struct, StructRef, Type, WireField, Words};

#[derive(Default)]
pub struct Table {
    pub structs: Vec<Struct>,
    pub by_name: HashMap<String, usize>,
    /// By the name of the kind's struct.
    pub resources: HashMap<String, Words>,
    enums: HashMap<String, Arc<Enum>>,
}

/// The lines of a struct.
struct Declaration {
    package: &'static str,
    name: String,
    words: Words,
    fields: Vec<&'static str>,
}

impl Table {
    pub fn parse(text: &'static str) -> Self {
        let mut table = Self::default();
        let mut declarations: Vec<Declaration> = Vec::new();
        let mut package = "";
        for line in text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
            let (keyword, after_keyword) = first_word(line);
            let (short_name, rest) = first_word(after_keyword);
            let name = format!("{package}.{short_name}");
            match keyword {
                "package" => package = short_name,
                "kind" => drop(table.resources.insert(name, Words(rest))),
                "enum" => drop(table.enums.insert(name.clone(), Arc::new(Enum { name, values: enum_values(rest) }))),
                "struct" => {
                    table.by_name.insert(name.clone(), declarations.len());
                    declarations.push(Declaration { package, name, words: Words(rest), fields: Vec::new() });
                }
                _ => declarations.last_mut().expect("a field follows a struct").fields.push(after_keyword),
            }
        }
        table.structs = declarations.iter().map(|declaration| table.build(declaration, &declarations)).collect();
        table
    }

    fn build(&self, declaration: &Declaration, all: &[Declaration]) -> Struct {
        let mut fields = Vec::new();
        let mut message = Vec::new();
        for line in &declaration.fields {
            let (name, rest) = first_word(line);
            let (wire, rest) = first_word(rest);
            let field = self.field(declaration.package, name, Words(rest));
            match &field.value_type {
                Type::Struct(StructRef::BuiltIn(embedded)) if field.name.is_empty() => {
                    fields.extend(self.build(&all[*embedded], all).fields);
                }
                _ => fields.push(field.clone()),
            }
            if let Some(number) = wire.split(':').next().and_then(|number| number.parse().ok()) {
                message.push(WireField { number, is_wrapped: field.words.has("wrapped"), field });
            }
        }
        fields.sort_by(|left, right| left.name.cmp(&right.name));
        message.sort_by_key(|field| field.number);
        let Declaration { name, words, .. } = declaration;
        Struct {
            name: name.clone(),
            fields,
            message,
            is_atomic: words.has("struct=atomic"),
            preserves_unknown: false,
            words: *words,
        }
    }

    fn field(&self, package: &str, name: &'static str, words: Words) -> Field {
        let (type_text, _) = first_word(words.0);
        let presence = match (type_text.starts_with('*'), words.has("omit")) {
            (true, true) => Presence::IfSet,
            (true, false) => Presence::AlwaysOrNull,
            (false, true) => Presence::UnlessZero,
            (false, false) => Presence::Always,
        };
        Field {
            name: if name.starts_with('@') { "" } else { name }.into(),
            value_type: self.parse_type(package, type_text.trim_start_matches('*'), words),
            presence,
            default: words.get("default").map(|text| serde_json::from_str(text).unwrap_or_else(|_| Value::from(text))),
            gates: words.get("gate"),
            words,
        }
    }

    fn parse_type(&self, package: &str, text: &str, words: Words) -> Type {
        let inside = |opening: &str| text.strip_prefix(opening)?.strip_suffix('>');
        let qualified = |name: &str| if name.contains('.') { name.to_owned() } else { format!("{package}.{name}") };
        if let Some(item) = inside("list<") {
            let item = self.parse_type(package, item, Words::default());
            return Type::List(Arc::new(List { item, semantics: list_semantics(words) }));
        }
        if let Some((_, value)) = inside("map<").and_then(|types| types.split_once(',')) {
            let value = self.parse_type(package, value, Words::default());
            return Type::Map(Arc::new(MapType { value, is_atomic: words.has("map=atomic") }));
        }
        if let Some(name) = text.strip_prefix("string:") {
            return Type::Scalar(self.enums.get(&qualified(name)).cloned().map_or(Scalar::String, Scalar::Enum));
        }
        Type::Scalar(match text {
            "string" => Scalar::String,
            "bool" => Scalar::Bool,
            "int32" => Scalar::Int32,
            "int64" => Scalar::Int64,
            "float64" => Scalar::Float,
            "bytes" => Scalar::Bytes,
            "Quantity" => Scalar::Quantity,
            "Time" => Scalar::Time,
            "MicroTime" => Scalar::MicroTime,
            "IntOrString" => Scalar::IntOrString,
            "RawExtension" | "FieldsV1" | "JSON" | "any" => return Type::Any,
            name => {
                let index =
                    self.by_name.get(&qualified(name)).unwrap_or_else(|| panic!("{package} uses the unknown type {name}"));
                return Type::Struct(StructRef::BuiltIn(*index));
            }
        })
    }
}

/// A list without a list type is merged by its patch strategy, as in `k8s.io/kube-openapi/pkg/schemaconv`.
fn list_semantics(words: Words) -> ListSemantics {
    let is_merged = words.list("patch").any(|strategy| strategy == "merge");
    match (words.get("list"), words.get("mergekey")) {
        (Some("map"), _) => ListSemantics::Map(words.list("keys").map(str::to_owned).collect()),
        (Some("set"), _) => ListSemantics::Set,
        (None, Some(key)) if is_merged => ListSemantics::Map(vec![key.to_owned()]),
        (None, None) if is_merged => ListSemantics::Set,
        _ => ListSemantics::Atomic,
    }
}

fn enum_values(declaration: &'static str) -> Vec<&'static str> {
    let listed = declaration.strip_prefix("string closed").unwrap_or_default();
    let words = |(position, part): (usize, &'static str)| {
        let is_quoted = position % 2 == 1;
        if is_quoted { vec![part] } else { part.split_whitespace().collect() }
    };
    listed.split('"').enumerate().flat_map(words).collect()
}

fn first_word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}
