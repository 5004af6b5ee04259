//! Makes the resources of the built-in kinds from their descriptions and the tables.

use std::{collections::BTreeMap, sync::Arc};

use trireme_schema::types::{self, StructRef, Type};

use super::{
    behaviour::{BuiltIn, Rules},
    description::{Edit, Kind},
};
use crate::{
    features::FeatureGates,
    registry::{Resource, ScalePaths, Scope, Storage, Subresource, Versions, split_api_version},
    runtime_config::{ResourceRow, RuntimeConfig},
};

/// The minor version of the Kubernetes API.
const MINOR: u32 = 36;

/// The kinds of which at least one version is served.
pub fn build(kinds: Vec<Kind>, config: &RuntimeConfig, gates: &FeatureGates) -> Vec<Versions> {
    let rows: Vec<ResourceRow> = ResourceRow::all().collect();
    assert!(rows.iter().all(|row| kinds.iter().any(|kind| kind.name == row.kind)), "each resource has a description");
    let struct_defaults = Arc::new(struct_defaults(&kinds));
    let versions = kinds.into_iter().map(|kind| {
        let rows: Vec<&ResourceRow> = rows.iter().filter(|row| row.kind == kind.name).collect();
        let stored =
            rows.iter().find(|row| row.stored_as.is_none_or(|version| version == row.api_version)).expect("a stored version");
        let storage = storage(&kind, stored);
        let type_of = |api_version| types::of_kind(api_version, kind.name).expect("each resource has a type");
        let rules = Arc::new(Rules {
            main_type: type_of(kind.api_version),
            types: rows.iter().map(|row| (row.api_version, type_of(row.api_version))).collect(),
            struct_defaults: struct_defaults.clone(),
            has_status: stored.facts.all("sub").any(|subresource| subresource.starts_with("status[")),
            kind,
        });
        let make = |row: &&ResourceRow| Arc::new(resource(row, &rules, storage.clone()));
        Versions { stored: make(stored), served: rows.iter().filter(|row| config.serves(row, gates)).map(make).collect() }
    });
    versions.filter(|versions| !versions.served.is_empty()).collect()
}

fn struct_defaults(kinds: &[Kind]) -> BTreeMap<usize, Edit> {
    let mut all = BTreeMap::new();
    for (name, defaults) in kinds.iter().flat_map(|kind| &kind.struct_defaults) {
        let Some(Type::Struct(StructRef::BuiltIn(index))) = types::named(name) else {
            panic!("{name} is not in the table of types")
        };
        assert!(all.insert(index, *defaults).is_none(), "{name} gets its defaults in two places");
    }
    all
}

fn storage(kind: &Kind, row: &ResourceRow) -> Option<Arc<Storage>> {
    let api_version = row.stored_as?;
    let group = api_version.split_once('/').map_or("core", |(group, _)| group);
    let segment = format!("{group}/{}", row.plural());
    Some(Arc::new(Storage { segment, api_version: api_version.into(), selectable: kind.selectable.clone() }))
}

fn resource(row: &ResourceRow, rules: &Arc<Rules>, storage: Option<Arc<Storage>>) -> Resource {
    let kind = &rules.kind;
    let facts = row.facts;
    let (group, version) = split_api_version(row.api_version);
    let subresources: Vec<Subresource> = facts.all("sub").map(|text| subresource(row, text)).collect();
    let scale = subresources.iter().any(|subresource| subresource.name == "scale").then(|| ScalePaths {
        spec_replicas: "spec.replicas".to_owned(),
        status_replicas: "status.replicas".to_owned(),
        selector: Some("spec.selector".to_owned()),
    });
    Resource {
        group: group.to_owned(),
        version: version.to_owned(),
        api_version: row.api_version.to_owned(),
        kind: row.kind.to_owned(),
        list_kind: format!("{}List", row.kind),
        plural: row.plural().to_owned(),
        singular: facts.get("singular").unwrap_or_default().to_owned(),
        short_names: facts.list("short").map(str::to_owned).collect(),
        categories: facts.list("categories").map(str::to_owned).collect(),
        scope: if facts.has("scope=Cluster") { Scope::Cluster } else { Scope::Namespaced },
        verbs: facts.list("verbs").collect(),
        subresources,
        columns: kind.columns.iter().map(|column| column.definition.clone()).collect(),
        object_type: rules.types[row.api_version].clone(),
        storage,
        selectable: selectable(kind, row),
        policy: kind.policy,
        scale,
        priority: row.priority,
        deprecation: kind.deprecation.map(str::to_owned).or_else(|| deprecation(row)),
        custom_schema: None,
        behaviour: Box::new(BuiltIn { rules: rules.clone(), api_version: row.api_version }),
    }
}

fn selectable(kind: &Kind, row: &ResourceRow) -> Vec<(String, String)> {
    match kind.conversions.iter().find(|other| other.api_version == row.api_version && !other.selectable.is_empty()) {
        Some(other) => other.selectable.iter().map(|(own, main)| ((*own).to_owned(), (*main).to_owned())).collect(),
        None => kind.selectable.iter().map(|field| (field.name.clone(), field.name.clone())).collect(),
    }
}

/// Parses `status[get,patch]`, `binding:Binding[create]` or `scale:autoscaling/v1/Scale[get]`.
fn subresource(row: &ResourceRow, text: &'static str) -> Subresource {
    let (head, verbs) = text.trim_end_matches(']').split_once('[').expect("a subresource has verbs");
    let (name, kind) = head.split_once(':').unwrap_or((head, row.kind));
    let (api_version, kind) = kind.rsplit_once('/').unwrap_or((row.api_version, kind));
    let (group, version) = split_api_version(api_version);
    Subresource { name, group: group.into(), version: version.into(), kind: kind.into(), verbs: verbs.split(',').collect() }
}

/// A version is removed three releases after its deprecation, unless the table says otherwise.
fn deprecation(row: &ResourceRow) -> Option<String> {
    let minor = |key| row.facts.get(key)?.strip_prefix("1.")?.parse::<u32>().ok();
    let since = minor("deprecated").filter(|since| *since <= MINOR)?;
    let removed = minor("removed").unwrap_or(since + 3);
    let advice = match row.facts.list("replacement").collect::<Vec<_>>()[..] {
        [group, version, kind] => format!("; use {group}/{version} {kind}"),
        _ => String::new(),
    };
    Some(format!("{} {} is deprecated in v1.{since}+, unavailable in v1.{removed}+{advice}", row.api_version, row.kind))
}
