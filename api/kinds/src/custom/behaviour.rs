//! The phases of a write for all custom kinds.

use std::{
    collections::{BTreeMap, HashSet},
    sync::{Arc, OnceLock},
};

use jiff::Timestamp;
use serde_json::Value;
use trireme_primitives::field::FieldError;
use trireme_schema::{
    json::Json,
    managed::{OtherVersions, go_text, go_type},
    normalize::TypeError,
    types::Type,
};

use super::{
    object_type,
    schema::{Origin, Schema},
};
use crate::{
    cells::TableColumn,
    metadata,
    registry::{Behaviour, Context, ConversionError, ConversionWebhook, Part, ScalePaths},
    validation::Field,
};

pub struct VersionSchema {
    pub text: Arc<str>,
    pub object_type: Type,
    compiled: OnceLock<Schema>,
}

impl VersionSchema {
    pub fn new(source: &Value) -> Self {
        Self { text: source.to_string().into(), object_type: object_type::of_resource(source), compiled: OnceLock::new() }
    }

    fn compiled(&self) -> &Schema {
        self.compiled.get_or_init(|| Schema::of_resource(&serde_json::from_str(&self.text).expect("it was parsed before")))
    }
}

/// What the versions of a kind share.
pub struct Schemas {
    pub by_api_version: BTreeMap<String, Arc<VersionSchema>>,
    pub webhook: Option<ConversionWebhook>,
}

/// A custom kind at one version.
pub struct Custom {
    pub schema: Arc<VersionSchema>,
    pub schemas: Arc<Schemas>,
    pub has_status: bool,
    pub scale: Option<ScalePaths>,
    pub columns: Vec<TableColumn>,
}

impl OtherVersions for Custom {
    fn object_type(&self, api_version: &str) -> Option<&Type> {
        self.schemas.by_api_version.get(api_version).map(|schema| &schema.object_type)
    }

    fn translate(&self, object: &Value, _: &str, to: &str) -> Value {
        let mut object = object.clone();
        object.set("apiVersion", to);
        object
    }
}

impl Behaviour for Custom {
    fn decode(&self, object: &mut Value) -> Result<Vec<String>, TypeError> {
        self.schema.compiled().decode(object, Origin::Request).map_err(TypeError::from)
    }

    fn prepare(&self, new: &mut Value, old: Option<&Value>, context: &Context) {
        if let (Some(old), Part::Status) = (old, context.part) {
            let sent = std::mem::replace(new, old.clone());
            for path in ["status", "metadata.managedFields", "metadata.resourceVersion"] {
                new.copy_from(&sent, path);
            }
            return;
        }
        let old = old.unwrap_or(&Value::Null);
        if self.has_status {
            new.copy_from(old, "status");
            // Every read sets the default of the status, so the response to a creation must have it, too.
            let schema = self.schema.compiled();
            if old.is_null() && schema.property("status").is_some_and(|status| status.default.is_some()) {
                let _ = schema.decode(new, Origin::Store);
            }
        }
        let is_content = |(name, _): &(&String, &Value)| *name != "metadata";
        if new.entries().filter(is_content).ne(old.entries().filter(is_content)) {
            new.set("metadata.generation", old.at("metadata.generation").int().saturating_add(1));
        }
    }

    fn validate(&self, new: &Field, old: Option<&Value>, context: &Context) {
        let schema = self.schema.compiled();
        if context.part != Part::Status {
            schema.validate_values(new, old, &mut 0);
            schema.validate_embedded(new);
            warn_of_finalizers(new, old.unwrap_or(&Value::Null));
        } else if let (Some(status), Some(_)) = (schema.property("status"), new.get("status")) {
            status.validate_values(&new.at("status"), old.and_then(|old| old.get("status")), &mut 0);
        }
        if let Some(scale) = &self.scale {
            validate_scale(scale, new, context.part);
        }
        schema.validate_lists(new, old);
        schema.validate_rules(new, old);
    }

    fn convert(&self, mut object: Value, api_version: &str) -> Result<Value, ConversionError> {
        let schemas = &self.schemas.by_api_version;
        let from = object["apiVersion"].text();
        let target = schemas.get(api_version).ok_or_else(|| ConversionError::UnknownTargetVersion(api_version.to_owned()))?;
        let is_other_version = from != api_version;
        if is_other_version && self.schemas.webhook.is_some() {
            return Err(ConversionError::NeedsWebhook { from: from.to_owned(), to: api_version.to_owned() });
        }
        // An object stays readable after its version was removed from the CRD.
        schemas.get(from).unwrap_or(target).compiled().decode(&mut object, Origin::Store).map_err(TypeError::from)?;
        if is_other_version {
            object.set("apiVersion", api_version);
            target.compiled().decode(&mut object, Origin::OtherVersion).map_err(TypeError::from)?;
        }
        Ok(object)
    }

    fn conversion_webhook(&self) -> Option<&ConversionWebhook> {
        self.schemas.webhook.as_ref()
    }

    fn prune_converted(&self, object: &mut Value) -> Result<(), ConversionError> {
        let schema = self.schemas.by_api_version.get(object["apiVersion"].text()).ok_or(ConversionError::UnknownObjectVersion)?;
        schema.compiled().decode(object, Origin::OtherVersion).map_err(TypeError::from)?;
        Ok(())
    }

    fn reset_fields(&self, part: Part) -> &'static [&'static str] {
        match part {
            Part::Status => &["metadata", "spec"],
            _ if self.has_status => &["status"],
            _ => &[],
        }
    }

    fn row(&self, object: &Value, now: Timestamp) -> Vec<Value> {
        self.columns.iter().map(|column| column.cell(object, now)).collect()
    }
}

fn validate_scale(scale: &ScalePaths, object: &Field, part: Part) {
    let both = [&scale.spec_replicas, &scale.status_replicas];
    let replicas = if part == Part::Status { &both[1..] } else { &both[..] };
    for path in replicas.iter().filter(|path| object.has(path)) {
        match object.at(path).as_i64() {
            None => report_wrong_type(object, path, 0.into(), "int64"),
            Some(count @ ..0) => report_scale(object, path, count.into(), "should be a non-negative integer"),
            Some(count @ 2_147_483_648..) => {
                report_scale(object, path, count.into(), "should be less than or equal to 2147483647")
            }
            Some(_) => {}
        }
    }
    if let Some(path) = scale.selector.as_ref().filter(|path| object.has(path) && !object.at(path).is_string()) {
        report_wrong_type(object, path, "".into(), "string");
    }
}

fn report_wrong_type(object: &Field, path: &str, zero: Value, expected: &str) {
    let value = object.value().at(path);
    let found = format!("{} is of the type {}", go_text(value), go_type(value));
    report_scale(object, path, zero, &format!(".{path} accessor error: {found}, expected {expected}"));
}

fn report_scale(object: &Field, path: &str, value: Value, why: &str) {
    object.report(|_| FieldError::invalid(format!(".{path}"), value, why))
}

fn warn_of_finalizers(new: &Field, old: &Value) {
    let standard = [metadata::ORPHAN, metadata::FOREGROUND, "kubernetes"];
    let known: HashSet<&str> = old.at("metadata.finalizers").texts().chain(standard).collect();
    let finalizers = new.at("metadata.finalizers");
    for name in finalizers.texts().filter(|name| !name.contains('/') && !known.contains(name)) {
        let path = if name.contains('.') { " including a path (/)" } else { "" };
        let why = "to avoid accidental conflicts with other finalizer writers";
        finalizers.warn(format!("{name:?}: prefer a domain-qualified finalizer name{path} {why}"));
    }
}
