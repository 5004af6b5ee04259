//! Aggregated discovery: all resources in two documents (KEP-3352). Every client starts with them, so they are kept.

use std::{
    collections::HashMap,
    sync::{Arc, Weak},
};

use bytes::Bytes;
use http::{header, request::Parts};
use serde_json::{Value, json};
use sha2::{Digest, Sha512};
use trireme_kinds::registry::{Resource, Scope, Subresource};
use trireme_schema::json::Json;

use super::{
    groups::{Group, Sources, Version},
    legacy,
};
use crate::{
    aggregation::{Remote, Remotes},
    http::{negotiate::MediaType, router::Route},
    objects::cache::Catalogue,
};

const VERSIONS: [(&str, &str); 2] = [
    ("v2", "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList"),
    ("v2beta1", "application/json;g=apidiscovery.k8s.io;v=v2beta1;as=APIGroupDiscoveryList"),
];

/// The version and the content type that the client prefers; `None` if it prefers the older form.
pub fn negotiate(parts: &Parts) -> Option<(&'static str, &'static str)> {
    let accept = parts.headers.get(header::ACCEPT)?.to_str().ok()?;
    let json = accept.split(',').map(MediaType::parse).filter(|media| media.essence == "application/json");
    json.take_while(|media| media.parameter("as").is_some())
        .filter(|media| {
            media.parameter("as") == Some("APIGroupDiscoveryList") && media.parameter("g") == Some("apidiscovery.k8s.io")
        })
        .find_map(|media| VERSIONS.into_iter().find(|(version, _)| media.parameter("v") == Some(version)))
}

#[derive(Default)]
pub struct AggregatedDiscovery {
    /// Those that the documents describe.
    catalogue: Weak<Catalogue>,
    remotes: Weak<Remotes>,
    /// By whether they describe the core group, and by version.
    documents: HashMap<(bool, &'static str), (Bytes, String)>,
}

impl AggregatedDiscovery {
    /// The document of `/api` or `/apis`, and its hash.
    pub fn get(
        &mut self,
        (catalogue, remotes): (&Arc<Catalogue>, &Arc<Remotes>),
        sources: Sources<'_>,
        route: &Route,
        version: &'static str,
    ) -> (Bytes, String) {
        if self.catalogue.as_ptr() != Arc::as_ptr(catalogue) || self.remotes.as_ptr() != Arc::as_ptr(remotes) {
            *self = Self { catalogue: Arc::downgrade(catalogue), remotes: Arc::downgrade(remotes), documents: HashMap::new() };
        }
        let is_core = *route == Route::CoreVersions;
        let make = || {
            let mut document = json!({ "kind": "APIGroupDiscoveryList", "apiVersion": format!("apidiscovery.k8s.io/{version}"), "metadata": {} });
            let groups = sources.groups();
            document.set("items", Value::from_iter(groups.iter().filter(|group| group.name.is_empty() == is_core).map(group)));
            let text = document.to_string();
            let hash = format!("{:X}", Sha512::digest(&text));
            (text.into(), hash)
        };
        self.documents.entry((is_core, version)).or_insert_with(make).clone()
    }
}

fn group(group: &Group) -> Value {
    let mut entry = json!({ "metadata": if group.name.is_empty() { json!({}) } else { json!({ "name": group.name }) } });
    for Version { name, resources, remote, .. } in &group.versions {
        let resources = remote.map_or_else(|| resources.iter().copied().map(resource).collect(), last_resources);
        let is_current = remote.is_none_or(|remote| remote.responds_to_probes() && remote.last_resources().is_some());
        let freshness = if is_current { "Current" } else { "Stale" };
        entry.push("versions", json!({ "version": name, "resources": resources, "freshness": freshness }));
    }
    entry
}

fn last_resources(remote: &Remote) -> Value {
    remote.last_resources().and_then(|resources| serde_json::from_slice(resources).ok()).unwrap_or_else(|| json!([]))
}

fn resource(resource: &Resource) -> Value {
    // Kubernetes leaves out the own group and version of a built-in resource.
    let response_kind = |group: &str, version: &str, kind: &str| {
        let (group, version) = if resource.is_custom() || group != resource.group { (group, version) } else { ("", "") };
        json!({ "group": group, "version": version, "kind": kind })
    };
    let mut entry = legacy::verbs_and_aliases(resource);
    entry.set("resource", resource.plural.as_str());
    entry.set("singularResource", resource.singular.as_str());
    entry.set("scope", if resource.scope == Scope::Namespaced { "Namespaced" } else { "Cluster" });
    entry.set("responseKind", response_kind(&resource.group, &resource.version, &resource.kind));
    // A custom metric is a subresource of a resource that its group does not serve.
    if let Some((parent, name)) = resource.plural.split_once('/') {
        let subresource = json!({ "subresource": name, "responseKind": entry["responseKind"], "verbs": resource.verbs });
        entry.push("subresources", subresource);
        entry.set("resource", parent);
        entry.set("responseKind", response_kind("", "", ""));
        entry.set("verbs", json!([]));
    }
    for Subresource { name, group, version, kind, verbs } in &resource.subresources {
        entry.push(
            "subresources",
            json!({ "subresource": name, "responseKind": response_kind(group, version, kind), "verbs": verbs }),
        );
    }
    entry
}
