//! The older form of discovery, with one document for each group and each version.

use base64::{Engine, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use trireme_kinds::{
    names::BuiltIn,
    registry::{Resource, Scope, Subresource, split_api_version},
};
use trireme_schema::json::Json;

use super::groups::{Group, Version};

pub fn group_list(groups: &[Group]) -> Value {
    let listed: Value = groups.iter().filter(|group| !group.name.is_empty()).map(group_entry).collect();
    json!({ "kind": "APIGroupList", "apiVersion": "v1", "groups": listed })
}

pub fn group(group: &Group) -> Value {
    let mut document = group_entry(group);
    document.set("kind", "APIGroup");
    document.set("apiVersion", "v1");
    document
}

fn group_entry(group: &Group) -> Value {
    let entry =
        |version: &Version| json!({ "groupVersion": format!("{}/{}", group.name, version.name), "version": version.name });
    let versions: Value = group.versions.iter().map(entry).collect();
    json!({ "name": group.name, "versions": versions, "preferredVersion": versions[0] })
}

pub fn resource_list(group: &Group, version: &str) -> Option<Value> {
    let resources = &group.versions.iter().find(|served| served.name == version)?.resources;
    let mut document = json!({ "kind": "APIResourceList", "groupVersion": resources.first()?.api_version });
    if !group.name.is_empty() {
        document.set("apiVersion", "v1");
    }
    for resource in resources {
        document.push("resources", resource_entry(resource));
        for subresource in resource.subresources.iter() {
            document.push("resources", subresource_entry(resource, subresource));
        }
    }
    Some(document)
}

/// The fields that a resource has in both forms of discovery.
pub fn verbs_and_aliases(resource: &Resource) -> Value {
    let mut entry = json!({ "verbs": resource.verbs });
    for name in resource.short_names.iter() {
        entry.push("shortNames", name.as_str());
    }
    for name in resource.categories.iter() {
        entry.push("categories", name.as_str());
    }
    entry
}

fn resource_entry(resource: &Resource) -> Value {
    let mut entry = verbs_and_aliases(resource);
    entry.set("name", resource.plural.as_str());
    entry.set("singularName", resource.singular.as_str());
    entry.set("namespaced", resource.scope == Scope::Namespaced);
    entry.set("kind", resource.kind.as_str());
    if let Some(storage) = &resource.storage {
        let (group, version) = split_api_version(&storage.api_version);
        // Kubernetes stores CRDs in a version that it no longer serves.
        let version = if resource.is(BuiltIn::CustomResourceDefinitions) { "v1beta1" } else { version };
        entry.set("storageVersionHash", STANDARD.encode(&Sha256::digest(format!("{group}/{version}/{}", resource.kind))[..8]));
    }
    entry
}

fn subresource_entry(resource: &Resource, subresource: &Subresource) -> Value {
    let mut entry = json!({
        "name": format!("{}/{}", resource.plural, subresource.name),
        "singularName": "",
        "namespaced": resource.scope == Scope::Namespaced,
        "kind": subresource.kind,
        "verbs": subresource.verbs,
    });
    if subresource.group != resource.group {
        entry.set("group", subresource.group.as_str());
        entry.set("version", subresource.version.as_str());
    }
    entry
}
