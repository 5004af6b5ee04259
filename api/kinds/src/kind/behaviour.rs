//! The phases of a write for all built-in kinds.

use std::{borrow::Cow, collections::BTreeMap, sync::Arc};

use jiff::Timestamp;
use serde_json::Value;
use trireme_schema::{
    json::Json,
    managed::OtherVersions,
    normalize::{TypeError, normalize, round_up_to_millis, zero},
    projection::Projection,
    types::{StructRef, Type},
};

use super::{
    description::{Edit, Kind},
    gated_fields,
};
use crate::{
    registry::{Behaviour, Context, ConversionError, Deletion, Part},
    validation::Field,
};

/// What the versions of a kind share.
pub struct Rules {
    pub kind: Kind,
    pub main_type: Type,
    /// By apiVersion.
    pub types: BTreeMap<&'static str, Type>,
    /// The defaults of all kinds' structs, by their position in the table of types.
    pub struct_defaults: Arc<BTreeMap<usize, Edit>>,
    pub has_status: bool,
}

/// A kind at one version.
pub struct BuiltIn {
    pub rules: Arc<Rules>,
    pub api_version: &'static str,
}

impl Rules {
    fn type_of(&self, api_version: &str) -> Result<&Type, TypeError> {
        let unknown = || TypeError(format!("no kind {:?} is registered for version {api_version:?}", self.kind.name));
        self.types.get(api_version).ok_or_else(unknown)
    }

    fn translate_to_main(&self, object: &mut Value, from: &str) -> Result<(), TypeError> {
        if from != self.kind.api_version {
            for other in self.kind.conversions.iter().filter(|other| other.api_version == from) {
                (other.to_main)(object);
            }
            object.set("apiVersion", self.kind.api_version);
            normalize(&self.main_type, object)?;
        }
        Ok(())
    }

    /// Converts a normalized object to the main version, and sets its defaults.
    fn convert_to_main(&self, object: &mut Value, from: &str) -> Result<(), TypeError> {
        self.translate_to_main(object, from)?;
        (self.kind.defaults)(object);
        self.main_type.for_each_struct(object, &mut |definition, value| self.set_defaults(definition, value));
        Ok(())
    }

    fn convert_from_main(&self, object: &mut Value, to: &str) -> Result<(), TypeError> {
        if to != self.kind.api_version {
            for other in self.kind.conversions.iter().filter(|other| other.api_version == to) {
                (other.from_main)(object);
            }
            object.set("apiVersion", to);
            normalize(self.type_of(to)?, object)?;
        }
        Ok(())
    }

    fn set_defaults(&self, definition: &StructRef, value: &mut Value) {
        for field in &definition.fields {
            if let Some(default) = field.default.as_ref().filter(|default| field.is_pointer() || !default.is_zero()) {
                value.set_default(&field.name, default.clone());
            }
            if matches!(field.value_type, Type::Map(_))
                && let Some(Value::Object(amounts)) = value.get_mut(field.name.as_ref())
                && field.words.0.contains("ResourceName,Quantity>")
            {
                for amount in amounts.values_mut() {
                    round_up_to_millis(amount);
                }
            }
        }
        if let StructRef::BuiltIn(index) = definition
            && let Some(defaults) = self.struct_defaults.get(index)
        {
            defaults(value);
        }
    }

    fn decode(&self, object: &mut Value, from: &str, to: &str) -> Result<Vec<String>, TypeError> {
        let unknown = normalize(self.type_of(from)?, object)?;
        self.convert_to_main(object, from)?;
        self.convert_from_main(object, to).map(|()| unknown)
    }

    fn prepare_create(&self, new: &mut Value, context: &Context) {
        if self.has_status && !self.kind.creates_status {
            match self.main_type.field("status").filter(|status| !status.is_pointer()) {
                Some(status) => new.set("status", zero(&status.value_type)),
                None => drop(new.remove_at("status")),
            }
        }
        if self.kind.generation.is_some() {
            new.set("metadata.generation", 1);
        }
        if !(self.kind.owner_decides_gates && new.has("metadata.ownerReferences")) {
            gated_fields::drop_disabled(&self.main_type, new, None, context.gates);
        }
        (self.kind.prepare_create)(new, context);
    }

