//! A compiled `openAPIV3Schema`, and what it does to objects: pruning, defaults and validation. Start with `model`.

mod cel_type;
mod correlation;
mod decode;
mod extensions;
mod field_path;
mod formats;
mod model;
mod rule;
mod rule_evaluation;
mod values;

pub use self::{
    decode::{OBJECT_META, Origin},
    extensions::{is_kind_name, validate_resource},
    formats::is_known_format,
    model::{
        EMBEDDED, IMPLICIT_FIELDS, INT_OR_STRING, LIST_KEYS, LIST_TYPE, MAP_TYPE, PRESERVE_UNKNOWN, RULES, Schema, TYPES,
        list_semantics,
    },
    rule::Rule,
    rule_evaluation::Evaluation,
};
