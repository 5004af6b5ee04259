//! The limits of cgroups, and the files that they have in each version.

use std::{fs, io, path::Path};

use super::hierarchy::{Hierarchy, Version, hierarchies};
use crate::{machine::huge_page_name, runtime::ContainerResources};

/// A limit of a cgroup, in the unit of cgroup v1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// 1024 is the weight of one CPU.
    CpuShares(u64),
    /// CPU time in each 100 ms.
    CpuQuotaUs(i64),
    MemoryBytes(i64),
    Processes(i64),
    HugePages {
        size_bytes: u64,
        limit_bytes: u64,
    },
    /// On v1, the limit of memory includes swap instead.
    NoSwap,
    /// When memory is short, the kernel kills all processes instead of one. Only v2 has it.
    KillTogether,
}

impl Limit {
    /// The controller without which a container with this limit must not start. `None` for what every container gets.
    fn required_controller(self) -> Option<&'static str> {
        match self {
            Limit::CpuQuotaUs(_) => Some("cpu"),
            Limit::MemoryBytes(_) => Some("memory"),
            Limit::Processes(_) => Some("pids"),
            Limit::HugePages { limit_bytes: 1.., .. } => Some("hugetlb"),
            Limit::HugePages { .. } | Limit::CpuShares(_) | Limit::NoSwap | Limit::KillTogether => None,
        }
    }
}

/// Sets a limit of the cgroup, and creates the cgroup if needed. Does nothing on a machine without the controller.
pub fn set_limit(path: &Path, limit: Limit) -> io::Result<()> {
    for hierarchy in hierarchies()? {
        let Some((file, text)) = limit_file(&hierarchy.version, limit) else { continue };
        let file = hierarchy.dir(path).join(file);
        if !file.exists() {
            hierarchy.create(path)?;
        }
        write_if_exists(&file, &text)?;
    }
    Ok(())
}

/// Sets all limits of a new container. Like the kubelet's by default, it gets no swap, and is killed as a whole.
pub fn set_container_limits(path: &Path, resources: &ContainerResources) -> io::Result<()> {
    let limits = [
        if_positive(resources.cpu_quota_us).map(Limit::CpuQuotaUs),
        if_positive(resources.memory_limit_bytes).map(Limit::MemoryBytes),
        if_positive(resources.pids_limit).map(Limit::Processes),
        resources.cpu_shares.filter(|shares| *shares > 0).map(Limit::CpuShares),
        Some(Limit::NoSwap),
        Some(Limit::KillTogether),
    ];
    let huge_pages = resources.huge_pages.iter().map(|(&size_bytes, &limit_bytes)| Limit::HugePages { size_bytes, limit_bytes });
    for limit in limits.into_iter().flatten().chain(huge_pages) {
        let is_set = change_container_limit(path, limit)?;
        if !is_set && let Some(controller) = limit.required_controller() {
            return Err(io::Error::other(format!(
                "the kernel has no cgroup controller for the {controller} limit; boot with cgroup_enable={controller}"
            )));
        }
    }
    Ok(())
}

fn if_positive(amount: Option<i64>) -> Option<i64> {
    amount.filter(|amount| *amount > 0)
}

/// Changes a limit of a container's cgroup. Returns `false` if the cgroup is gone, or no hierarchy has the limit.
pub fn change_container_limit(path: &Path, limit: Limit) -> io::Result<bool> {
    let mut is_set = false;
    for hierarchy in hierarchies()? {
        is_set |= change_in(hierarchy, path, limit)?;
    }
    Ok(is_set)
}

fn change_in(hierarchy: &Hierarchy, path: &Path, limit: Limit) -> io::Result<bool> {
    let Some((file, text)) = limit_file(&hierarchy.version, limit) else { return Ok(false) };
    let dir = hierarchy.dir(path);
    let write = |file: &str| write_if_exists(&dir.join(file), &text);
    if !matches!(limit, Limit::MemoryBytes(_)) {
        return write(&file);
    }
    // On v1, the limit of memory and swap together is never below the memory limit. So it rises first and falls last.
    let with_swap = || write("memory.memsw.limit_in_bytes");
    let raised = with_swap();
    let is_set = write(&file)?;
    raised.or_else(|_| with_swap())?;
    Ok(is_set)
}

/// On a hybrid machine most controllers are in the v1 hierarchies, so the v2 hierarchy lacks their files.
fn write_if_exists(file: &Path, text: &str) -> io::Result<bool> {
    if !file.exists() {
        return Ok(false);
    }
    match fs::write(file, text) {
        Ok(()) => Ok(true),
        Err(error) => {
            let name = file.file_name().unwrap_or_default().display();
            Err(io::Error::new(error.kind(), format!("writing {text} to {name}: {error}")))
        }
    }
}

