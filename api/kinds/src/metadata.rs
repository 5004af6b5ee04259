//! Validates the `metadata` of objects of all kinds (`k8s.io/apimachinery/pkg/api/validation`).

use std::collections::{BTreeSet, HashSet};

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{
    names::BuiltIn,
    registry::{Resource, Scope},
    validation::Field,
};

const IMMUTABLE: &[&str] = &["name", "namespace", "uid", "creationTimestamp", "deletionTimestamp", "deletionGracePeriodSeconds"];
pub const ORPHAN: &str = "orphan";
pub const FOREGROUND: &str = "foregroundDeletion";
/// The finalizer that the namespace controller removes from an empty namespace.
pub const KUBERNETES: &str = "kubernetes";
/// The built-in groups whose finalizers need no domain, as is the case for custom kinds and events.
const FREE_FINALIZER_GROUPS: &[&str] = &[
    "admissionregistration.k8s.io",
    "apiextensions.k8s.io",
    "apiregistration.k8s.io",
    "coordination.k8s.io",
    "node.k8s.io",
    "policy",
];

/// Checks the metadata of an object, after the server has set its own fields. `old` is `None` for a new object.
pub fn validate(resource: &Resource, object: &Field, old: Option<&Value>) {
    let metadata = object.at("metadata");
    match old {
        None => validate_names(resource, &metadata),
        Some(old) => validate_change(&metadata, &old["metadata"]),
    }
    validate_content(&metadata);
    if !resource.is_custom() && !resource.is(BuiltIn::Events) && !FREE_FINALIZER_GROUPS.contains(&resource.group.as_str()) {
        // An object that was stored without this rule can still be changed.
        let stored: BTreeSet<&str> = old.iter().flat_map(|old| old.at("metadata.finalizers").texts()).collect();
        let added = metadata.at("finalizers").each().filter(|name| !stored.contains(name.text()));
        for name in added {
            name.syntax(is_standard_or_prefixed);
        }
    }
}

/// Finalizers without a domain are reserved for Kubernetes.
pub fn is_standard_or_prefixed(finalizer: &str) -> Vec<String> {
    if finalizer.contains('/') || [KUBERNETES, ORPHAN, FOREGROUND].contains(&finalizer) {
        return Vec::new();
    }
    vec!["name is neither a standard finalizer name nor is it fully qualified".to_owned()]
}

fn validate_names(resource: &Resource, metadata: &Field) {
    let rule = resource.policy.name_rule;
    let name = metadata.at("name");
    let namespace = metadata.at("namespace");
    metadata.at("generateName").optional_syntax(|prefix| rule(&names::mask_trailing_dash(prefix)));
    if name.is_zero() {
        name.missing("name or generateName is required");
    } else {
        // Whatever the kind allows, the name is a part of a URL and of a key.
        name.syntax(|name| {
            Some(rule(name)).filter(|wrong| !wrong.is_empty()).unwrap_or_else(|| names::is_path_segment_name(name))
        });
    }
    match resource.scope {
        Scope::Namespaced => namespace.required_syntax(names::is_dns1123_label),
        Scope::Cluster if !namespace.is_zero() => namespace.forbidden("not allowed on this type"),
        Scope::Cluster => {}
    }
}

fn validate_change(new: &Field, old: &Value) {
    if old.has("deletionTimestamp") {
        let [after, before] = [new.value(), old].map(|metadata| metadata["finalizers"].texts().collect::<BTreeSet<_>>());
        let added: Vec<String> = after.difference(&before).map(|name| format!("\"{name}\"")).collect();
        if !added.is_empty() {
            let why = "no new finalizers can be added if the object is being deleted, found new finalizers";
            new.at("finalizers").forbidden(format!("{why} []string{{{}}}", added.join(", ")));
        }
    }
    if new["generation"].int() < old["generation"].int() {
        new.at("generation").invalid_value(new["generation"].int(), "must not be decremented");
    }
    new.immutable(old, IMMUTABLE);
}

/// The rules for everything but the names.
pub fn validate_content(metadata: &Field) {
    metadata.at("generation").non_negative();
    metadata.at("labels").labels();
    metadata.at("annotations").annotations();
    metadata.at("managedFields").managed_fields();
    validate_owners(&metadata.at("ownerReferences"));
    let finalizers = metadata.at("finalizers");
    for name in finalizers.texts() {
        finalizers.syntax_of(name, names::is_qualified_name);
    }
    if [ORPHAN, FOREGROUND].iter().all(|wanted| finalizers.texts().any(|name| name == *wanted)) {
        finalizers.invalid(format!("finalizer {ORPHAN} and {FOREGROUND} cannot be both set"));
    }
}

/// Keeps the first of equal owner references. Returns a warning if there were others.
pub fn drop_repeated_owners(object: &mut Value) -> Option<String> {
    let owners = object.at_mut("metadata.ownerReferences")?.as_array_mut().filter(|owners| owners.len() > 1)?;
    let count = owners.len();
    let mut seen = HashSet::new();
    owners.retain(|owner| seen.insert(owner.to_string()));
    (owners.len() < count).then(|| ".metadata.ownerReferences contains duplicate entries; they were removed".to_owned())
}

fn validate_owners(owners: &Field) {
    // Kubernetes' paths do not say which owner is wrong.
    for owner in owners.items().iter().map(|owner| owners.with(owner)) {
        let api_version = owner.at("apiVersion");
        if api_version.is_zero() || api_version.text().ends_with('/') || api_version.text().matches('/').count() > 1 {
            api_version.invalid("version must not be empty");
        }
        for field in ["kind", "name", "uid"].map(|name| owner.at(name)).iter().filter(|field| field.is_zero()) {
            field.invalid("must not be empty");
        }
        if api_version.text() == "v1" && owner["kind"] == "Event" {
            owner.invalid("/v1, Kind=Event is disallowed from being an owner");
        }
    }
    let controllers = owners.items().iter().filter(|owner| owner["controller"].flag());
    let mut controllers = controllers.map(|owner| format!("{}/{}", owner["kind"].text(), owner["name"].text()));
    if let (Some(first), Some(second)) = (controllers.next(), controllers.next()) {
        let why = "Only one reference can have Controller set to true. Found \"true\" in references for";
        owners.invalid(format!("{why} {first} and {second}"));
    }
}
