//! RuntimeClass: a configuration of the container runtime that pods can ask for.

use std::collections::HashSet;

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{
    cells,
    kind::Kind,
    registry::Context,
    validation::{Field, node_selector::node_label_deprecation},
};

pub fn kind() -> Kind {
    Kind::new("node.k8s.io/v1", "RuntimeClass").put_creates().put_needs_version().validate(validate).columns([
        cells::name(),
        cells::text("Handler", "handler"),
        cells::age(),
    ])
}

fn validate(class: &Field, old: Option<&Value>, context: &Context) {
    class.at("handler").required_syntax(names::is_dns1123_label);
    class.at("overhead").with(class.value().at("overhead.podFixed")).overhead();
    let selector = class.at("scheduling.nodeSelector");
    let tolerations = class.at("scheduling.tolerations");
    selector.labels();
    for why in selector.entries().filter_map(|(key, _)| node_label_deprecation(key)) {
        selector.warn(why);
    }
    tolerations.tolerations(context.gates);
    let mut seen = HashSet::new();
    for toleration in tolerations.each() {
        if !seen.insert(["key", "operator", "value", "effect"].map(|name| toleration.at(name).text())) {
            toleration.duplicate();
        }
    }
    if let Some(old) = old {
        class.immutable(old, &["handler"]);
    }
}
