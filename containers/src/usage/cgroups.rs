//! The counters of a cgroup, from the files of cgroup v1 or v2.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// cgroup v1 shows "no limit" as a number above this one.
const MAX_MEMORY_LIMIT_BYTES: u64 = 1 << 62;
/// The unit of `cpuacct.stat`.
const TICK_NS: u64 = 10_000_000;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    pub usage_bytes: u64,
    /// The usage without inactive file pages, which the kernel can drop at once.
    pub working_set_bytes: u64,
    pub rss_bytes: u64,
    pub cache_bytes: u64,
    pub page_faults: u64,
    pub major_page_faults: u64,
    pub limit_bytes: Option<u64>,
}

/// How the CPU time was spent, and how a limit has held it back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuDetails {
    pub user_ns: u64,
    pub system_ns: u64,
    pub periods: u64,
    pub throttled_periods: u64,
    pub throttled_ns: u64,
    pub period_us: u64,
    /// The CPU time allowed in each period.
    pub quota_us: Option<u64>,
}

/// The machine's cgroups. The methods return `None` if the cgroup is gone or lacks the controller.
#[derive(Clone, Debug)]
pub enum Cgroups {
    /// The directory has one hierarchy for each controller. Hybrid machines keep their counters there too.
    V1(PathBuf),
    V2(PathBuf),
}

impl Cgroups {
    pub fn of_machine() -> Self {
        Self::at(Path::new("/sys/fs/cgroup"))
    }

    fn at(dir: &Path) -> Self {
        if dir.join("cgroup.controllers").exists() { Self::V2(dir.to_owned()) } else { Self::V1(dir.to_owned()) }
    }

    /// The CPU time of all processes that were ever in the cgroup or below it.
    pub fn cpu_ns(&self, cgroup: &Path) -> Option<u64> {
        match self {
            Self::V1(_) => self.number(cgroup, "cpuacct.usage"),
            Self::V2(_) => Some(field(&self.read(cgroup, "cpu.stat")?, "usage_usec").saturating_mul(1000)),
        }
    }

    pub fn cpu_details(&self, cgroup: &Path) -> Option<CpuDetails> {
        let stat = self.read(cgroup, "cpu.stat")?;
        let (times, quota_us, period_us) = match self {
            Self::V1(_) => {
                let ticks = self.read(cgroup, "cpuacct.stat")?;
                let [user, system] = ["user", "system"].map(|name| field(&ticks, name).saturating_mul(TICK_NS));
                let times = [user, system, field(&stat, "throttled_time")];
                (times, self.number(cgroup, "cpu.cfs_quota_us"), self.number(cgroup, "cpu.cfs_period_us"))
            }
            Self::V2(_) => {
                let times = ["user_usec", "system_usec", "throttled_usec"].map(|name| field(&stat, name).saturating_mul(1000));
                let limit = self.read(cgroup, "cpu.max").unwrap_or_default();
                let (quota, period) = limit.trim().split_once(' ').unwrap_or_default();
                (times, quota.parse().ok(), period.parse().ok())
            }
        };
        let [user_ns, system_ns, throttled_ns] = times;
        let [periods, throttled_periods] = ["nr_periods", "nr_throttled"].map(|name| field(&stat, name));
        let period_us = period_us.unwrap_or(0);
        Some(CpuDetails { user_ns, system_ns, periods, throttled_periods, throttled_ns, period_us, quota_us })
    }

    pub fn memory(&self, cgroup: &Path) -> Option<Memory> {
        let (usage, limit, fields) = match self {
            Self::V1(_) => (
                "memory.usage_in_bytes",
                "memory.limit_in_bytes",
                ["total_inactive_file", "total_rss", "total_cache", "total_pgfault", "total_pgmajfault"],
            ),
            Self::V2(_) => ("memory.current", "memory.max", ["inactive_file", "anon", "file", "pgfault", "pgmajfault"]),
        };
        let usage_bytes = self.number(cgroup, usage)?;
        let stat = self.read(cgroup, "memory.stat")?;
        let [inactive, rss_bytes, cache_bytes, page_faults, major_page_faults] = fields.map(|name| field(&stat, name));
        let working_set_bytes = usage_bytes.saturating_sub(inactive);
        let limit_bytes = self.number(cgroup, limit).filter(|limit| *limit < MAX_MEMORY_LIMIT_BYTES);
        Some(Memory { usage_bytes, working_set_bytes, rss_bytes, cache_bytes, page_faults, major_page_faults, limit_bytes })
    }

    /// The number of threads. Each takes a process id.
    pub fn threads(&self, cgroup: &Path) -> Option<u64> {
        self.number(cgroup, "pids.current")
    }

    fn number(&self, cgroup: &Path, file: &str) -> Option<u64> {
        self.read(cgroup, file)?.trim().parse().ok()
    }

