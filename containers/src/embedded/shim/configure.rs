//! Gathers what a container's OCI configuration depends on: the image's users, the machine, and the seccomp profile.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
};

use oci_spec::runtime::LinuxSeccomp;
use rustix::thread::capabilities;
use serde_json::{Value, json};

use super::{
    super::{
        cgroup,
        failure::{LaunchContext, LaunchError},
        in_root::Root,
        seccomp,
        spec::{self, HostInfo, SandboxFiles},
        state::{ContainerRecord, ShimRecord},
        users::Accounts,
    },
    devices,
    pod::Pod,
};
use crate::{machine, protected_paths, runtime::SeccompProfile};

/// `shim` names the process namespace that the container joins.
pub fn configuration(pod: &Pod, shim: &ShimRecord, record: &ContainerRecord, root: &Root) -> Result<Value, LaunchError> {
    let accounts = Accounts::read(root).step("read the image's users")?;
    let mut credentials = accounts.resolve(&record.config.security, record.defaults.user.as_deref().unwrap_or_default())?;
    if let Some(home) = Accounts::home_in_volumes(&record.config.mounts, credentials.user) {
        credentials.home = home;
    }
    let new_groups: BTreeSet<u32> =
        record.device_edits.groups.iter().copied().filter(|group| !credentials.additional_groups.contains(group)).collect();
    credentials.additional_groups.extend(new_groups);
    if let Some(ids) = pod.sandbox.config.user_namespace
        && let Some(id) = credentials.additional_groups.iter().chain([&credentials.user]).find(|id| **id >= ids.length)
    {
        return Err(LaunchError::IdNotMapped { id: *id, mapped: ids.length });
    }
    let files = SandboxFiles {
        resolv_conf: if_exists(pod.dir.resolv_conf()),
        hostname: if_exists(pod.dir.hostname()),
        shared_memory: if pod.sandbox.config.host_ipc { PathBuf::from("/dev/shm") } else { pod.dir.shared_memory() },
    };
    // In a user namespace, "privileged" does not reach the machine.
    let gets_all_devices = record.config.security.privileged && pod.users.is_none();
    let host = HostInfo {
        unified_cgroups: cgroup::is_unified(),
        filters_devices: cgroup::filters_devices(),
        limits_swap: machine::has_v1_swap_limit(),
        devices: if gets_all_devices { devices::of_machine(Path::new("/dev")) } else { Vec::new() },
        capabilities: capabilities(None).step("read the capabilities")?.permitted.bits(),
        masked_paths: protected_paths::masked(),
    };
    let mut configuration = spec::configuration(&pod.sandbox, shim, record, &credentials, &files, &host)?;
    if let Some(profile) = seccomp_profile(pod, record, &configuration)? {
        configuration["linux"]["seccomp"] = json!(profile);
    }
    Ok(configuration)
}

fn if_exists(path: PathBuf) -> Option<PathBuf> {
    path.exists().then_some(path)
}

fn seccomp_profile(pod: &Pod, record: &ContainerRecord, configuration: &Value) -> Result<Option<LinuxSeccomp>, LaunchError> {
    Ok(match record.config.security.effective_seccomp() {
        SeccompProfile::Unconfined => None,
        SeccompProfile::RuntimeDefault => {
            let capabilities = configuration["process"]["capabilities"]["bounding"].as_array();
            Some(seccomp::default_profile(&capabilities.into_iter().flatten().filter_map(Value::as_str).collect())?)
        }
        SeccompProfile::Localhost(_) => {
            Some(seccomp::parse(&fs::read(pod.dir.container(&record.id).seccomp()).step("read the seccomp profile")?)?)
        }
    })
}
