//! Pod: a group of containers that run together on one node.

use serde_json::Value;
use trireme_schema::json::Json;

use super::{create, defaults, resize, row, status, update};
use crate::{
    kind::Kind,
    registry::{Context, Deletion, Part},
};

pub fn kind() -> Kind {
    defaults::register(Kind::new("v1", "Pod"))
        .generation(&["spec"])
        .prepare_create(create::prepare)
        .prepare_update(prepare_update)
        .validate(|pod, old, context| match old {
            None => create::validate(pod, context),
            Some(old) => update::validate(pod, old, context),
        })
        .validate_part(Part::Status, status::validate)
        .validate_part(Part::EphemeralContainers, update::validate_ephemeral_containers)
        .validate_part(Part::Resize, resize::validate)
        .reset_fields(Part::Status, &["spec", "metadata.deletionTimestamp", "metadata.ownerReferences"])
        // As in Kubernetes, these writers own all that they send, even changes that are dropped.
        .reset_fields(Part::EphemeralContainers, &[])
        .reset_fields(Part::Resize, &[])
        .selectable(&["spec.nodeName", "spec.restartPolicy", "spec.schedulerName", "spec.serviceAccountName"])
        .selectable(&["status.phase", "status.podIP", "status.nominatedNodeName"])
        .selectable_as("spec.hostNetwork", &["spec.hostNetwork"], "false")
        .selectable_as("spec.host", &["spec.nodeName"], "")
        // Kubernetes accepts this name, but gives it no value.
        .selectable_as("status.podIPs", &[], "")
        .deletion(deletion)
        .delete_returns_object()
        .columns(row::columns())
        .row_fields(row::FIELDS)
}

fn prepare_update(pod: &mut Value, old: &Value, context: &Context) {
    match context.part {
        Part::Status => status::prepare(pod, old),
        Part::EphemeralContainers => {
            let wanted = restore(pod, old);
            pod.place("spec").copy_from(&wanted, "ephemeralContainers");
        }
        Part::Resize => {
            let wanted = restore(pod, old);
            resize::copy_resources(pod.place("spec"), &wanted, context);
        }
        Part::Main | Part::Finalize | Part::Approval => {}
    }
}

/// Undoes the client's changes, and returns the spec that it sent.
fn restore(pod: &mut Value, old: &Value) -> Value {
    let wanted = pod.place("spec").take();
    for path in [
        "spec",
        "status",
        "metadata.labels",
        "metadata.annotations",
        "metadata.finalizers",
        "metadata.ownerReferences",
        "metadata.deletionTimestamp",
    ] {
        pod.copy_from(old, path);
    }
    wanted
}

fn deletion(pod: &Value, requested_seconds: Option<i64>) -> Deletion {
    let seconds = requested_seconds.unwrap_or(pod.at("spec.terminationGracePeriodSeconds").int());
    if seconds == 0 || pod.at("spec.nodeName").is_zero() || status::is_finished(pod) {
        return Deletion::Graceful { seconds: 0 };
    }
    Deletion::Graceful { seconds: seconds.max(1) }
}
