//! The fields that depend on a pod's operating system.

use trireme_primitives::names;
use trireme_schema::json::Json;

use super::scope::all_containers;
use crate::validation::Field;

const LINUX_POD_FIELDS: &[&str] = &[
    "securityContext.appArmorProfile",
    "securityContext.seLinuxOptions",
    "hostUsers",
    "hostPID",
    "hostIPC",
    "securityContext.seccompProfile",
    "securityContext.fsGroup",
    "securityContext.fsGroupChangePolicy",
    "securityContext.sysctls",
    "shareProcessNamespace",
    "securityContext.runAsUser",
    "securityContext.runAsGroup",
    "securityContext.supplementalGroups",
    "securityContext.supplementalGroupsPolicy",
    "securityContext.seLinuxChangePolicy",
];
/// In a container's security context.
const LINUX_CONTAINER_FIELDS: &[&str] = &[
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "capabilities",
    "readOnlyRootFilesystem",
    "privileged",
    "allowPrivilegeEscalation",
    "procMount",
    "runAsUser",
    "runAsGroup",
];
const HOST_PROCESS: &str = "securityContext.windowsOptions.hostProcess";
const NOT_IN_USER_NAMES: &str = r#""/\:;|=,+*?<>@[]"#;

pub fn validate(spec: &Field) {
    let Some(name) = spec.given("os.name") else { return };
    let (of_pod, of_containers, why): (&[&str], &[&str], _) = match name.text() {
        "linux" => (&["securityContext.windowsOptions"], &["windowsOptions"], "windows options cannot be set for a linux pod"),
        "windows" => (LINUX_POD_FIELDS, LINUX_CONTAINER_FIELDS, "cannot be set for a windows pod"),
        "" => return name.missing(""),
        _ => return spec.at("os").with(&name).unsupported(&["linux", "windows"]),
    };
    let in_containers = all_containers(spec).flat_map(|container| container.at("securityContext").each_given(of_containers));
    for field in spec.each_given(of_pod).chain(in_containers) {
        field.forbidden(why);
    }
}

pub fn host_processes(spec: &Field) {
    let of_pod = spec.value().at(HOST_PROCESS);
    let mut any = false;
    let mut all = true;
    for container in all_containers(spec) {
        let own = container.given(HOST_PROCESS);
        if let Some(own) = own.as_ref().filter(|own| !of_pod.is_null() && own.value() != of_pod) {
            own.invalid(format!("pod hostProcess value must be identical if both are specified, was {of_pod}"));
        }
        let is_host_process = own.as_deref().unwrap_or(of_pod).flag();
        any |= is_host_process;
        all &= is_host_process;
    }
    if any && !all {
        spec.invalid_value("", "If pod contains any hostProcess containers then all containers must be HostProcess containers");
    }
    if any && !spec["hostNetwork"].flag() {
        spec.at("hostNetwork").invalid_value(false, "hostNetwork must be true if pod contains any hostProcess containers");
    }
}

pub fn windows_options(options: &Field) {
    options.at("gmsaCredentialSpecName").optional_syntax(names::is_dns1123_subdomain);
    let credentials = options.at("gmsaCredentialSpec");
    match credentials.as_str().map(str::len) {
        Some(0) => credentials.invalid("gmsaCredentialSpec cannot be an empty string"),
        Some(length) if length > 64 * 1024 => credentials.invalid("gmsaCredentialSpec size must be under 64 KiB"),
        _ => {}
    }
    options.at("runAsUserName").optional_syntax(is_user_name);
}

/// `user` or `domain\user`
fn is_user_name(name: &str) -> Vec<String> {
    let (domain, user) = name.split_once('\\').map_or((None, name), |(domain, user)| (Some(domain), user));
    let malformed = [
        (name.is_empty(), "be an empty string"),
        (name.contains(|letter: char| letter.is_ascii_control()), "contain control characters"),
        (user.contains('\\'), "contain more than one backslash"),
    ];
    if let Some((_, what)) = malformed.iter().find(|(applies, _)| *applies) {
        return vec![format!("runAsUserName cannot {what}")];
    }
    let reserved = format!("User cannot contain the following characters: {NOT_IN_USER_NAMES}");
    let faults = [
        (domain.is_some_and(|domain| domain.len() >= 256), "Domain length must be under 256 characters"),
        (!domain.is_none_or(is_domain), "Domain doesn't match the NetBios nor the DNS format"),
        (user.is_empty(), "User cannot be empty"),
        (user.len() > 104, "User length must not be longer than 104 characters"),
        (!user.is_empty() && user.trim_matches(['.', ' ']).is_empty(), "User cannot contain only periods or spaces"),
        (user.contains(|letter| NOT_IN_USER_NAMES.contains(letter)), &reserved),
    ];
    faults.iter().filter(|(applies, _)| *applies).map(|(_, why)| format!("runAsUserName's {why}")).collect()
}

fn is_domain(domain: &str) -> bool {
    let is_net_bios = (1..=15).contains(&domain.chars().count())
        && !domain.starts_with('.')
        && !domain.contains(|letter| r#"/:*?"<>|"#.contains(letter));
    is_net_bios || domain.to_ascii_lowercase().split('.').all(|label| names::is_dns1123_label(label).is_empty())
}
