//! PersistentVolume: a piece of storage that outlives pods.

use serde_json::Value;
use trireme_primitives::{field::FieldError, names};
use trireme_schema::json::{Json, time_text};

use super::{claim_spec, columns, sources, volume_spec};
use crate::{cells, features::Gate, kind::Kind, registry::Context, validation::Field};

const TRANSITION_TIME: &str = "status.lastPhaseTransitionTime";
const ATTRIBUTES_CLASS: &str = "volumeAttributesClassName";
const MOUNT_OPTIONS: &str = "volume.beta.kubernetes.io/mount-options";
const WITHOUT_MOUNT_OPTIONS: &[&str] =
    &["csi", "fc", "flexVolume", "flocker", "hostPath", "local", "portworxVolume", "scaleIO", "storageos"];
const TERMS: &str = "nodeAffinity.required.nodeSelectorTerms";
/// The node affinity may change from the first label to the second.
const RENAMED_LABELS: &[(&str, &str)] = &[
    ("beta.kubernetes.io/arch", "kubernetes.io/arch"),
    ("beta.kubernetes.io/instance-type", "node.kubernetes.io/instance-type"),
    ("beta.kubernetes.io/os", "kubernetes.io/os"),
    ("failure-domain.beta.kubernetes.io/region", "topology.kubernetes.io/region"),
    ("failure-domain.beta.kubernetes.io/zone", "topology.kubernetes.io/zone"),
];

pub fn kind() -> Kind {
    Kind::new("v1", "PersistentVolume")
        .delete_returns_object()
        .defaults(|volume| {
            volume.set_default("spec.persistentVolumeReclaimPolicy", "Retain");
            volume.set_default("spec.volumeMode", "Filesystem");
            volume.set_default("status.phase", "Pending");
        })
        .prepare_create(|volume, context| {
            volume.set("status.phase", "Pending");
            volume.set(TRANSITION_TIME, time_text(context.now));
        })
        .prepare_update(set_transition_time)
        .validate(validate)
        .columns([
            cells::name(),
            cells::text("Capacity", "spec.capacity.storage"),
            columns::access_modes(|volume| volume.at("spec.accessModes")),
            cells::text("Reclaim Policy", "spec.persistentVolumeReclaimPolicy"),
            columns::status(),
            cells::column("Claim", "The claim that has the volume.", |volume| match volume.at("spec.claimRef") {
                Value::Null => String::new(),
                claim => format!("{}/{}", claim["namespace"].text(), claim["name"].text()),
            }),
            columns::storage_class(),
            columns::attributes_class(),
            cells::text("Reason", "status.reason"),
            cells::age(),
            cells::text("VolumeMode", "spec.volumeMode").wide(),
        ])
}

/// A time that the client has changed is kept.
fn set_transition_time(new: &mut Value, old: &Value, context: &Context) {
    if !new.has(TRANSITION_TIME) {
        new.copy_from(old, TRANSITION_TIME);
    }
    if new.at("status.phase") != old.at("status.phase") && new.at(TRANSITION_TIME) == old.at(TRANSITION_TIME) {
        new.set(TRANSITION_TIME, time_text(context.now));
    }
}

fn validate(volume: &Field, old: Option<&Value>, context: &Context) {
    let spec = volume.at("spec");
    volume_spec::validate(&spec, volume.at("metadata.name").text());
    claim_spec::warn_of_class_annotation(volume);
    validate_mount_options(&volume.at("metadata.annotations"), &spec);
    validate_capacity(&spec.at("capacity"));
    validate_reclaim_policy(&spec);
    validate_affinity(&spec);
    spec.at("storageClassName").optional_syntax(names::is_dns1123_subdomain);
    spec.at("volumeMode").one_of(claim_spec::VOLUME_MODES);
    if let Some(class) = spec.given(ATTRIBUTES_CLASS) {
        if class.is_zero() {
            class.missing("an empty string is disallowed");
        } else {
            class.syntax(names::is_dns1123_subdomain);
        }
        if !spec.has("csi") {
            spec.at("csi").missing("has to be specified when using volumeAttributesClassName");
        }
    }
    for (name, source) in volume_spec::given_sources(&spec) {
        if let Some(why) = sources::deprecation(name) {
            source.warn(why);
        }
    }
    if let Some(old) = old {
        validate_change(volume, &old["spec"], context);
    }
}

