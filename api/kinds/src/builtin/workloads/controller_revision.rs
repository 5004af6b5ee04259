//! ControllerRevision: an earlier template of a DaemonSet or StatefulSet.

use serde_json::Value;
use trireme_schema::json::Json;

use crate::{cells, kind::Kind, registry::Context, validation::Field};

pub fn kind() -> Kind {
    Kind::new("apps/v1", "ControllerRevision").validate(validate).columns([
        cells::name(),
        cells::column("Controller", "The object that this is a revision of.", controller),
        cells::integer("Revision", "revision").of_type("string"),
        cells::age(),
    ])
}

fn validate(revision: &Field, old: Option<&Value>, _: &Context) {
    revision.at("revision").non_negative();
    match (old, &revision["data"]) {
        (Some(old), _) => revision.immutable(old, &["data"]),
        (None, Value::Object(_)) => {}
        (None, Value::Null) => revision.at("data").missing("data is mandatory"),
        (None, _) => revision.at("data").missing("data must be a valid JSON object"),
    }
}

/// `daemonset.apps/name`
fn controller(revision: &Value) -> String {
    let owners = revision.at("metadata.ownerReferences").items();
    let Some(owner) = owners.iter().find(|owner| owner["controller"].flag()) else { return cells::NONE.to_owned() };
    let group = owner["apiVersion"].text().split_once('/').map(|(group, _)| format!(".{group}")).unwrap_or_default();
    format!("{}{group}/{}", owner["kind"].text().to_lowercase(), owner["name"].text())
}