/// The file of a limit and the text to write. `None` if the hierarchy does not have the controller.
fn limit_file(version: &Version, limit: Limit) -> Option<(String, String)> {
    let (file, text) = match (version, limit) {
        (Version::V1(_), Limit::CpuShares(shares)) => ("cpu.shares".to_owned(), shares.to_string()),
        (Version::V2, Limit::CpuShares(shares)) => ("cpu.weight".to_owned(), cpu_weight(shares).to_string()),
        (Version::V1(_), Limit::CpuQuotaUs(quota)) => ("cpu.cfs_quota_us".to_owned(), quota.to_string()),
        (Version::V2, Limit::CpuQuotaUs(quota)) => ("cpu.max".to_owned(), format!("{quota} 100000")),
        (Version::V1(_), Limit::MemoryBytes(bytes)) => ("memory.limit_in_bytes".to_owned(), bytes.to_string()),
        (Version::V2, Limit::MemoryBytes(bytes)) => ("memory.max".to_owned(), bytes.to_string()),
        (_, Limit::Processes(count)) => ("pids.max".to_owned(), count.to_string()),
        (_, Limit::HugePages { size_bytes, limit_bytes }) => {
            let ending = if *version == Version::V2 { "max" } else { "limit_in_bytes" };
            (format!("hugetlb.{}.{ending}", huge_page_name(size_bytes)), limit_bytes.to_string())
        }
        (Version::V1(_), Limit::NoSwap | Limit::KillTogether) => return None,
        (Version::V2, Limit::NoSwap) => ("memory.swap.max".to_owned(), "0".to_owned()),
        (Version::V2, Limit::KillTogether) => ("memory.oom.group".to_owned(), "1".to_owned()),
    };
    // A file's name starts with the name of its controller.
    match version {
        Version::V1(controllers) if !controllers.iter().any(|name| file.starts_with(&format!("{name}."))) => None,
        _ => Some((file, text)),
    }
}

/// The parabola in logarithms that maps the least, the default and the most shares of v1 (2, 1024, 262144) to the weights of v2
/// (1, 100, 10000). runc and crun use it too.
fn cpu_weight(shares: u64) -> u64 {
    let bits = (shares.clamp(2, 262_144) as f64).log2();
    let exponent = (bits - 1.0) * (bits + 126.0) / 612.0;
    10_f64.powf(exponent).ceil() as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hierarchy_has_its_own_files_for_limits() {
        let v1 = |names: &[&str]| Version::V1(names.iter().map(|name| (*name).to_owned()).collect());
        let huge_pages = Limit::HugePages { size_bytes: 2 << 20, limit_bytes: 0 };
        for (version, limit, expected) in [
            (v1(&["rw", "cpu"]), Limit::CpuShares(512), Some(("cpu.shares", "512"))),
            (v1(&["rw", "cpuset"]), Limit::CpuShares(512), None),
            (v1(&["rw", "memory"]), Limit::MemoryBytes(7), Some(("memory.limit_in_bytes", "7"))),
            (v1(&["rw", "memory"]), Limit::KillTogether, None),
            (v1(&["rw", "hugetlb"]), huge_pages, Some(("hugetlb.2MB.limit_in_bytes", "0"))),
            (Version::V2, Limit::CpuShares(2), Some(("cpu.weight", "1"))),
            (Version::V2, Limit::CpuShares(512), Some(("cpu.weight", "59"))),
            (Version::V2, Limit::CpuShares(1024), Some(("cpu.weight", "100"))),
            (Version::V2, Limit::CpuShares(262_144), Some(("cpu.weight", "10000"))),
            (Version::V2, Limit::CpuQuotaUs(50_000), Some(("cpu.max", "50000 100000"))),
            (Version::V2, Limit::NoSwap, Some(("memory.swap.max", "0"))),
            (Version::V2, huge_pages, Some(("hugetlb.2MB.max", "0"))),
        ] {
            assert_eq!(limit_file(&version, limit), expected.map(|(file, text)| (file.to_owned(), text.to_owned())));
        }
    }

    #[test]
    fn a_limit_of_huge_pages_that_cannot_be_set_is_an_error() {
        let set = |limit_bytes| {
            let resources = ContainerResources { huge_pages: [(2 << 20, limit_bytes)].into(), ..Default::default() };
            set_container_limits(Path::new("/trireme-test/no-such-cgroup"), &resources)
        };
        assert!(set(4 << 20).unwrap_err().to_string().contains("no cgroup controller for the hugetlb limit"));
        set(0).unwrap();
    }

    #[test]
    fn on_cgroup_v2_only_existing_limits_of_a_container_are_changed() {
        let root = tempfile::tempdir().unwrap();
        let dir = root.path().join("c");
        fs::create_dir(&dir).unwrap();
        let hierarchy = Hierarchy { mount_point: root.path().to_owned(), version: Version::V2 };
        for (limit, file, expected) in [(Limit::MemoryBytes(7), "memory.max", "7"), (Limit::CpuQuotaUs(9), "cpu.max", "9 100000")]
        {
            fs::write(dir.join(file), "max").unwrap();
            assert!(change_in(&hierarchy, Path::new("/c"), limit).unwrap());
            assert!(!change_in(&hierarchy, Path::new("/gone"), limit).unwrap());
            assert_eq!(fs::read_to_string(dir.join(file)).unwrap(), expected);
        }
        assert_eq!([root.path(), &dir].map(|dir| fs::read_dir(dir).unwrap().count()), [1, 2]);
    }
}
