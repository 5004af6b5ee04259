//! The security settings of a container: its own security context over the pod's (`pkg/securitycontext`). No I/O.

use k8s_openapi::api::core::v1::{
    AppArmorProfile as ApiAppArmorProfile, Container, Pod, SELinuxOptions, SeccompProfile as ApiSeccompProfile, VolumeMount,
};
use trireme_containers::runtime::{AppArmorProfile, ContainerSecurity, Image, RuntimeFeatures, SeccompProfile, SelinuxLabel};

use crate::pod::{
    model::{all_containers, display, identity, spec},
    tracked::PodFailure,
};

const MAX_USER: i64 = i32::MAX as i64;
/// Followed by a container's name. The field has replaced it, but the kubelet still reads it.
const APP_ARMOR_ANNOTATION: &str = "container.apparmor.security.beta.kubernetes.io/";

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "failed to resolve recursive read-only mode: volume {volume:?} requested recursive read-only mode, but it is not supported \
     by the runtime"
)]
pub struct RecursiveReadOnlyUnsupported {
    volume: String,
}

/// A container with `runAsNonRoot` would, or might, run as root. The messages are the kubelet's.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("{violation} (pod: {pod:?}, container: {container})")]
pub struct NonRootError {
    pod: String,
    container: String,
    violation: NonRootViolation,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum NonRootViolation {
    #[error("container's runAsUser breaks non-root policy")]
    RunAsUserIsRoot,
    #[error("container has runAsNonRoot and image has non-numeric user ({name}), cannot verify user is non-root")]
    ImageUserIsName { name: String },
    #[error("container has runAsNonRoot and image will run as root")]
    ImageUserIsRoot,
    #[error(
        "container has runAsNonRoot and image has an invalid user id ({user}). (Must be 1-({MAX_USER})): must be between 0 and \
         {MAX_USER}, inclusive"
    )]
    ImageUserOutOfRange { user: i64 },
}

/// Combines the security contexts of the container and the pod.
pub fn security(pod: &Pod, container: &Container) -> ContainerSecurity {
    let spec = spec(pod);
    let pod_context = spec.security_context.clone().unwrap_or_default();
    let own = container.security_context.clone().unwrap_or_default();
    let capabilities = own.capabilities.unwrap_or_default();
    let mut groups = pod_context.supplemental_groups.unwrap_or_default();
    groups.extend(pod_context.fs_group);
    ContainerSecurity {
        privileged: own.privileged.unwrap_or(false),
        run_as_user: own.run_as_user.or(pod_context.run_as_user),
        run_as_group: own.run_as_group.or(pod_context.run_as_group),
        run_as_non_root: own.run_as_non_root.or(pod_context.run_as_non_root).unwrap_or(false),
        supplemental_groups: groups,
        read_only_root_filesystem: own.read_only_root_filesystem.unwrap_or(false),
        no_new_privileges: own.allow_privilege_escalation == Some(false),
        add_capabilities: capabilities.add.unwrap_or_default(),
        drop_capabilities: capabilities.drop.unwrap_or_default(),
        seccomp: own.seccomp_profile.or(pod_context.seccomp_profile).map(seccomp).unwrap_or_default(),
        strict_groups: pod_context.supplemental_groups_policy.as_deref() == Some("Strict"),
        unmasked_proc: own.proc_mount.as_deref() == Some("Unmasked"),
        app_armor: own
            .app_armor_profile
            .map(app_armor)
            .or_else(|| annotated_app_armor(pod, &container.name))
            .or_else(|| pod_context.app_armor_profile.map(app_armor))
            .unwrap_or_default(),
        selinux: own.se_linux_options.or(pod_context.se_linux_options).and_then(selinux_label),
    }
}

/// The settings of all containers of the pod.
pub fn of_all_containers(pod: &Pod) -> Vec<ContainerSecurity> {
    all_containers(pod).iter().map(|declared| security(pod, &declared.container)).collect()
}

/// `None` for options that name nothing, as many charts have them.
pub fn selinux_label(options: SELinuxOptions) -> Option<SelinuxLabel> {
    let label = SelinuxLabel {
        user: options.user.unwrap_or_default(),
        role: options.role.unwrap_or_default(),
        kind: options.type_.unwrap_or_default(),
        level: options.level.unwrap_or_default(),
    };
    (label != SelinuxLabel::default()).then_some(label)
}

