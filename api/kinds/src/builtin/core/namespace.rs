//! Namespace: a scope for names. A finalizer in its spec prevents its removal until it is empty.

use serde_json::Value;
use trireme_primitives::names;
use trireme_schema::json::Json;

use crate::{
    cells,
    kind::Kind,
    metadata,
    registry::{Context, Deletion, Part},
    validation::Field,
};

const FINALIZERS: &str = "spec.finalizers";

pub fn kind() -> Kind {
    Kind::new("v1", "Namespace")
        .name_rule(names::is_dns1123_label)
        .delete_returns_object()
        .defaults(set_defaults)
        .prepare_create(|namespace, _| {
            // A generated name is known only now.
            set_defaults(namespace);
            if !namespace.at(FINALIZERS).texts().any(|name| name == metadata::KUBERNETES) {
                namespace.push(FINALIZERS, metadata::KUBERNETES);
            }
        })
        .prepare_update(|new, old, context| new.copy_from(old, if context.part == Part::Finalize { "status" } else { "spec" }))
        .validate(|namespace, _, _| {
            let finalizers = namespace.at(FINALIZERS);
            for name in finalizers.texts() {
                finalizers.syntax_of(name, is_finalizer);
            }
        })
        .validate_part(Part::Finalize, |namespace, _, _| {
            for name in namespace.at(FINALIZERS).each() {
                name.syntax(is_finalizer);
            }
        })
        .validate_part(Part::Status, validate_status)
        .begin_deletion(|namespace, _| namespace.set("status.phase", "Terminating"))
        .deletion(|namespace, _| if namespace.at(FINALIZERS).is_zero() { Deletion::Now } else { Deletion::Blocked })
        .selectable(&["status.phase"])
        .columns([cells::name(), cells::text("Status", "status.phase"), cells::age()])
}

fn set_defaults(namespace: &mut Value) {
    namespace.set_default("status.phase", "Active");
    let name = namespace.at("metadata.name").clone();
    if !name.is_zero() {
        namespace.set_entry("metadata.labels", "kubernetes.io/metadata.name", name);
    }
}

fn is_finalizer(name: &str) -> Vec<String> {
    [names::is_qualified_name(name), metadata::is_standard_or_prefixed(name)].concat()
}

fn validate_status(namespace: &Field, _: &Value, _: &Context) {
    let (expected, state) =
        if namespace.has("metadata.deletionTimestamp") { ("Terminating", "not empty") } else { ("Active", "empty") };
    let phase = namespace.at("status.phase").text();
    if phase != expected {
        namespace
            .shown_as("status.Phase")
            .invalid_value(phase, format!("may only be '{expected}' if `deletionTimestamp` is {state}"));
    }
}