fn validate_mount_options(annotations: &Field, spec: &Field) {
    if annotations.get(MOUNT_OPTIONS).is_none() {
        return;
    }
    annotations.key(MOUNT_OPTIONS).warn("deprecated since v1.31; use \"mountOptions\" attribute instead");
    if volume_spec::given_sources(spec).all(|(name, _)| WITHOUT_MOUNT_OPTIONS.contains(&name)) {
        annotations.at(MOUNT_OPTIONS).forbidden("may not specify mount options for this volume type");
    }
}

fn validate_capacity(capacity: &Field) {
    capacity.require();
    if !capacity.entries().map(|(name, _)| name).eq(["storage"]) {
        capacity.report(|path| FieldError::not_supported(path, capacity.value().clone(), &["storage"]));
    }
    for (_, size) in capacity.each_entry().filter(|(_, size)| size.quantity().sign() <= 0) {
        claim_spec::refuse_negative_size(&size);
        size.invalid("must be greater than zero");
    }
}

fn validate_reclaim_policy(spec: &Field) {
    let policy = spec.at("persistentVolumeReclaimPolicy");
    let path = spec.at("hostPath.path").text();
    if policy.text() != "Recycle" {
        return policy.one_of(&["Delete", "Recycle", "Retain"]);
    }
    policy.warn("The Recycle reclaim policy is deprecated. Instead, the recommended approach is to use dynamic provisioning.");
    if path.starts_with('/') && path.split('/').all(|part| matches!(part, "" | ".")) {
        policy.forbidden("may not be 'recycle' for a hostPath mount of '/'");
    }
}

fn validate_affinity(spec: &Field) {
    let affinity = spec.at("nodeAffinity");
    match affinity.given("required") {
        Some(selector) => selector.node_selector(),
        None if !affinity.is_null() => affinity.at("required").missing("must specify required node constraints"),
        None if spec.has("local") => affinity.missing("Local volume requires node affinity"),
        None => {}
    }
    let requirements = spec.at(TERMS).each().flat_map(|term| term.at("matchExpressions").each());
    for requirement in requirements {
        requirement.at("key").warn_of_node_label();
    }
}

fn validate_change(volume: &Field, old: &Value, context: &Context) {
    let spec = volume.at("spec");
    let mut allowed = old.clone();
    if old.has("csi") && !old.has("csi.controllerExpandSecretRef") {
        allowed.copy_from(&spec, "csi.controllerExpandSecretRef");
    }
    if volume_spec::given_sources(&spec)
        .chain(volume_spec::given_sources(&spec.with(old)))
        .any(|(name, _)| spec[name] != allowed[name])
    {
        spec.shown_as("persistentvolumesource").forbidden("spec.persistentvolumesource is immutable after creation");
    }
    // Kubernetes' paths lack `spec`.
    let bare = volume.with(&spec);
    bare.immutable(old, &["volumeMode"]);
    for (old_term, new_term) in allowed.items_mut(TERMS).iter_mut().zip(spec.at(TERMS).items()) {
        let requirements = old_term.items_mut("matchExpressions").iter_mut().zip(new_term["matchExpressions"].items());
        let renamed = requirements.filter(|(old, new)| RENAMED_LABELS.contains(&(old["key"].text(), new["key"].text())));
        for (old, new) in renamed {
            old.copy_from(new, "key");
        }
    }
    if old.has("nodeAffinity")
        && spec["nodeAffinity"] != allowed["nodeAffinity"]
        && !context.gates.is_on(Gate::MutablePVNodeAffinity)
    {
        bare.at("nodeAffinity").invalid("field is immutable, except for updating from beta label to GA");
    }
    if old.has(ATTRIBUTES_CLASS) && !spec.has(ATTRIBUTES_CLASS) {
        spec.at(ATTRIBUTES_CLASS).forbidden("update from non-nil value to nil is forbidden");
    }
}
