//! The kind CustomResourceDefinition, and the rules for its group and names.

use std::collections::HashSet;

use serde_json::{Value, json};
use trireme_primitives::names;
use trireme_schema::json::Json;

use super::{
    approval, conversion, status,
    versions::{self, LIST_LIMIT, is_label},
};
use crate::{
    custom::{is_established, schema::is_kind_name},
    kind::Kind,
    registry::{Context, Part},
    validation::Field,
};

pub fn kind() -> Kind {
    Kind::new("apiextensions.k8s.io/v1", "CustomResourceDefinition")
        .put_needs_version()
        .generation(&["spec"])
        .defaults(set_defaults)
        .defaults_of("apiextensions.k8s.io.v1.ServiceReference", |service| service.set_default("port", 443))
        .prepare_create(|crd, _| add_stored_version(crd))
        .prepare_update(|crd, _, context| {
            if context.part == Part::Main {
                add_stored_version(crd);
            }
        })
        .validate(validate)
        .validate_part(Part::Status, |crd, _, _| validate_names(&crd.at("status.acceptedNames")))
        .begin_deletion(status::begin_deletion)
}

fn set_defaults(crd: &mut Value) {
    let kind = crd.at("spec.names.kind").text().to_owned();
    if !kind.is_empty() {
        crd.set_default("spec.names.singular", kind.to_lowercase());
        crd.set_default("spec.names.listKind", kind + "List");
    }
    crd.set_default("spec.conversion", json!({ "strategy": "None" }));
    if crd.at("spec.conversion.webhook").entries().all(|(_, value)| value.is_null()) {
        crd.remove_at("spec.conversion.webhook");
    }
    if !crd.has("status.storedVersions") {
        add_stored_version(crd);
    }
}

fn add_stored_version(crd: &mut Value) {
    if let Some(version) = crd.at("spec.versions").items().iter().find(|version| version["storage"].flag())
        && !crd.at("status.storedVersions").items().contains(&version["name"])
    {
        crd.push("status.storedVersions", version["name"].clone());
    }
}

fn validate(crd: &Field, old: Option<&Value>, _: &Context) {
    let spec = crd.at("spec");
    let expected = format!("{}.{}", spec["names"]["plural"].text(), spec["group"].text());
    let given = ["metadata.generateName", "metadata.name"].into_iter().filter_map(|path| crd.given(path));
    for name in given.filter(|name| old.is_none() && name.text() != expected) {
        name.invalid("must be spec.names.plural+\".\"+spec.group");
    }
    spec.at("group").required_syntax(is_group);
    spec.at("scope").required_one_of(&["Cluster", "Namespaced"]);
    for path in ["names.plural", "names.singular", "names.kind", "names.listKind"] {
        spec.at(path).require();
    }
    validate_names(&spec.at("names"));
    versions::validate(crd, old.unwrap_or(&Value::Null));
    conversion::validate(&spec, old);
    if let Some(old) = old {
        if is_established(old) {
            spec.immutable(&old["spec"], &["scope", "names.kind"]);
        }
        spec.immutable(&old["spec"], &["group", "names.plural"]);
    }
    validate_stored_versions(&crd.at("status.storedVersions"), spec["versions"].items());
    approval::validate(crd);
    if let Some(preserves) = spec.given("preserveUnknownFields") {
        preserves
            .invalid("cannot set to true, set x-kubernetes-preserve-unknown-fields to true in spec.versions[*].schema instead");
    }
}

fn is_group(group: &str) -> Vec<String> {
    match names::is_dns1123_subdomain(group) {
        wrong if !wrong.is_empty() => vec![wrong.join(",")],
        _ if !group.contains('.') => vec!["should be a domain with at least one dot".to_owned()],
        none => none,
    }
}

fn validate_names(names: &Field) {
    let given = |paths: [&'static str; 2]| paths.into_iter().map(|path| names.at(path)).filter(|field| !field.is_zero());
    for name in given(["plural", "singular"]) {
        name.syntax(is_label);
    }
    for kind in given(["kind", "listKind"]) {
        kind.syntax(is_kind_name);
    }
    if names["kind"] == names["listKind"] {
        names.at("listKind").invalid("kind and listKind may not be the same");
    }
    for list in given(["shortNames", "categories"]).filter(|list| list.max_items(LIST_LIMIT)) {
        for name in list.each() {
            name.syntax(is_label);
        }
    }
}

fn validate_stored_versions(stored: &Field, versions: &[Value]) {
    if stored.is_zero() {
        return stored.invalid("must have at least one stored version");
    }
    let mut listed: HashSet<&str> = stored.texts().collect();
    for version in versions.iter().filter(|version| !listed.remove(version["name"].text()) && version["storage"].flag()) {
        stored.invalid(format!("must have the storage version {}", version["name"].text()));
    }
    for version in stored.each().filter(|version| listed.contains(version.text())) {
        let name = version.text();
        version.invalid(format!(
            "missing from spec.versions; {name} was previously a storage version, and must remain in spec.versions until a \
             storage migration ensures no data remains persisted in {name} and removes {name} from status.storedVersions"
        ));
    }
}