    fn prepare_update(&self, new: &mut Value, old: &Value, context: &Context) {
        match (context.part, &self.main_type) {
            (Part::Main, _) if self.has_status => new.copy_from(old, "status"),
            (Part::Status, Type::Struct(definition)) => {
                let others = definition.fields.iter().filter(|field| field.name != "status" && field.name != "metadata");
                for field in others {
                    new.copy_from(old, &field.name);
                }
                // A node may write the status of objects whose deletion it must not cause.
                new.copy_from(old, "metadata.ownerReferences");
                if self.kind.status_keeps_metadata {
                    for path in ["metadata.labels", "metadata.annotations", "metadata.finalizers"].iter() {
                        new.copy_from(old, path);
                    }
                }
            }
            _ => {}
        }
        gated_fields::drop_disabled(&self.main_type, new, Some(old), context.gates);
        (self.kind.prepare_update)(new, old, context);
        let counted = if context.part == Part::Status { &[] } else { self.kind.generation.unwrap_or_default() };
        if counted.iter().any(|path| new.at(path) != old.at(path)) {
            new.set("metadata.generation", old.at("metadata.generation").int().saturating_add(1));
        }
    }
}

impl BuiltIn {
    fn is_main(&self) -> bool {
        self.api_version == self.rules.kind.api_version
    }

    /// A decoded object in the main version.
    fn main<'a>(&self, object: &'a Value) -> Cow<'a, Value> {
        if self.is_main() {
            return Cow::Borrowed(object);
        }
        let mut main = object.clone();
        // Decoding has made the same conversion without an error.
        let _ = self.rules.convert_to_main(&mut main, self.api_version);
        Cow::Owned(main)
    }
}

impl OtherVersions for BuiltIn {
    fn object_type(&self, api_version: &str) -> Option<&Type> {
        self.rules.types.get(api_version)
    }

    fn translate(&self, object: &Value, from: &str, to: &str) -> Value {
        let mut object = object.clone();
        // An error shows again when the object is decoded.
        let _ = self.rules.translate_to_main(&mut object, from);
        let _ = self.rules.convert_from_main(&mut object, to);
        object
    }
}

impl Behaviour for BuiltIn {
    fn decode(&self, object: &mut Value) -> Result<Vec<String>, TypeError> {
        self.rules.decode(object, self.api_version, self.api_version)
    }

    fn prepare(&self, new: &mut Value, old: Option<&Value>, context: &Context) {
        if let Cow::Owned(main) = self.main(new) {
            *new = main;
        }
        match old {
            None => self.rules.prepare_create(new, context),
            Some(old) => self.rules.prepare_update(new, &self.main(old), context),
        }
        // An error would show again when the object is converted for the store.
        let _ = self.rules.convert_from_main(new, self.api_version);
    }

    fn validate(&self, new: &Field, old: Option<&Value>, context: &Context) {
        let kind = &self.rules.kind;
        let main = self.main(new);
        let old = old.map(|old| self.main(old));
        let new = new.with(&main);
        match &old {
            Some(old) if context.part != Part::Main => {
                let rules = kind.validate_parts.iter().filter(|(part, _)| *part == context.part);
                for (_, validate) in rules {
                    validate(&new, old, context);
                }
            }
            _ => (kind.validate)(&new, old.as_deref(), context),
        }
        if old.is_none() && !kind.has_effect {
            new.warn(format!("Trireme stores this {}, but does not act on it yet", kind.name));
        }
    }

    fn convert(&self, mut object: Value, api_version: &str) -> Result<Value, ConversionError> {
        let from = object["apiVersion"].text().to_owned();
        self.rules.decode(&mut object, &from, api_version)?;
        Ok(object)
    }

    fn has_effect(&self) -> bool {
        self.rules.kind.has_effect
    }

    fn reset_fields(&self, part: Part) -> &'static [&'static str] {
        match self.rules.kind.reset_fields.iter().find(|(described, _)| *described == part) {
            Some((_, fields)) => fields,
            None if part == Part::Status => &["spec"],
            None if self.rules.has_status => &["status"],
            None => &[],
        }
    }

    fn row(&self, object: &Value, now: Timestamp) -> Vec<Value> {
        let object = self.main(object);
        self.rules.kind.columns.iter().map(|column| column.cell(&object, now)).collect()
    }

    fn row_fields(&self) -> Option<&Projection> {
        self.rules.kind.row_fields.as_ref()
    }

    fn deletion(&self, object: &Value, requested_seconds: Option<i64>) -> Deletion {
        (self.rules.kind.deletion)(object, requested_seconds)
    }

    fn begin_deletion(&self, object: &mut Value, now: Timestamp) {
        (self.rules.kind.begin_deletion)(object, now);
    }
}
