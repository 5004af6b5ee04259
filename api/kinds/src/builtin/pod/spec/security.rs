//! The security contexts of a pod and its containers.

use std::{collections::HashSet, sync::LazyLock};

use regex::Regex;
use serde_json::Value;
use trireme_schema::json::Json;

use super::{os, scope::all_containers};
use crate::{
    features::{FeatureGates, Gate},
    validation::Field,
};

pub const APP_ARMOR_NAME_LIMIT_BYTES: usize = 4095;
const PROFILE_TYPES: &[&str] = &["Localhost", "RuntimeDefault", "Unconfined"];
/// The settings below `kernel` that belong to the IPC namespace.
const IPC_SYSCTLS: &[&str] =
    &["msg", "msgmax", "msgmnb", "msgmni", "sem", "shm", "shm_rmid_forced", "shmall", "shmmax", "shmmni"];

static SYSCTL_NAME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^([a-z0-9]([-_a-z0-9]*[a-z0-9])?[\./])*[a-z0-9]([-_a-z0-9]*[a-z0-9])?$").expect("a valid pattern")
});

/// Checks the IDs of users and groups in these fields and in `supplementalGroups`.
pub fn ids(owner: &Field, fields: &[&str]) {
    for id in owner.each_given(fields).chain(owner.at("supplementalGroups").each()) {
        id.between(0..=i32::MAX.into());
    }
}

pub fn of_pod(spec: &Field, gates: &FeatureGates) {
    let context = spec.at("securityContext");
    ids(&context, &["fsGroup", "runAsUser", "runAsGroup"]);
    if spec["shareProcessNamespace"].flag() && spec["hostPID"].flag() {
        context.at("shareProcessNamespace").invalid_value(true, "ShareProcessNamespace and HostPID cannot both be enabled");
    }
    sysctls(&context.at("sysctls"), spec);
    context.at("fsGroupChangePolicy").optional_one_of(&["Always", "OnRootMismatch"]);
    if let Some(profile) = context.given("seccompProfile") {
        seccomp(&profile);
    }
    if let Some(options) = context.given("windowsOptions") {
        os::windows_options(&options);
    }
    if let Some(profile) = context.given("appArmorProfile") {
        app_armor(&profile);
    }
    context.at("supplementalGroupsPolicy").optional_one_of(&["Merge", "Strict"]);
    if let Some(policy) = context.given("seLinuxChangePolicy") {
        policy.one_of(if gates.is_on(Gate::SELinuxMount) { &["MountOption", "Recursive"] } else { &["Recursive"] });
    }
}

pub fn of_container(context: &Field, spec: &Value) {
    ids(context, &["runAsUser", "runAsGroup"]);
    context.at("procMount").optional_one_of(&["Default", "Unmasked"]);
    if context["procMount"] == "Unmasked" && spec["hostUsers"] != false {
        context.at("procMount").invalid("`hostUsers` must be false to use `Unmasked`");
    }
    if let Some(profile) = context.given("seccompProfile") {
        seccomp(&profile);
    }
    if context["allowPrivilegeEscalation"] == false {
        if context["privileged"].flag() {
            context.invalid("cannot set `allowPrivilegeEscalation` to false and `privileged` to true");
        }
        if context["capabilities"]["add"].texts().any(|capability| capability == "CAP_SYS_ADMIN") {
            context.invalid("cannot set `allowPrivilegeEscalation` to false and `capabilities.Add` CAP_SYS_ADMIN");
        }
    }
    if let Some(options) = context.given("windowsOptions") {
        os::windows_options(&options);
    }
    if let Some(profile) = context.given("appArmorProfile") {
        app_armor(&profile);
    }
}

fn sysctls(sysctls: &Field, spec: &Value) {
    let mut seen = HashSet::new();
    for name in sysctls.each().map(|sysctl| sysctl.at("name")).filter(Field::require) {
        if name.text().len() <= 253 && SYSCTL_NAME.is_match(name.text()) {
            name.unique_in(&mut seen);
        } else {
            name.invalid(format!("must have at most 253 characters and match regex {}", *SYSCTL_NAME));
        }
        let shared_by = match name.text().splitn(3, ['.', '/']).collect::<Vec<_>>()[..] {
            ["net", _, ..] => "hostNetwork",
            ["fs", "mqueue", _] => "hostIPC",
            ["kernel", setting] if IPC_SYSCTLS.contains(&setting) => "hostIPC",
            _ => continue,
        };
        if spec[shared_by].flag() {
            name.invalid(format!("may not be specified when '{shared_by}' is true"));
        }
    }
}

fn seccomp(profile: &Field) {
    let kind = profile.at("type");
    let name = profile.at("localhostProfile");
    if kind.is_zero() {
        kind.missing("type is required when seccompProfile is set")
    } else {
        kind.one_of(PROFILE_TYPES)
    }
    match (kind.text(), name.as_str()) {
        ("Localhost", None) => name.missing("must be set when seccomp type is Localhost"),
        ("Localhost", Some(_)) => name.descending_path(),
        (_, Some(_)) => name.with(profile).invalid("can only be set when seccomp type is Localhost"),
        (_, None) => {}
    }
}

fn app_armor(profile: &Field) {
    let kind = profile.at("type");
    let name = profile.at("localhostProfile");
    match kind.text() {
        "" => kind.missing("type is required when appArmorProfile is set"),
        "Localhost" if name.is_zero() => name.missing("must be set when AppArmor type is Localhost"),
        "Localhost" if name.text().trim() != name.text() => name.invalid("must not be padded with whitespace"),
        "Localhost" => name.max_bytes(APP_ARMOR_NAME_LIMIT_BYTES),
        "RuntimeDefault" | "Unconfined" if !name.is_null() => name.invalid("can only be set when AppArmor type is Localhost"),
        _ => kind.one_of(PROFILE_TYPES),
    }
}

/// A pod with its own user namespace cannot share other parts of the node.
pub fn user_namespace(spec: &Field, gates: &FeatureGates) {
    if spec["hostUsers"] != false {
        return;
    }
    let network = if gates.is_on(Gate::UserNamespacesHostNetworkSupport) { None } else { spec.given("hostNetwork") };
    let [processes, ipc] =
        [("hostPID", "HostPID"), ("hostIPC", "HostIPC")].map(|(name, shown)| spec.has(name).then(|| spec.at(shown)));
    let devices = all_containers(spec).map(|container| container.given("volumeDevices"));
    for field in [network, processes, ipc].into_iter().chain(devices).flatten() {
        field.forbidden("when `hostUsers` is false");
    }
}
