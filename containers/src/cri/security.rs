//! Converts security settings, namespaces and the runtime's features between our types and the CRI's types.

use super::api::{self, security_profile::ProfileType};
use crate::{
    machine, protected_paths,
    runtime::{
        AppArmorProfile, ContainerConfig, ContainerSecurity, ContainerUser, HandlerFeatures, RuntimeFeatures, SandboxConfig,
        SeccompProfile, SelinuxLabel,
    },
};

/// The user in an image's configuration: a number, a name, or nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImageUser {
    pub uid: Option<i64>,
    pub name: String,
}

/// The user for a pod that sets none. The CRI does not accept a group alone.
pub fn image_user(image: &api::Image) -> ImageUser {
    match (&image.uid, image.username.as_str()) {
        (Some(uid), _) => ImageUser { uid: Some(uid.value), name: String::new() },
        (None, "") => ImageUser { uid: Some(0), name: String::new() },
        (None, name) => ImageUser { uid: None, name: name.to_owned() },
    }
}

pub fn of_sandbox(config: &SandboxConfig) -> api::LinuxSandboxSecurityContext {
    api::LinuxSandboxSecurityContext {
        namespace_options: Some(namespaces(config)),
        selinux_options: config.selinux.as_ref().map(selinux),
        readonly_rootfs: false,
        // The runtimes refuse a privileged container in any other sandbox.
        privileged: config.privileged,
    }
}

pub fn container_context(
    sandbox: &SandboxConfig,
    config: &ContainerConfig,
    image_user: &ImageUser,
) -> api::LinuxContainerSecurityContext {
    let security = &config.security;
    let (masked_paths, readonly_paths) = match security.protects_paths() {
        true => (protected_paths::masked(), protected_paths::READ_ONLY.map(str::to_owned).to_vec()),
        false => (Vec::new(), Vec::new()),
    };
    let groups_policy =
        if security.strict_groups { api::SupplementalGroupsPolicy::Strict } else { api::SupplementalGroupsPolicy::Merge };
    api::LinuxContainerSecurityContext {
        capabilities: Some(api::Capability {
            add_capabilities: security.add_capabilities.clone(),
            drop_capabilities: security.drop_capabilities.clone(),
        }),
        privileged: security.privileged,
        namespace_options: Some(container_namespaces(sandbox, config)),
        selinux_options: security.selinux.as_ref().map(selinux),
        run_as_user: int64_value(security.run_as_user.or(image_user.uid)),
        run_as_username: if security.run_as_user.is_none() { image_user.name.clone() } else { String::new() },
        readonly_rootfs: security.read_only_root_filesystem,
        supplemental_groups: security.supplemental_groups.clone(),
        supplemental_groups_policy: groups_policy as i32,
        no_new_privs: security.no_new_privileges,
        run_as_group: int64_value(security.run_as_group),
        masked_paths,
        readonly_paths,
        seccomp: Some(seccomp(security)),
        apparmor: app_armor(&security.app_armor),
    }
}

fn int64_value(value: Option<i64>) -> Option<api::Int64Value> {
    value.map(|value| api::Int64Value { value })
}

/// For the pod's user namespace, and for each of its mounts. Empty without a user namespace.
pub fn id_mappings(sandbox: &SandboxConfig) -> Vec<api::IdMapping> {
    sandbox.user_namespace.iter().map(|ids| api::IdMapping { host_id: ids.first, container_id: 0, length: ids.length }).collect()
}

pub fn container_user(user: api::ContainerUser) -> Option<ContainerUser> {
    let user = user.linux?;
    let groups = user.supplemental_groups.into_iter().filter_map(|group| group.try_into().ok()).collect();
    Some(ContainerUser { user: user.uid.try_into().ok()?, group: user.gid.try_into().ok()?, groups })
}

pub fn features(status: api::StatusResponse) -> RuntimeFeatures {
    RuntimeFeatures {
        handlers: status.runtime_handlers.into_iter().map(handler_features).collect(),
        strict_groups: status.features.is_some_and(|features| features.supplemental_groups_policy),
        app_armor: machine::has_app_armor(),
        selinux: machine::has_selinux(),
    }
}

fn handler_features(handler: api::RuntimeHandler) -> (String, HandlerFeatures) {
    let has = handler.features.unwrap_or_default();
    (handler.name, HandlerFeatures { recursive_read_only: has.recursive_read_only_mounts, user_namespaces: has.user_namespaces })
}

fn profile(kind: ProfileType, localhost_ref: String) -> api::SecurityProfile {
    api::SecurityProfile { profile_type: kind as i32, localhost_ref }
}