    fn read(&self, cgroup: &Path, file: &str) -> Option<String> {
        let hierarchy = match self {
            // The name of a file starts with the name of its controller.
            Self::V1(dir) => &dir.join(file.split('.').next()?),
            Self::V2(dir) => dir,
        };
        fs::read_to_string(hierarchy.join(cgroup.strip_prefix("/").unwrap_or(cgroup)).join(file)).ok()
    }
}

/// The number in the line `<name> <number>`, or 0.
fn field(text: &str, name: &str) -> u64 {
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' ')?.parse().ok()).unwrap_or(0)
}

/// Finds a container's cgroup in `/proc/<pid>/cgroup` of one of its processes. Runtimes put the id into the cgroup's name. The
/// process may have moved to a cgroup below it.
pub(crate) fn container_cgroup(memberships: &str, id: &str) -> Option<PathBuf> {
    let mut paths = memberships.lines().filter_map(|line| line.splitn(3, ':').nth(2));
    paths.find_map(|path| Some(Path::new(path).ancestors().filter(|path| path.to_string_lossy().contains(id)).last()?.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const V1: &[(&str, &str)] = &[
        ("cpuacct/pod/cpuacct.usage", "30000000\n"),
        ("cpuacct/pod/cpuacct.stat", "user 1\nsystem 2\n"),
        ("cpu/pod/cpu.stat", "nr_periods 9\nnr_throttled 4\nthrottled_time 5000\n"),
        ("cpu/pod/cpu.cfs_quota_us", "50000\n"),
        ("cpu/pod/cpu.cfs_period_us", "100000\n"),
        ("memory/pod/memory.usage_in_bytes", "1000\n"),
        ("memory/pod/memory.limit_in_bytes", "9223372036854771712\n"),
        (
            "memory/pod/memory.stat",
            "rss 1\ntotal_cache 400\ntotal_rss_huge 1\ntotal_rss 500\ntotal_pgfault 7\ntotal_pgmajfault 2\ntotal_inactive_file 300\n",
        ),
        ("pids/pod/pids.current", "3\n"),
    ];
    const V2: &[(&str, &str)] = &[
        ("cgroup.controllers", "cpu memory pids\n"),
        (
            "pod/cpu.stat",
            "usage_usec 30000\nuser_usec 10000\nsystem_usec 20000\nnr_periods 9\nnr_throttled 4\nthrottled_usec 5\n",
        ),
        ("pod/cpu.max", "50000 100000\n"),
        ("pod/memory.current", "1000\n"),
        ("pod/memory.max", "max\n"),
        ("pod/memory.stat", "anon 500\nfile_mapped 1\nfile 400\ninactive_file 300\npgfault 7\npgmajfault 2\n"),
        ("pod/pids.current", "3\n"),
    ];

    #[test]
    fn both_versions_give_the_same_numbers() {
        for files in [V1, V2] {
            let dir = tempfile::tempdir().unwrap();
            for (name, text) in files {
                let path = dir.path().join(name);
                fs::create_dir_all(path.parent().unwrap()).unwrap();
                fs::write(path, text).unwrap();
            }
            let cgroups = Cgroups::at(dir.path());
            let pod = Path::new("/pod");
            assert_eq!((cgroups.cpu_ns(pod), cgroups.threads(pod)), (Some(30_000_000), Some(3)));
            let cpu = cgroups.cpu_details(pod).unwrap();
            assert_eq!([cpu.user_ns, cpu.system_ns, cpu.throttled_ns], [10_000_000, 20_000_000, 5000]);
            assert_eq!((cpu.periods, cpu.throttled_periods, cpu.quota_us, cpu.period_us), (9, 4, Some(50_000), 100_000));
            let memory = cgroups.memory(pod).unwrap();
            assert_eq!(
                [memory.usage_bytes, memory.working_set_bytes, memory.rss_bytes, memory.cache_bytes],
                [1000, 700, 500, 400]
            );
            assert_eq!((memory.page_faults, memory.major_page_faults, memory.limit_bytes), (7, 2, None));
            assert_eq!(cgroups.cpu_ns(Path::new("/gone")), None);
        }
    }

    #[test]
    fn a_containers_cgroup_is_the_highest_with_its_id() {
        for (memberships, expected) in [
            ("5:rdma:/\n4:cpu,cpuacct:/burstable/pod1/abc\n", Some("/burstable/pod1/abc")),
            ("0::/pod1.slice/cri-containerd-abc.scope/abc/init.scope\n", Some("/pod1.slice/cri-containerd-abc.scope")),
            ("0::/user.slice\n", None),
        ] {
            assert_eq!(container_cgroup(memberships, "abc"), expected.map(PathBuf::from));
        }
    }
}
