//! The capabilities and the out-of-memory score of a container.

use std::collections::BTreeSet;

use super::{error::ConfigurationError, inputs::HostInfo};
use crate::runtime::ContainerSecurity;

const DEFAULT_CAPABILITIES: [&str; 14] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "FSETID",
    "FOWNER",
    "MKNOD",
    "NET_RAW",
    "SETGID",
    "SETUID",
    "SETFCAP",
    "SETPCAP",
    "NET_BIND_SERVICE",
    "SYS_CHROOT",
    "KILL",
    "AUDIT_WRITE",
];

/// In the kernel's order (`linux/capability.h`).
pub(super) const ALL_CAPABILITIES: [&str; 41] = [
    "CHOWN",
    "DAC_OVERRIDE",
    "DAC_READ_SEARCH",
    "FOWNER",
    "FSETID",
    "KILL",
    "SETGID",
    "SETUID",
    "SETPCAP",
    "LINUX_IMMUTABLE",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_ADMIN",
    "NET_RAW",
    "IPC_LOCK",
    "IPC_OWNER",
    "SYS_MODULE",
    "SYS_RAWIO",
    "SYS_CHROOT",
    "SYS_PTRACE",
    "SYS_PACCT",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_NICE",
    "SYS_RESOURCE",
    "SYS_TIME",
    "SYS_TTY_CONFIG",
    "MKNOD",
    "LEASE",
    "AUDIT_WRITE",
    "AUDIT_CONTROL",
    "SETFCAP",
    "MAC_OVERRIDE",
    "MAC_ADMIN",
    "SYSLOG",
    "WAKE_ALARM",
    "BLOCK_SUSPEND",
    "AUDIT_READ",
    "PERFMON",
    "BPF",
    "CHECKPOINT_RESTORE",
];

/// Where the kernel filters no devices, a container with this capability could use any device of the machine.
const CREATE_DEVICE_NODES: &str = "MKNOD";

/// Refuses unknown capabilities, and those that would give access to every device of the machine.
///
/// # Errors
/// If the container adds such a capability and is not privileged.
pub fn verify(security: &ContainerSecurity, filters_devices: bool) -> Result<(), ConfigurationError> {
    if security.privileged {
        return Ok(());
    }
    for text in security.add_capabilities.iter().filter(|text| !text.eq_ignore_ascii_case("ALL")) {
        if parse(text)? == CREATE_DEVICE_NODES && !filters_devices {
            return Err(ConfigurationError::MknodNeedsDeviceFilter);
        }
    }
    Ok(())
}

fn parse(text: &str) -> Result<&'static str, ConfigurationError> {
    let upper = text.to_ascii_uppercase();
    let name = upper.strip_prefix("CAP_").unwrap_or(&upper);
    ALL_CAPABILITIES
        .into_iter()
        .find(|known| *known == name)
        .ok_or_else(|| ConfigurationError::UnknownCapability { name: text.to_owned() })
}

/// The kernel's number of a capability, with or without `CAP_`.
pub fn capability_number(name: &str) -> Option<usize> {
    let name = name.strip_prefix("CAP_").unwrap_or(name);
    ALL_CAPABILITIES.iter().position(|known| *known == name)
}

/// The bit of `CAP_SYS_RESOURCE`.
const SYS_RESOURCE: u32 = 24;

/// Without `CAP_SYS_RESOURCE` the kernel refuses scores below zero. A node agent in a container may lack it.
pub(super) fn oom_score_adjustment(requested: i32, capabilities: u64) -> i32 {
    if capabilities >> SYS_RESOURCE & 1 == 1 { requested } else { requested.max(0) }
}

/// The container's capabilities, by their names in the runtime specification.
pub(super) fn capabilities(security: &ContainerSecurity, host: &HostInfo) -> Result<BTreeSet<String>, ConfigurationError> {
    let available = host.capabilities;
    let is_available = |name: &&str| capability_number(name).is_some_and(|number| available >> number & 1 == 1);
    let everything = ALL_CAPABILITIES.iter().copied().filter(|name| is_available(name));
    let mut names: BTreeSet<&str> = BTreeSet::new();
    if security.privileged {
        names.extend(everything);
        return Ok(names.into_iter().map(|name| format!("CAP_{name}")).collect());
    }
    verify(security, host.filters_devices)?;
    names.extend(DEFAULT_CAPABILITIES);
    if security.add_capabilities.iter().any(|text| is_all(text)) {
        names.extend(everything);
    }
    if security.drop_capabilities.iter().any(|text| is_all(text)) {
        names.clear();
    }
    for text in security.add_capabilities.iter().filter(|text| !is_all(text)) {
        names.insert(parse(text)?);
    }
    for text in security.drop_capabilities.iter().filter(|text| !is_all(text)) {
        names.remove(parse(text)?);
    }
    if !host.filters_devices {
        names.remove(CREATE_DEVICE_NODES);
    }
    Ok(names.into_iter().filter(is_available).map(|name| format!("CAP_{name}")).collect())
}

fn is_all(text: &str) -> bool {
    text.eq_ignore_ascii_case("ALL")
}
