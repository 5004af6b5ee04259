//! Runs the phases of a write that belong to the kind.

use std::sync::LazyLock;

use jiff::Timestamp;
use serde_json::Value;
use trireme_kinds::{
    builtin,
    features::FeatureGates,
    registry::{Context, Part, Registry, Resource},
    validation::Findings,
};
use trireme_schema::{json::Json, parse::parse_yaml};

static REGISTRY: LazyLock<Registry> = LazyLock::new(|| Registry::new(&builtin::served(&Default::default(), &Default::default())));

pub fn now() -> Timestamp {
    "2026-01-02T00:00:00Z".parse().unwrap()
}

pub fn yaml(text: &str) -> Value {
    parse_yaml(text.as_bytes()).unwrap().value
}

pub fn resource(group: &str, plural: &str) -> &'static Resource {
    REGISTRY.get(group, "v1", plural).unwrap_or_else(|| panic!("{plural} is not served"))
}

/// The object that would be stored, or the errors, one on each line.
pub fn write(resource: &Resource, mut new: Value, old: Option<&Value>, part: Part) -> Result<Value, String> {
    let gates = FeatureGates::default();
    let context = Context { part, api_version: &resource.api_version, now: now(), gates: &gates, user: "test", groups: &[] };
    new.set("apiVersion", context.api_version);
    new.set("kind", resource.kind.as_str());
    resource.behaviour.decode(&mut new).map_err(|error| error.0)?;
    let mut old = old.cloned();
    if let Some(old) = &mut old {
        resource.behaviour.decode(old).unwrap();
        new.copy_from(old, "metadata.generation");
    }
    resource.behaviour.prepare(&mut new, old.as_ref(), &context);
    let findings = Findings::default();
    resource.behaviour.validate(&findings.root(&new), old.as_ref(), &context);
    findings.into_result().map(|_| new).map_err(|errors| errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))
}

pub fn create(group: &str, plural: &str, text: &str) -> Result<Value, String> {
    write(resource(group, plural), yaml(text), None, Part::Main)
}

pub fn created(group: &str, plural: &str, text: &str) -> Value {
    create(group, plural, text).unwrap()
}

pub fn update(group: &str, plural: &str, new: Value, old: &Value, part: Part) -> Result<Value, String> {
    write(resource(group, plural), new, Some(old), part)
}

pub fn errors(result: Result<Value, String>) -> String {
    result.err().unwrap_or_else(|| "none".to_owned())
}

/// The table of `kubectl get -o wide`, with cells separated by ` | `.
pub fn table(group: &str, plural: &str, objects: &[Value]) -> String {
    let resource = resource(group, plural);
    let header: Vec<String> = resource.columns.iter().map(|column| column.name.to_uppercase()).collect();
    let text = |cell: &Value| cell.as_str().map_or_else(|| cell.to_string(), str::to_owned);
    let mut rows = Vec::new();
    for object in objects {
        let cells = resource.behaviour.row(object, now());
        if let Some(fields) = resource.behaviour.row_fields() {
            let projected = fields.parse(object.to_string().as_bytes()).unwrap();
            assert_eq!(resource.behaviour.row(&projected, now()), cells, "a column reads a field that `row_fields` lacks");
        }
        rows.push(cells.iter().map(text).collect());
    }
    [header].into_iter().chain(rows).map(|cells| cells.join(" | ")).collect::<Vec<_>>().join("\n")
}
