//! The cgroups above the containers' cgroups: one for each pod, one for the burstable and one for the best-effort pods
//! (`pkg/kubelet/cm/qos_container_manager_linux.go`). A container's CPU shares only count against the other containers of its
//! pod. The shares that are set here count between pods.

use std::{
    io,
    path::{Path, PathBuf},
};

use sha2::{Digest, Sha256};

use super::{
    cgroup::{self, Limit},
    state::SandboxRecord,
};
use crate::runtime::{ContainerResources, PodResources};

const BURSTABLE: &str = "burstable";
const BEST_EFFORT: &str = "besteffort";
const SHIMS: &str = "shims";
const MIN_CPU_SHARES: u64 = 2;
const DEFAULT_CPU_SHARES: u64 = 1024;
const MAX_CPU_SHARES: u64 = 262_144;
/// Extra memory for an old shim that is in its pod's cgroup. Without it, the containers would have less than their limits.
const SHIM_MEMORY_BYTES: i64 = 64 << 20;

/// The cgroup of a node's pods: `/trireme/<hash of the data directory>/<node>`. The hash separates the local clusters of one
/// machine.
pub fn cgroup_root(data_dir: &Path, name: &str) -> PathBuf {
    let digest = Sha256::digest(data_dir.as_os_str().as_encoded_bytes());
    let dir: String = digest.iter().take(4).map(|byte| format!("{byte:02x}")).collect();
    Path::new("/trireme").join(dir).join(name)
}

/// The cgroup of a sandbox's shim. Only the limits of all pods together apply to it.
pub fn shim_cgroup(root: &Path, sandbox: &str) -> PathBuf {
    root.join(SHIMS).join(sandbox)
}

/// Removes the [`cgroup_root`] of a node without pods, and the cgroup of its data directory. Blocking.
pub fn remove_node_cgroup(root: &Path) -> io::Result<()> {
    cgroup::remove(root)?;
    root.parent().map_or(Ok(()), cgroup::remove_if_empty)
}

/// Limits the cgroup of all pods of a node. Blocking.
pub fn set_node_limits(root: &Path, resources: PodResources) -> io::Result<()> {
    set_limits(root, resources)?;
    // Shares only count among siblings, and the machine's other programs are siblings of the topmost cgroup.
    let shares = Limit::CpuShares(resources.cpu_shares.unwrap_or(0).max(DEFAULT_CPU_SHARES));
    for above in root.ancestors().skip(1).filter(|above| above.parent().is_some()) {
        cgroup::set_limit(above, shares)?;
    }
    Ok(())
}

fn set_limits(path: &Path, resources: PodResources) -> io::Result<()> {
    for limit in limits(resources) {
        cgroup::set_limit(path, limit)?;
    }
    Ok(())
}

/// Sets the limits of the pod's cgroup. Blocking.
pub fn set_pod_limits(record: &SandboxRecord) -> io::Result<()> {
    let Some(pod) = record.cgroup.parent() else { return Ok(()) };
    set_limits(pod, with_shim(record, record.config.resources))
}

/// Changes the limits of a running pod and its containers. The pod's limits rise before the containers' limits and fall after
/// them. Blocking.
pub fn resize(record: &SandboxRecord, new: PodResources, containers: &[(String, ContainerResources)]) -> io::Result<()> {
    let Some(pod) = record.cgroup.parent() else { return Ok(()) };
    let old = record.config.resources;
    let rising = PodResources {
        cpu_shares: None,
        cpu_quota_us: if_higher(new.cpu_quota_us, old.cpu_quota_us),
        memory_limit_bytes: if_higher(new.memory_limit_bytes, old.memory_limit_bytes),
    };
    // After a resize that was cut off, a limit may be higher than the record says, and refuse to fall yet. It is set again below.
    for limit in limits(with_shim(record, rising)) {
        drop(cgroup::set_limit(pod, limit));
    }
    let first_attempt = set_container_limits(record, containers);
    set_limits(pod, with_shim(record, new))?;
    // The pod's limit may also have been lower than the record says.
    first_attempt.or_else(|_| set_container_limits(record, containers))
}

fn if_higher(new: Option<i64>, old: Option<i64>) -> Option<i64> {
    new.filter(|new| old.is_some_and(|old| *new > old))
}

fn set_container_limits(record: &SandboxRecord, containers: &[(String, ContainerResources)]) -> io::Result<()> {
    for (id, resources) in containers {
        let ContainerResources { cpu_shares, cpu_quota_us, memory_limit_bytes, .. } = *resources;
        for limit in limits(PodResources { cpu_shares, cpu_quota_us, memory_limit_bytes }) {
            cgroup::change_container_limit(&record.cgroup.join(id), limit)?;
        }
    }
    Ok(())
}

fn with_shim(record: &SandboxRecord, resources: PodResources) -> PodResources {
    if record.shim_cgroup.is_some() {
        return resources;
    }
    let memory_limit_bytes = resources.memory_limit_bytes.map(|bytes| bytes.saturating_add(SHIM_MEMORY_BYTES));
    PodResources { memory_limit_bytes, ..resources }
}

fn limits(resources: PodResources) -> impl Iterator<Item = Limit> {
    let PodResources { cpu_shares, cpu_quota_us, memory_limit_bytes } = resources;
    [cpu_shares.map(Limit::CpuShares), cpu_quota_us.map(Limit::CpuQuotaUs), memory_limit_bytes.map(Limit::MemoryBytes)]
        .into_iter()
        .flatten()
}

/// Sets the CPU shares of the burstable and the best-effort class. They compete with the guaranteed pods, whose cgroups are next
/// to theirs. Blocking.
pub fn set_class_shares(root: &Path, burstable: u64) -> io::Result<()> {
    cgroup::set_limit(&root.join(BURSTABLE), Limit::CpuShares(burstable))?;
    cgroup::set_limit(&root.join(BEST_EFFORT), Limit::CpuShares(MIN_CPU_SHARES))
}

/// The sum of the burstable pods' CPU shares.
pub fn burstable_shares<'a>(pods: impl IntoIterator<Item = &'a SandboxRecord>) -> u64 {
    let burstable =
        pods.into_iter().filter(|record| Path::new(record.config.cgroup_parent.trim_start_matches('/')).starts_with(BURSTABLE));
    let shares = burstable.filter_map(|record| record.config.resources.cpu_shares);
    shares.fold(0, u64::saturating_add).clamp(MIN_CPU_SHARES, MAX_CPU_SHARES)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::SandboxConfig;

    #[test]
    fn the_burstable_class_gets_the_sum_of_its_pods_shares() {
        let record = |cgroup_parent: &str, shares| SandboxRecord {
            id: "s".to_owned(),
            config: SandboxConfig {
                cgroup_parent: cgroup_parent.to_owned(),
                resources: PodResources { cpu_shares: Some(shares), ..PodResources::default() },
                ..SandboxConfig::default()
            },
            created_at: jiff::Timestamp::UNIX_EPOCH,
            cgroup: "/t/x/s".into(),
            shim_cgroup: None,
            addresses: Vec::new(),
            complete: true,
            stopped: false,
            handler_program: None,
        };
        assert_eq!(burstable_shares(&[]), 2);
        let pods =
            [record("burstable/poda", 512), record("podb", 4096), record("burstable/podc", 256), record("besteffort/podd", 2)];
        assert_eq!(burstable_shares(&pods), 768);
    }
}
