//! The selection of a list or a watch.

use trireme_kinds::{
    registry::{Resource, Scope},
    status::Status,
};
use trireme_primitives::selector::{FieldSelector, LabelSelector};

use super::CachedObject;
use crate::query::Query;

/// A namespace, a name, and selectors of labels and fields. The default selects everything.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    /// Only objects in this namespace.
    pub namespace: Option<String>,
    /// Only this object: from the path, or from the field selector `metadata.name`.
    name: Option<String>,
    is_namespaced: bool,
    labels: Option<LabelSelector>,
    fields: Option<FieldSelector>,
}

impl Filter {
    /// Reads the selectors of a query.
    ///
    /// # Errors
    /// 400 for a selector that cannot be parsed, or that names a field which is not selectable.
    pub fn parse(resource: &Resource, namespace: Option<&str>, name: Option<&str>, query: &Query) -> Result<Self, Status> {
        let labels = query
            .non_empty("labelSelector")
            .map(LabelSelector::parse)
            .transpose()
            .map_err(|error| Status::bad_request(error.to_string()))?;
        let fields = query.non_empty("fieldSelector").map(FieldSelector::parse).transpose();
        let fields = fields.map_err(|error| Status::bad_request(error.to_string()))?;
        if let Some(fields) = &fields {
            check_fields(resource, fields)?;
        }
        // The cache holds objects in their stored form, so the selector must use the field names of that form.
        let names: Vec<(&str, &str)> = resource.selectable.iter().map(|(own, stored)| (own.as_str(), stored.as_str())).collect();
        let fields = fields.map(|fields| fields.renamed(&names));
        let selected = |field: &str| fields.as_ref().and_then(|fields| fields.required_value(field)).map(str::to_owned);
        let is_namespaced = resource.scope == Scope::Namespaced;
        Ok(Self {
            namespace: namespace
                .map(str::to_owned)
                .or_else(|| selected("metadata.namespace").filter(|namespace| is_namespaced && !namespace.is_empty())),
            name: name.map(str::to_owned).or_else(|| selected("metadata.name")),
            is_namespaced,
            labels: labels.filter(|labels| !labels.is_everything()),
            fields: fields.filter(|fields| !fields.is_everything()),
        })
    }

    /// The part of the filter that applies to cached objects. A conversion webhook can change both labels and fields.
    pub fn before_conversion(&self, resource: &Resource) -> Self {
        match resource.behaviour.conversion_webhook() {
            Some(_) => Self { labels: None, fields: None, ..self.clone() },
            None => self.clone(),
        }
    }

    pub fn matches(&self, object: &CachedObject) -> bool {
        self.namespace.as_ref().is_none_or(|namespace| object.namespace() == Some(namespace))
            && self.name.as_ref().is_none_or(|name| *name == object.name())
            && self.labels.as_ref().is_none_or(|labels| labels.matches(object))
            && self.fields.as_ref().is_none_or(|fields| fields.matches(|field| object.field(field)))
    }

    /// Whether the filter selects all objects of its namespace, or of all namespaces.
    pub fn selects_everything(&self) -> bool {
        self.name.is_none() && self.labels.is_none() && self.fields.is_none()
    }

    /// The value that a field must have, if the filter requires one.
    pub fn exact_field(&self, field: &str) -> Option<&str> {
        self.fields.as_ref().and_then(|fields| fields.required_value(field))
    }

    /// The name that an object must have, if the filter requires one.
    pub fn exact_name(&self) -> Option<&str> {
        self.name.as_deref()
    }

    /// The path of the object, if only one can match.
    pub fn single_path(&self) -> Option<String> {
        match (&self.namespace, &self.name, self.is_namespaced) {
            (Some(namespace), Some(name), true) => Some(format!("{namespace}/{name}")),
            (_, Some(name), false) => Some(name.clone()),
            _ => None,
        }
    }
}

/// Refuses a selector that names a field which the kind does not make selectable.
fn check_fields(resource: &Resource, fields: &FieldSelector) -> Result<(), Status> {
    match fields.requirements().iter().find(|requirement| !is_selectable(resource, &requirement.field)) {
        None => Ok(()),
        Some(requirement) if resource.selectable.is_empty() && !resource.is_custom() => {
            let known = r#"only "metadata.name", "metadata.namespace""#;
            Err(Status::bad_request(format!("{:?} is not a known field selector: {known}", requirement.field)))
        }
        // kubectl puts the request before this message.
        Some(requirement) => Err(Status::bad_request(format!("field label not supported: {}", requirement.field))),
    }
}

fn is_selectable(resource: &Resource, field: &str) -> bool {
    matches!(field, "metadata.name" | "metadata.namespace") || resource.selectable.iter().any(|(name, _)| *name == field)
}
