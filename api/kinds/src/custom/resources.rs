//! Makes the resources of a custom kind from its CRD.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    sync::Arc,
};

use serde_json::Value;
use trireme_schema::json::Json;

use super::{
    behaviour::{Custom, Schemas, VersionSchema},
    columns,
    conversion_review::webhook_of,
};
use crate::registry::{Policy, Resource, ScalePaths, Scope, SelectableField, Storage, Subresource, Versions, version_rank};

/// In the order of Kubernetes' discovery.
const VERBS: [&str; 8] = ["delete", "deletecollection", "get", "list", "patch", "create", "update", "watch"];
/// Below all built-in groups.
const PRIORITY: (u32, u32) = (1000, 100);

pub fn is_established(crd: &Value) -> bool {
    let mut conditions = crd.at("status.conditions").items().iter();
    conditions.any(|condition| condition["type"] == "Established" && condition["status"] == "True")
}

/// The resources that a stored CustomResourceDefinition defines; `None` until it is established. Schemas, patterns and rules are
/// compiled when an object first needs them.
pub fn versions(crd: &Value) -> Option<Versions> {
    let spec = &crd["spec"];
    let names = crd.at("status.acceptedNames");
    // A client can write any status. It must not take the URL of another kind with that.
    if !is_established(crd) || names["plural"] != spec["names"]["plural"] || names["kind"].is_zero() {
        return None;
    }
    let all = spec["versions"].items();
    let stored = all.iter().find(|version| version["storage"].flag())?;
    let selectable: BTreeSet<String> = all.iter().flat_map(selectable_paths).collect();
    let storage = Arc::new(Storage {
        segment: format!("{}/{}", spec["group"].text(), names["plural"].text()),
        api_version: api_version(spec, stored).into(),
        selectable: selectable.into_iter().map(|name| SelectableField { paths: vec![name.clone()], name, default: "" }).collect(),
    });
    let schemas = Arc::new(schemas(spec));
    let make = |version| Arc::new(resource(crd, version, &storage, &schemas));
    Some(Versions { stored: make(stored), served: all.iter().filter(|version| version["served"].flag()).map(make).collect() })
}

fn api_version(spec: &Value, version: &Value) -> String {
    format!("{}/{}", spec["group"].text(), version["name"].text())
}

/// Turns `.spec.replicas` into `spec.replicas`.
fn plain_path(path: &Value) -> String {
    path.text().trim_start_matches('.').to_owned()
}

fn selectable_paths(version: &Value) -> impl Iterator<Item = String> {
    version["selectableFields"].items().iter().map(|field| plain_path(&field["jsonPath"]))
}

/// Versions with equal schemas share one.
fn schemas(spec: &Value) -> Schemas {
    let mut distinct = HashMap::new();
    let mut by_api_version = BTreeMap::new();
    for version in spec["versions"].items() {
        let source = version.at("schema.openAPIV3Schema");
        let schema = distinct.entry(source).or_insert_with(|| Arc::new(VersionSchema::new(source)));
        by_api_version.insert(api_version(spec, version), schema.clone());
    }
    Schemas { by_api_version, webhook: webhook_of(spec) }
}

fn resource(crd: &Value, version: &Value, storage: &Arc<Storage>, schemas: &Arc<Schemas>) -> Resource {
    let spec = &crd["spec"];
    let names = crd.at("status.acceptedNames");
    let api_version = api_version(spec, version);
    let schema = schemas.by_api_version[&api_version].clone();
    let scale = version["subresources"].get("scale").map(|scale| ScalePaths {
        spec_replicas: plain_path(&scale["specReplicasPath"]),
        status_replicas: plain_path(&scale["statusReplicasPath"]),
        selector: Some(plain_path(&scale["labelSelectorPath"])).filter(|path| !path.is_empty()),
    });
    let columns = columns::of_version(version);
    let has_status = version.has("subresources.status");
    Resource {
        group: spec["group"].text().to_owned(),
        version: version["name"].text().to_owned(),
        api_version,
        kind: names["kind"].text().to_owned(),
        list_kind: names["listKind"].text().to_owned(),
        plural: names["plural"].text().to_owned(),
        singular: names["singular"].text().to_owned(),
        short_names: names["shortNames"].texts().map(str::to_owned).collect(),
        categories: names["categories"].texts().map(str::to_owned).collect(),
        scope: if spec["scope"] == "Cluster" { Scope::Cluster } else { Scope::Namespaced },
        verbs: VERBS.to_vec(),
        subresources: subresources(spec["group"].text(), version, names["kind"].text()),
        columns: columns.iter().map(|column| column.definition.clone()).collect(),
        object_type: schema.object_type.clone(),
        storage: Some(storage.clone()),
        selectable: selectable_paths(version).map(|path| (path.clone(), path)).collect(),
        policy: Policy { put_needs_version: true, ..Policy::default() },
        scale: scale.clone(),
        priority: PRIORITY,
        deprecation: version["deprecated"].flag().then(|| deprecation(spec, version)),
        custom_schema: Some(schema.text.clone()),
        behaviour: Box::new(Custom { schema, schemas: schemas.clone(), has_status, scale, columns }),
    }
}

fn subresources(group: &str, version: &Value, kind: &str) -> Vec<Subresource> {
    let possible = [("status", [group, version["name"].text(), kind]), ("scale", ["autoscaling", "v1", "Scale"])];
    let describe = |(name, object): (_, [&str; 3])| {
        let [group, version, kind] = object.map(str::to_owned);
        Subresource { name, group, version, kind, verbs: vec!["get", "patch", "update"] }
    };
    possible.into_iter().filter(|(name, _)| version["subresources"].has(name)).map(describe).collect()
}

fn deprecation(spec: &Value, version: &Value) -> String {
    if let Some(warning) = version["deprecationWarning"].as_str() {
        return warning.to_owned();
    }
    let kind = spec.at("names.kind").text();
    let current = spec["versions"].items().iter().filter(|other| other["served"].flag() && !other["deprecated"].flag());
    let best = current.chain([version]).min_by_key(|other| version_rank(other["name"].text()));
    let advice =
        best.filter(|best| best["name"] != version["name"]).map(|best| format!("; use {} {kind}", api_version(spec, best)));
    format!("{} {kind} is deprecated{}", api_version(spec, version), advice.unwrap_or_default())
}
