//! A parsed request for a resource.

use std::sync::Arc;

use bytes::Bytes;
use serde_json::json;
use trireme_kinds::{
    registry::Resource,
    status::Status,
    validation::{Findings, managers},
};
use trireme_primitives::{field::FieldError, field_paths::shortened};

use super::{negotiate::Accepted, warnings::Warnings};
use crate::{
    caller::context::{CONTROLLER_MANAGER, Origin, RequestContext, SCHEDULER},
    query::Query,
};

/// The API group of the options in a query.
const OPTIONS_GROUP: &str = "meta.k8s.io";

/// The input of a verb.
pub struct ApiRequest {
    pub context: RequestContext,
    pub resource: Arc<Resource>,
    pub namespace: Option<String>,
    /// Set for every verb but list, watch, create and deletecollection.
    pub name: Option<String>,
    /// Empty for the resource itself.
    pub subresource: String,
    pub query: Query,
    /// The kind of the options in the query, such as `CreateOptions`.
    pub options_kind: &'static str,
    pub accepted: Accepted,
    pub user_agent: String,
    pub content_type: Option<String>,
    pub body: Bytes,
    /// The text of `Warning` headers. The verb adds them.
    pub warnings: Vec<String>,
    pub admission_warnings: Warnings,
}

/// Whether a write is stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Persistence {
    #[default]
    Stored,
    DryRun,
}

/// The `fieldValidation` parameter (KEP-2885).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FieldValidation {
    Ignore,
    Warn,
    Strict,
}

impl ApiRequest {
    pub fn into_warnings(mut self) -> Vec<String> {
        self.warnings.extend(self.admission_warnings.into_vec());
        self.warnings
    }

    /// The name of the requested object.
    ///
    /// # Errors
    /// 400 when the path has no name.
    pub fn object_name(&self) -> Result<&str, Status> {
        self.name.as_deref().ok_or_else(|| Status::bad_request("name must be provided"))
    }

    /// The name under which the caller owns fields: `fieldManager`, or the start of its user agent.
    ///
    /// # Errors
    /// 422 for an invalid `fieldManager`.
    pub fn field_manager(&self) -> Result<&str, Status> {
        let has_option = matches!(self.options_kind, "CreateOptions" | "UpdateOptions" | "PatchOptions");
        if has_option && let Some(name) = self.query.non_empty("fieldManager") {
            let findings = Findings::default();
            findings.root(&json!({ "fieldManager": name })).at("fieldManager").manager_name();
            return findings.into_result().map(|_| name).map_err(|errors| invalid_options(self.options_kind, &errors));
        }
        let product = self.user_agent.split(|letter| letter == '/' || !managers::is_printable(letter)).next().unwrap_or_default();
        Ok(match (product, self.context.user.name.as_str()) {
            // Trireme's own clients send no user agent. They get the names of the programs that they replace.
            ("", SCHEDULER) => "kube-scheduler",
            ("", CONTROLLER_MANAGER) => "kube-controller-manager",
            ("", _) if self.context.origin == Origin::ControlLoop => "kube-controller-manager",
            ("", _) if self.context.node_name().is_some() => "kubelet",
            ("", _) => "unknown",
            _ => shortened(product, managers::NAME_LIMIT_BYTES),
        })
    }

    /// Reads `dryRun` from the query.
    ///
    /// # Errors
    /// 422 for a value other than `All`.
    pub fn persistence(&self) -> Result<Persistence, Status> {
        persistence(self.options_kind, self.query.all("dryRun"))
    }

    /// Reads `fieldValidation` from the query. The default is `Warn`, as in Kubernetes.
    ///
    /// # Errors
    /// 422 for any other value than the three.
    pub fn field_validation(&self) -> Result<FieldValidation, Status> {
        match self.query.get("fieldValidation") {
            None | Some("" | "Warn") => Ok(FieldValidation::Warn),
            Some("Ignore") => Ok(FieldValidation::Ignore),
            Some("Strict") => Ok(FieldValidation::Strict),
            Some(other) => {
                let error = FieldError::not_supported("fieldValidation", other, &["", "Ignore", "Strict", "Warn"]);
                Err(invalid_options(self.options_kind, &[error]))
            }
        }
    }
}

/// The error for invalid options: `CreateOptions.meta.k8s.io "" is invalid: …`.
pub fn invalid_options(kind: &str, errors: &[FieldError]) -> Status {
    Status::invalid_kind(OPTIONS_GROUP, kind, "", errors)
}

/// Parses the values of `dryRun`.
///
/// # Errors
/// 422 for a value other than `All`.
pub fn persistence<'a>(options_kind: &str, values: impl Iterator<Item = &'a str>) -> Result<Persistence, Status> {
    let values: Vec<&str> = values.collect();
    match values.iter().find(|value| **value != "All") {
        Some(_) => Err(invalid_options(options_kind, &[FieldError::not_supported("dryRun", values, &["All"])])),
        None if values.is_empty() => Ok(Persistence::Stored),
        None => Ok(Persistence::DryRun),
    }
}