fn app_armor(profile: ApiAppArmorProfile) -> AppArmorProfile {
    match profile.type_.as_str() {
        "Unconfined" => AppArmorProfile::Unconfined,
        "Localhost" => AppArmorProfile::Localhost(profile.localhost_profile.unwrap_or_default()),
        _ => AppArmorProfile::RuntimeDefault,
    }
}

fn annotated_app_armor(pod: &Pod, container: &str) -> Option<AppArmorProfile> {
    match pod.metadata.annotations.as_ref()?.get(&format!("{APP_ARMOR_ANNOTATION}{container}"))?.as_str() {
        "unconfined" => Some(AppArmorProfile::Unconfined),
        "runtime/default" => Some(AppArmorProfile::RuntimeDefault),
        other => other.strip_prefix("localhost/").map(|name| AppArmorProfile::Localhost(name.to_owned())),
    }
}

/// Why the node rejects a pod that asks for confinement which the runtime cannot give.
pub fn unenforceable(pod: &Pod, features: &RuntimeFeatures) -> Option<PodFailure> {
    let containers = of_all_containers(pod);

    if !features.app_armor && containers.iter().any(needs_app_armor) {
        return Some(PodFailure::new("AppArmor", "Cannot enforce AppArmor: AppArmor is not enabled on the host"));
    }
    if !features.strict_groups && containers.iter().any(|one| one.strict_groups) {
        let message = "SupplementalGroupsPolicy=Strict is not supported in this node";
        return Some(PodFailure::new("SupplementalGroupsPolicyNotSupported", message));
    }
    None
}

/// Whether the mounts below a volume are read-only too.
///
/// # Errors
/// If the mount demands it and the runtime cannot do it.
pub fn is_recursively_read_only(mount: &VolumeMount, features: &RuntimeFeatures) -> Result<bool, RecursiveReadOnlyUnsupported> {
    let is_possible = features.of_default_handler().recursive_read_only;
    match mount.recursive_read_only.as_deref() {
        Some("Enabled") if !is_possible => Err(RecursiveReadOnlyUnsupported { volume: mount.name.clone() }),
        Some("Enabled" | "IfPossible") => Ok(is_possible),
        _ => Ok(false),
    }
}

fn seccomp(profile: ApiSeccompProfile) -> SeccompProfile {
    match profile.type_.as_str() {
        "RuntimeDefault" => SeccompProfile::RuntimeDefault,
        "Localhost" => SeccompProfile::Localhost(profile.localhost_profile.unwrap_or_default().into()),
        _ => SeccompProfile::Unconfined,
    }
}

/// Refuses a container that would run as root and must not (`verifyRunAsNonRoot`).
///
/// # Errors
/// If the container has `runAsNonRoot` and its user is root or cannot be verified.
pub fn verify_non_root(
    pod: &Pod,
    container: &Container,
    security: &ContainerSecurity,
    image: Option<&Image>,
) -> Result<(), NonRootError> {
    if !security.run_as_non_root {
        return Ok(());
    }
    let image_user = image.and_then(|image| image.user);
    let image_user_name = image.and_then(|image| image.user_name.as_ref());
    let violation = match (security.run_as_user, image_user, image_user_name) {
        (Some(0), ..) => NonRootViolation::RunAsUserIsRoot,
        (Some(_), ..) | (None, Some(1..=MAX_USER), _) => return Ok(()),
        (None, None, Some(name)) => NonRootViolation::ImageUserIsName { name: name.clone() },
        (None, None | Some(0), _) => NonRootViolation::ImageUserIsRoot,
        (None, Some(user), _) => NonRootViolation::ImageUserOutOfRange { user },
    };
    Err(NonRootError { pod: display(&identity(pod)), container: container.name.clone(), violation })
}

