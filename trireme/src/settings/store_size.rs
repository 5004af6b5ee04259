//! `--store-size-limit`, and its default from the memory that the master may use.

use std::{fmt, fs, path::Path, str::FromStr};

use serde::{Serialize, Serializer};
use trireme_containers::usage::Cgroups;
use trireme_nodeagent::capacity::machine;
use trireme_primitives::quantity::Quantity;

/// A master needs about three times the size of its objects for the caches and the control loops. The rest is for requests.
const MEMORY_PER_STORED_BYTE: u64 = 5;
/// A new cluster has about 300 KiB. A lower limit is a number whose unit was forgotten.
const MIN_LIMIT_BYTES: i64 = 1 << 20;

#[derive(Clone, Copy, Debug)]
pub struct StoreSizeLimit(Quantity);

impl FromStr for StoreSizeLimit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match Quantity::parse(text) {
            Ok(size) if size.value() >= MIN_LIMIT_BYTES => Ok(Self(size)),
            _ => Err("expected a size of at least 1Mi, such as 500Mi or 2Gi"),
        }
    }
}

impl fmt::Display for StoreSizeLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

impl Serialize for StoreSizeLimit {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

/// The limit of this master: the configured one, or else a share of its memory. `None` if the memory is unknown.
pub fn limit_bytes(configured: Option<StoreSizeLimit>) -> Option<u64> {
    if let Some(StoreSizeLimit(size)) = configured {
        return Some(size.value().unsigned_abs());
    }
    let memberships = fs::read_to_string("/proc/self/cgroup").unwrap_or_default();
    let of_cgroup = cgroup_limit_bytes(&Cgroups::of_machine(), &memberships);
    let of_machine = machine::memory().map(|memory| memory.total);
    Some(of_cgroup.into_iter().chain(of_machine).min()? / MEMORY_PER_STORED_BYTE)
}

/// The lowest memory limit of a process's cgroup and of those above it. `memberships` is its `/proc/<pid>/cgroup`.
fn cgroup_limit_bytes(cgroups: &Cgroups, memberships: &str) -> Option<u64> {
    let controller = if matches!(cgroups, Cgroups::V1(_)) { "memory" } else { "" };
    let own = memberships.lines().find_map(|line| {
        let (_, rest) = line.split_once(':')?;
        let (controllers, path) = rest.split_once(':')?;
        controllers.split(',').any(|name| name == controller).then_some(path)
    })?;
    Path::new(own).ancestors().filter_map(|cgroup| cgroups.memory(cgroup)?.limit_bytes).min()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_is_a_quantity_with_a_plausible_size() {
        let parse = |text: &str| limit_bytes(Some(text.parse().ok()?));
        assert_eq!(["2Gi", "500M", "1048576"].map(parse), [Some(2 << 30), Some(500_000_000), Some(1 << 20)]);
        assert_eq!(["500", "500m", "0", "-1Gi", "2GB", ""].map(parse), [None; 6]);
    }

    #[test]
    fn the_lowest_limit_of_the_cgroup_and_its_parents_counts() {
        let root = tempfile::tempdir().unwrap();
        let v1 = (Cgroups::V1(root.path().to_owned()), "memory", ["memory.usage_in_bytes", "memory.limit_in_bytes"]);
        let v2 = (Cgroups::V2(root.path().to_owned()), "", ["memory.current", "memory.max"]);
        for (cgroups, hierarchy, [usage_file, limit_file]) in [v1, v2] {
            for (cgroup, limit) in [("slice", "1000"), ("slice/service", "2000")] {
                let directory = root.path().join(hierarchy).join(cgroup);
                fs::create_dir_all(&directory).unwrap();
                for (file, text) in [(usage_file, "1"), ("memory.stat", ""), (limit_file, limit)] {
                    fs::write(directory.join(file), text).unwrap();
                }
            }
            let memberships = format!("5:cpu,cpuacct:/other\n4:{hierarchy}:/slice/service\n");
            assert_eq!(cgroup_limit_bytes(&cgroups, &memberships), Some(1000), "{cgroups:?}");
            assert_eq!(cgroup_limit_bytes(&cgroups, &format!("4:{hierarchy}:/other\n")), None);
        }
    }
}
