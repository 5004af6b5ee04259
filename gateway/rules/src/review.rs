//! The warnings that a user gets at once for an Ingress or an IngressClass, even in a dry run. They are those that the leader
//! would record as events if the object were alone in the cluster.

use std::sync::Arc;

use serde::de::DeserializeOwned;
use serde_json::Value;
use trireme_controlloop::ObjectKey;

use crate::{inputs::Inputs, planner::plan};

/// Services and certificates often follow their Ingress in the same manifest, and other reasons depend on other Ingresses.
const REASONS: [&str; 6] =
    ["InvalidAnnotation", "UnsupportedAnnotation", "InvalidPath", "InvalidParameters", "NotServed", "TooLarge"];

pub struct Review {
    pub warnings: Vec<String>,
    /// The kinds and the keys of the objects that it has looked for.
    pub references: Vec<(&'static str, ObjectKey)>,
}

/// The first of `objects` is reviewed. The others are its class, and the existing objects that it refers to.
pub fn review(objects: &[Value]) -> Review {
    let inputs = Inputs {
        ingress_classes: of_kind(objects, "IngressClass"),
        ingresses: of_kind(objects, "Ingress"),
        services: of_kind(objects, "Service").into(),
        secrets: of_kind(objects, "Secret").into(),
        config_maps: of_kind(objects, "ConfigMap").into(),
        has_load_balancers: true,
        ..Inputs::default()
    };
    let mut warnings = plan(&inputs).warnings;
    warnings.retain(|warning| objects[0]["kind"] == warning.subject.kind && REASONS.contains(&warning.reason));
    // The API server cuts a long list of warnings off.
    warnings.sort_by_key(|warning| !warning.closes_routes());
    let mut references = Vec::new();
    references.extend(inputs.services.into_asked().into_iter().map(|key| ("Service", key)));
    references.extend(inputs.secrets.into_asked().into_iter().map(|key| ("Secret", key)));
    references.extend(inputs.config_maps.into_asked().into_iter().map(|key| ("ConfigMap", key)));
    Review { warnings: warnings.into_iter().map(|warning| warning.message).collect(), references }
}

fn of_kind<K: DeserializeOwned>(objects: &[Value], kind: &str) -> Vec<Arc<K>> {
    let of_kind = objects.iter().filter(|object| object["kind"] == kind);
    of_kind.filter_map(|object| K::deserialize(object).ok()).map(Arc::new).collect()
}