fn needs_app_armor(security: &ContainerSecurity) -> bool {
    matches!(security.app_armor, AppArmorProfile::RuntimeDefault | AppArmorProfile::Localhost(_))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_containers_settings_override_the_pods() {
        let pod: Pod = serde_json::from_value(json!({ "spec": {
            "securityContext": { "runAsUser": 1000, "runAsGroup": 7, "fsGroup": 2000, "supplementalGroups": [5] },
            "containers": [{ "name": "c", "securityContext": { "runAsUser": 1001, "allowPrivilegeEscalation": false,
                "capabilities": { "add": ["NET_ADMIN"], "drop": ["ALL"] } } }] } }))
        .unwrap();
        let found = security(&pod, &pod.spec.as_ref().unwrap().containers[0]);
        assert_eq!((found.run_as_user, found.run_as_group), (Some(1001), Some(7)));
        assert_eq!(found.supplemental_groups, [5, 2000]);
        assert!(found.no_new_privileges && !found.privileged);
        assert_eq!((found.add_capabilities[0].as_str(), found.drop_capabilities[0].as_str()), ("NET_ADMIN", "ALL"));
    }

    #[test]
    fn the_containers_seccomp_profile_overrides_the_pods() {
        let local = json!({ "seccompProfile": { "type": "Localhost", "localhostProfile": "web.json" } });
        let pod: Pod = serde_json::from_value(json!({ "spec": {
            "securityContext": { "seccompProfile": { "type": "RuntimeDefault" } },
            "containers": [{ "name": "a" }, { "name": "b", "securityContext": local },
                { "name": "c", "securityContext": { "seccompProfile": { "type": "Unconfined" } } }] } }))
        .unwrap();
        let found: Vec<_> =
            pod.spec.as_ref().unwrap().containers.iter().map(|container| security(&pod, container).seccomp).collect();
        let local = SeccompProfile::Localhost("web.json".into());
        assert_eq!(found, [SeccompProfile::RuntimeDefault, local, SeccompProfile::Unconfined]);
    }

    #[test]
    fn run_as_non_root_refuses_root() {
        let pod: Pod = serde_json::from_value(json!({
            "metadata": { "name": "web", "namespace": "ns", "uid": "u" }, "spec": { "containers": [{ "name": "c" }] } }))
        .unwrap();
        let container = &pod.spec.as_ref().unwrap().containers[0];
        let image = |user| Image { id: String::new(), references: Vec::new(), size_bytes: 0, user, user_name: None };
        let must_not = |run_as_user| ContainerSecurity { run_as_non_root: true, run_as_user, ..ContainerSecurity::default() };
        assert_eq!(verify_non_root(&pod, container, &ContainerSecurity::default(), None), Ok(()));
        assert_eq!(verify_non_root(&pod, container, &must_not(Some(5)), Some(&image(None))), Ok(()));
        assert_eq!(verify_non_root(&pod, container, &must_not(None), Some(&image(Some(5)))), Ok(()));
        assert_eq!(
            verify_non_root(&pod, container, &must_not(None), Some(&image(None))).unwrap_err().to_string(),
            "container has runAsNonRoot and image will run as root (pod: \"web_ns(u)\", container: c)"
        );
        let root = verify_non_root(&pod, container, &must_not(Some(0)), None).unwrap_err();
        assert_eq!(root.violation, NonRootViolation::RunAsUserIsRoot);
        let named = Image { user_name: Some("app".to_owned()), ..image(None) };
        let unknown = verify_non_root(&pod, container, &must_not(None), Some(&named)).unwrap_err();
        assert!(unknown.to_string().contains("non-numeric user (app)"));
        let too_large = verify_non_root(&pod, container, &must_not(None), Some(&image(Some(1 << 32)))).unwrap_err();
        assert_eq!(too_large.violation, NonRootViolation::ImageUserOutOfRange { user: 1 << 32 }, "it would wrap to root");
    }

    #[test]
    fn the_app_armor_annotation_ranks_between_the_containers_field_and_the_pods() {
        let unconfined = json!({ "appArmorProfile": { "type": "Unconfined" } });
        let annotations = json!({
            "container.apparmor.security.beta.kubernetes.io/a": "localhost/web",
            "container.apparmor.security.beta.kubernetes.io/b": "localhost/web" });
        let pod: Pod = serde_json::from_value(json!({ "metadata": { "annotations": annotations }, "spec": {
            "securityContext": { "appArmorProfile": { "type": "RuntimeDefault" } },
            "containers": [{ "name": "a", "securityContext": unconfined }, { "name": "b" }, { "name": "c" }] } }))
        .unwrap();
        let found: Vec<_> = of_all_containers(&pod).into_iter().map(|security| security.app_armor).collect();
        let local = AppArmorProfile::Localhost("web".to_owned());
        assert_eq!(found, [AppArmorProfile::Unconfined, local, AppArmorProfile::RuntimeDefault]);
        assert!(unenforceable(&pod, &RuntimeFeatures::default()).is_some_and(|refusal| refusal.reason == "AppArmor"));
        assert!(unenforceable(&pod, &RuntimeFeatures { app_armor: true, ..RuntimeFeatures::default() }).is_none());
    }
}