fn seccomp(security: &ContainerSecurity) -> api::SecurityProfile {
    match security.effective_seccomp() {
        SeccompProfile::Unconfined => profile(ProfileType::Unconfined, String::new()),
        SeccompProfile::RuntimeDefault => profile(ProfileType::RuntimeDefault, String::new()),
        SeccompProfile::Localhost(path) => profile(ProfileType::Localhost, path.to_string_lossy().into_owned()),
    }
}

fn app_armor(wanted: &AppArmorProfile) -> Option<api::SecurityProfile> {
    match wanted {
        AppArmorProfile::Unspecified => None,
        AppArmorProfile::Unconfined => Some(profile(ProfileType::Unconfined, String::new())),
        AppArmorProfile::RuntimeDefault => Some(profile(ProfileType::RuntimeDefault, String::new())),
        AppArmorProfile::Localhost(name) => Some(profile(ProfileType::Localhost, name.clone())),
    }
}

fn selinux(label: &SelinuxLabel) -> api::SeLinuxOption {
    let SelinuxLabel { user, role, kind, level } = label.clone();
    api::SeLinuxOption { user, role, r#type: kind, level }
}

fn namespaces(config: &SandboxConfig) -> api::NamespaceOption {
    let pid = match (config.host_pid, config.share_process_namespace) {
        (true, _) => api::NamespaceMode::Node,
        (false, true) => api::NamespaceMode::Pod,
        (false, false) => api::NamespaceMode::Container,
    };
    let users =
        |_| api::UserNamespace { mode: api::NamespaceMode::Pod as i32, uids: id_mappings(config), gids: id_mappings(config) };
    api::NamespaceOption {
        network: namespace_mode(config.host_network) as i32,
        pid: pid as i32,
        ipc: namespace_mode(config.host_ipc) as i32,
        target_id: String::new(),
        userns_options: config.user_namespace.map(users),
    }
}

fn namespace_mode(on_node: bool) -> api::NamespaceMode {
    if on_node { api::NamespaceMode::Node } else { api::NamespaceMode::Pod }
}

/// A container may see the processes of another one, if its pod does not share all processes.
fn container_namespaces(sandbox: &SandboxConfig, config: &ContainerConfig) -> api::NamespaceOption {
    let options = namespaces(sandbox);
    match &config.target_container {
        Some(target) if options.pid == api::NamespaceMode::Container as i32 => {
            api::NamespaceOption { pid: api::NamespaceMode::Target as i32, target_id: target.clone(), ..options }
        }
        _ => options,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::IdRange;

    #[test]
    fn a_group_without_a_user_uses_the_images_user() {
        let image = |uid: Option<i64>, username: &str| api::Image {
            uid: uid.map(|value| api::Int64Value { value }),
            username: username.to_owned(),
            ..api::Image::default()
        };
        for (image, uid, name) in
            [(image(Some(1000), ""), Some(1000), ""), (image(None, "web"), None, "web"), (image(None, ""), Some(0), "")]
        {
            assert_eq!(image_user(&image), ImageUser { uid, name: name.to_owned() });
        }
    }

    #[test]
    fn only_privileged_containers_see_the_machines_protected_paths() {
        let security = |privileged| {
            let mut config = crate::testing::container("main", "true");
            config.security.privileged = privileged;
            container_context(&SandboxConfig::default(), &config, &ImageUser::default())
        };
        for path in ["/proc/kcore", "/proc/scsi", "/proc/timer_stats", "/sys/firmware"] {
            assert!(security(false).masked_paths.iter().any(|masked| masked == path), "{path}");
        }
        assert_eq!(security(false).readonly_paths, protected_paths::READ_ONLY);
        assert_eq!((security(true).masked_paths, security(true).readonly_paths), (Vec::new(), Vec::new()));
    }

    #[test]
    fn the_runtime_gets_the_settings_that_only_some_machines_have() {
        let sandbox = SandboxConfig { user_namespace: Some(IdRange { first: 1 << 20, length: 65_536 }), ..Default::default() };
        let mut config = crate::testing::container("main", "true");
        config.security.strict_groups = true;
        config.security.app_armor = AppArmorProfile::Localhost("web".to_owned());
        config.security.selinux = Some(SelinuxLabel { level: "s0:c1,c2".to_owned(), ..SelinuxLabel::default() });
        let sent = container_context(&sandbox, &config, &ImageUser::default());
        assert_eq!(sent.supplemental_groups_policy(), api::SupplementalGroupsPolicy::Strict);
        assert_eq!(sent.apparmor, Some(profile(ProfileType::Localhost, "web".to_owned())));
        assert_eq!(sent.selinux_options.unwrap().level, "s0:c1,c2");
        assert_eq!(sent.namespace_options.unwrap().userns_options.unwrap().uids[0].host_id, 1 << 20);
    }
}
