//! Runs an object through the phases of a write that need no cluster: decode, prepare, validate and encode.

use jiff::Timestamp;
use serde_json::Value;
use trireme_apiserver::stored;
use trireme_kinds::{
    disabled_gates,
    features::FeatureGates,
    names::BuiltIn,
    registry::{Context, Part, Resource, Scope, split_api_version},
    validation::Findings,
};
use trireme_schema::json::{Json, time_text};

use crate::{
    finding::{Level, Problem},
    served_api::ServedApi,
};

/// The server gives a new object a UID, from which some defaults are made.
const PLACEHOLDER_UID: &str = "00000000-0000-4000-8000-000000000000";

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Origin {
    /// An import would store the object as it is. It must be possible to update it afterwards.
    Cluster,
    /// A client would create the object.
    Manifest,
}

/// Finds what Trireme would refuse or ignore in an object: unknown fields, fields behind disabled feature gates, validation
/// errors, and a size that the store does not accept. Decodes `object` in place. If that fails, it is the only problem reported.
pub fn check(resource: &Resource, object: &mut Value, origin: Origin, gates: &FeatureGates, now: Timestamp) -> Vec<Problem> {
    let unknown_fields = match resource.behaviour.decode(object) {
        Ok(unknown_fields) => unknown_fields,
        Err(error) => return vec![Problem::new(Level::Refused, error.0, "Correct the value.")],
    };
    let mut problems = Vec::new();
    for field in unknown_fields {
        let remedy = match origin {
            Origin::Cluster => "Remove the field, or import with --drop-unknown.",
            Origin::Manifest => "Correct its spelling and indentation, or remove it.",
        };
        problems.push(Problem::new(Level::Refused, format!("unknown field {field}"), remedy));
    }
    for needed in disabled_gates(&resource.object_type, object, gates) {
        let remedy = format!("Give the masters --feature-gates {}=true, or remove the field.", needed.replace(',', "=true,"));
        problems.push(Problem::new(Level::Ignored, format!("a field needs the feature gate {needed}, which is off"), remedy));
    }
    if !resource.behaviour.has_effect() {
        let text = format!("Trireme stores a {}, but does not act on it", resource.kind);
        problems.push(Problem::new(Level::Ignored, text, "Check that nothing relies on it."));
    }
    let context = Context { part: Part::Main, api_version: &resource.api_version, now, gates, user: "", groups: &[] };
    let remedy = match origin {
        Origin::Cluster => "Correct it. It would be imported, but updates of it could be rejected.",
        Origin::Manifest => "Correct it.",
    };
    problems
        .extend(errors(resource, object, origin, &context).into_iter().map(|error| Problem::new(Level::Refused, error, remedy)));
    if resource.storage.is_some()
        && let Err(status) = stored::entries_of(resource, object.clone())
    {
        problems.push(Problem::new(Level::Refused, status.message, "Make the object smaller, or delete it."));
    }
    problems
}

fn errors(resource: &Resource, object: &Value, origin: Origin, context: &Context) -> Vec<String> {
    // An update does not compile the CEL expressions that it leaves unchanged, but the new cluster must be able to.
    let has_expressions = resource.is(BuiltIn::CustomResourceDefinitions) || resource.group == "admissionregistration.k8s.io";
    let old = if origin == Origin::Cluster && !has_expressions { Some(object) } else { None };
    let mut new = object.clone();
    if old.is_none() {
        fill_metadata(resource, &mut new, context.now);
    }
    resource.behaviour.prepare(&mut new, old, context);
    let findings = Findings::default();
    trireme_kinds::metadata::validate(resource, &findings.root(&new), old);
    resource.behaviour.validate(&findings.root(&new), old, context);
    // Kubernetes gives the same warnings, so they are not reported as differences.
    findings.into_result().err().unwrap_or_default().iter().map(ToString::to_string).collect()
}

/// Does what kubectl and the server do to a new object before it is validated.
fn fill_metadata(resource: &Resource, object: &mut Value, now: Timestamp) {
    if let Some(prefix) = object.at("metadata.generateName").as_str() {
        object.set_if_zero("metadata.name", format!("{prefix:.58}bcdfg"));
    }
    match resource.scope {
        Scope::Namespaced => object.set_if_zero("metadata.namespace", "default"),
        Scope::Cluster => drop(object.remove_at("metadata.namespace")),
    }
    object.set_if_zero("metadata.uid", PLACEHOLDER_UID);
    object.set("metadata.creationTimestamp", time_text(now));
}

pub fn unknown_kind(api: &ServedApi, object: &Value, origin: Origin) -> Problem {
    let api_version = object["apiVersion"].text();
    let kind = object["kind"].text();
    let (group, _) = split_api_version(api_version);
    // The group of a CRD must have a dot.
    let is_known_group = !group.contains('.') || !api.registry.of_group(group).is_empty();
    let not_served = format!("Trireme does not serve {api_version} {kind}");
    match (api.remedy_for_kind(api_version, kind), origin) {
        (Some(remedy), Origin::Cluster) => {
            Problem::new(Level::Refused, not_served, format!("{remedy} Or import with --drop-unknown."))
        }
        (None, Origin::Cluster) => Problem::new(Level::Refused, not_served, "Delete it, or import with --drop-unknown."),
        (Some(remedy), Origin::Manifest) => Problem::new(Level::Refused, not_served, remedy),
        (None, Origin::Manifest) if is_known_group => {
            Problem::new(Level::Refused, not_served, "Correct the kind, or remove it if Kubernetes has removed it.")
        }
        (None, Origin::Manifest) => {
            Problem::new(Level::Unchecked, format!("no manifest defines {api_version} {kind}"), "Add its CRD with --filename.")
        }
    }
}
