//! The resources of the metrics APIs. They are described like custom kinds, which gives them tables and OpenAPI schemas.

use std::sync::Arc;

use jiff::Timestamp;
use serde_json::{Value, json};
use trireme_kinds::{
    cells::{self, TableColumn},
    custom,
    registry::{Behaviour, Context, ConversionError, Part, Resource, Versions},
    validation::Field,
};
use trireme_primitives::quantity::Quantity;
use trireme_schema::{json::Json, managed::OtherVersions, normalize::TypeError, types::Type};

pub const USAGE_GROUP: &str = "metrics.k8s.io";
pub const USAGE_VERSION: &str = "v1beta1";
pub const CUSTOM_GROUP: &str = "custom.metrics.k8s.io";
pub const CUSTOM_VERSIONS: [&str; 2] = ["v1beta1", "v1beta2"];

/// The resources whose objects have custom metrics.
pub const DESCRIBED: [&str; 9] = [
    "daemonsets.apps",
    "deployments.apps",
    "jobs.batch",
    "namespaces",
    "pods",
    "replicasets.apps",
    "replicationcontrollers",
    "services",
    "statefulsets.apps",
];

/// The priority that metrics-server has: below all other groups, so that `pods` and `nodes` mean the core resources.
const PRIORITY: (u32, u32) = (100, 100);
const WINDOW_DESCRIPTION: &str = "The time over which the CPU usage is averaged.";

/// NodeMetrics and PodMetrics.
pub fn usage_kinds() -> impl Iterator<Item = Versions> {
    let usage = json!({ "type": "object", "description": "CPU and memory.", "additionalProperties": { "type": "string" } });
    let container = json!({ "type": "object", "properties": { "name": { "type": "string" }, "usage": usage } });
    let containers = json!({ "type": "array", "description": "The containers that run.", "items": container });
    let kinds =
        [("nodes", "NodeMetrics", "Cluster", "usage", usage), ("pods", "PodMetrics", "Namespaced", "containers", containers)];
    kinds.into_iter().map(|(plural, kind, scope, field, schema)| {
        let properties = json!({
            "timestamp": { "type": "string", "format": "date-time", "description": "The end of the window." },
            "window": { "type": "string", "description": WINDOW_DESCRIPTION },
            field: schema,
        });
        let schema =
            json!({ "type": "object", "description": format!("The resource usage of {plural}."), "properties": properties });
        let version = json!({ "name": USAGE_VERSION, "storage": true, "schema": { "openAPIV3Schema": schema } });
        let resource = Arc::new(Resource {
            verbs: vec!["get", "list"],
            columns: usage_columns().map(|column| column.definition).into(),
            behaviour: Box::new(ReadOnly(usage_columns())),
            ..unstored(USAGE_GROUP, &version, plural, kind, scope)
        });
        Versions { stored: resource.clone(), served: vec![resource] }
    })
}

/// For discovery. Every user may read that, so it has `pods/*` in place of the names of the metrics.
pub fn custom_resources() -> Vec<Resource> {
    let of_version = |name| {
        let version = json!({ "name": name, "storage": true });
        DESCRIBED.map(|plural| {
            let scope = if plural == "namespaces" { "Cluster" } else { "Namespaced" };
            unstored(CUSTOM_GROUP, &version, &format!("{plural}/*"), "MetricValueList", scope)
        })
    };
    CUSTOM_VERSIONS.into_iter().flat_map(of_version).collect()
}

fn unstored(group: &str, version: &Value, plural: &str, kind: &str, scope: &str) -> Resource {
    let names = json!({ "plural": plural, "kind": kind, "listKind": format!("{kind}List") });
    let crd = json!({
        "spec": { "group": group, "names": names, "scope": scope, "versions": [version] },
        "status": { "acceptedNames": names, "conditions": [{ "type": "Established", "status": "True" }] },
    });
    let resource = custom::versions(&crd).and_then(|versions| Arc::into_inner(versions.stored));
    Resource { storage: None, verbs: vec!["get"], priority: PRIORITY, ..resource.expect("the definition is complete") }
}

fn usage_columns() -> [TableColumn; 4] {
    let total = |name: &'static str| {
        move |object: &Value| {
            let parts = object["containers"].items().iter().chain([object]);
            let amounts = parts.filter_map(|part| Quantity::parse(part["usage"][name].text()).ok());
            amounts.reduce(|sum, amount| sum + amount).map(|sum| sum.to_string())
        }
    };
    [
        cells::name(),
        cells::column("cpu", "The cores in use.", total("cpu")),
        cells::column("memory", "The working set.", total("memory")),
        cells::column("Window", WINDOW_DESCRIPTION, |object| object["window"].clone()),
    ]
}

/// A kind that has one version, and that clients cannot write.
struct ReadOnly([TableColumn; 4]);

impl Behaviour for ReadOnly {
    fn row(&self, object: &Value, now: Timestamp) -> Vec<Value> {
        self.0.iter().map(|column| column.cell(object, now)).collect()
    }

    fn decode(&self, _: &mut Value) -> Result<Vec<String>, TypeError> {
        Ok(Vec::new())
    }

    fn prepare(&self, _: &mut Value, _: Option<&Value>, _: &Context) {}

    fn validate(&self, _: &Field, _: Option<&Value>, _: &Context) {}

    fn convert(&self, object: Value, _: &str) -> Result<Value, ConversionError> {
        Ok(object)
    }

    fn reset_fields(&self, _: Part) -> &'static [&'static str] {
        &[]
    }
}

impl OtherVersions for ReadOnly {
    fn object_type(&self, _: &str) -> Option<&Type> {
        None
    }

    fn translate(&self, object: &Value, _: &str, _: &str) -> Value {
        object.clone()
    }
}
