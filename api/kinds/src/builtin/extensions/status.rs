//! The status of a CRD: which of its names are free in its group, whether it is served, and whether it is being deleted.

use std::{collections::HashSet, sync::Arc};

use jiff::Timestamp;
use serde_json::Value;
use trireme_schema::{
    json::{Json, time_text},
    projection::Projection,
};

use super::{
    approval::{self, Approval},
    conversion::has_invalid_bundle,
};
use crate::{conditions::set_condition, custom::is_established};

/// Keeps a CRD until its objects are gone.
const CLEANUP_FINALIZER: &str = "customresourcecleanup.apiextensions.k8s.io";
const CLEANING_UP: &str = "InstanceDeletionInProgress";

/// No other CRD may use a name from either list. Each name comes with the reason to report for a conflict.
const NAMES: [&[(&str, &str)]; 2] = [
    &[("plural", "PluralConflict"), ("singular", "SingularConflict"), ("shortNames", "ShortNamesConflict")],
    &[("kind", "KindConflict"), ("listKind", "ListKindConflict")],
];

/// The parts of a stored CRD that this module reads. The schemas and other annotations can be large.
pub fn summary(json: &[u8]) -> Value {
    let metadata = ["metadata.name", "metadata.uid", "metadata.annotations", "metadata.deletionTimestamp", "metadata.finalizers"];
    let projection = Projection::new(metadata.into_iter().chain(["spec.group", "spec.names", "spec.conversion", "status"]));
    let mut summary = projection.parse(json).unwrap_or_default();
    if let Some(Value::Object(annotations)) = summary.at_mut("metadata.annotations") {
        annotations.retain(|key, _| key == approval::ANNOTATION);
    }
    summary
}

pub(super) fn begin_deletion(crd: &mut Value, now: Timestamp) {
    // With the time set here, the generation stays. So watches go on, and see the objects being deleted.
    crd.set("metadata.deletionTimestamp", time_text(now));
    if !crd.at("metadata.finalizers").texts().any(|name| name == CLEANUP_FINALIZER) {
        crd.push("metadata.finalizers", CLEANUP_FINALIZER);
    }
    let message = "CustomResourceDefinition marked for deletion; CustomResource deletion will begin soon";
    set_condition(crd, "Terminating", ["True", "InstanceDeletionPending", message], now);
}

/// Whether the objects of a CRD must be deleted now. That waits for [`update`], because a client may have removed the
/// condition `Established`, which hides the objects.
pub fn is_cleaning_up(crd: &Value) -> bool {
    needs_cleanup(crd) && crd.at("status.conditions").items().iter().any(|found| found["reason"] == CLEANING_UP)
}

fn needs_cleanup(crd: &Value) -> bool {
    crd.has("metadata.deletionTimestamp") && crd.at("metadata.finalizers").texts().any(|name| name == CLEANUP_FINALIZER)
}

/// Releases a CRD that has no objects left.
pub fn finish_cleanup(crd: &mut Value, now: Timestamp) {
    set_condition(crd, "Terminating", ["False", "InstanceDeletionCompleted", "removed all instances"], now);
    if let Some(Value::Array(finalizers)) = crd.at_mut("metadata.finalizers") {
        finalizers.retain(|name| name != CLEANUP_FINALIZER);
    }
}

/// Brings the status up to date. `group` has the CRDs of the same group, and may include this one.
pub fn update(crd: &mut Value, group: &[Arc<Value>], now: Timestamp) {
    let conflict = accept_names(crd, group);
    let accepted =
        conflict.as_ref().map_or(["True", "NoConflicts", "no conflicts found"], |(reason, why)| ["False", reason, why]);
    set_condition(crd, "NamesAccepted", accepted, now);
    if !is_established(crd) {
        let established = match conflict {
            Some(_) => ["False", "NotAccepted", "not all names are accepted"],
            None if has_invalid_bundle(&crd["spec"]) => {
                ["False", "InvalidCABundle", "The conversion webhook CABundle is invalid"]
            }
            None => ["True", "InitialNamesAccepted", "the initial names have been accepted"],
        };
        set_condition(crd, "Established", established, now);
    }
    if let Some((state, message)) = approval::of(crd) {
        let status = if state == Approval::Approved { "True" } else { "False" };
        let reason = format!("{state:?}Annotation");
        set_condition(crd, "KubernetesAPIApprovalPolicyConformant", [status, &reason, &message], now);
    }
    if needs_cleanup(crd) {
        set_condition(crd, "Terminating", ["True", CLEANING_UP, "CustomResource deletion is in progress"], now);
    }
}

/// A name, or a list of them.
/// Whether [`update`] would change nothing, whatever else the group has.
pub fn is_settled(summary: &Value) -> bool {
    let mut updated = summary.clone();
    update(&mut updated, &[], Timestamp::UNIX_EPOCH);
    updated == *summary && summary.at("spec.names") == summary.at("status.acceptedNames")
}

fn each_name(names: &Value) -> impl Iterator<Item = &str> {
    names.texts().chain(names.as_str())
}

/// Accepts the names that are free. Returns the reason and the message of the last conflict.
fn accept_names(crd: &mut Value, group: &[Arc<Value>]) -> Option<(&'static str, String)> {
    let wanted = crd.at("spec.names").clone();
    let mut conflict = None;
    if wanted == *crd.at("status.acceptedNames") {
        return None;
    }
    let others = group.iter().filter(|other| other.at("metadata.name") != crd.at("metadata.name"));
    let others: Vec<&Value> = others.map(|other| other.at("status.acceptedNames")).collect();
    let accepted = crd.place("status.acceptedNames");
    accepted.copy_from(&wanted, "categories");
    for fields in NAMES {
        let taken: HashSet<&str> =
            others.iter().flat_map(|other| fields.iter().flat_map(|(field, _)| each_name(&other[field]))).collect();
        for (field, reason) in fields {
            let refused = each_name(&wanted[field]).filter(|name| taken.contains(name));
            match &refused.map(|name| format!("{name:?} is already in use")).collect::<Vec<_>>()[..] {
                [] => accepted.copy_from(&wanted, field),
                [one] => conflict = Some((*reason, one.clone())),
                several => conflict = Some((*reason, format!("[{}]", several.join(", ")))),
            }
        }
    }
    conflict
}
