//! What the machine's kernel offers to containers, whichever runtime starts them.

use std::{collections::BTreeMap, fs, path::Path};

const HUGE_PAGES: &str = "/sys/kernel/mm/hugepages";

pub fn has_app_armor() -> bool {
    fs::read_to_string("/sys/module/apparmor/parameters/enabled").is_ok_and(|text| text.starts_with('Y'))
}

/// Whether SELinux has a policy. Without one, every process has the label `kernel`.
pub fn has_selinux() -> bool {
    let label = fs::read_to_string("/proc/self/attr/current").unwrap_or_default();
    Path::new("/sys/fs/selinux/enforce").exists() && label.contains(':')
}

/// Whether the machine has only cgroup v2.
pub fn has_unified_cgroups() -> bool {
    Path::new("/sys/fs/cgroup/cgroup.controllers").exists()
}

/// Whether cgroup v1 can limit swap together with memory.
pub fn has_v1_swap_limit() -> bool {
    Path::new("/sys/fs/cgroup/memory/memory.memsw.limit_in_bytes").exists()
}

/// Whether cgroup v2 can limit swap. Every cgroup but the root has the file then.
pub fn has_v2_swap_limit() -> bool {
    fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten().any(|cgroup| cgroup.path().join("memory.swap.max").exists())
}

/// The major and the minor number of the kernel's version.
pub fn kernel_version() -> (u32, u32) {
    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map(|number| number.parse().unwrap_or(0));
    (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0))
}

/// The bytes that are set aside as huge pages, by the size of a page in bytes.
pub fn huge_pages() -> BTreeMap<u64, u64> {
    fs::read_dir(HUGE_PAGES).into_iter().flatten().flatten().filter_map(read_huge_pages).collect()
}

/// The size of one page and of all pages together, in bytes.
fn read_huge_pages(dir: fs::DirEntry) -> Option<(u64, u64)> {
    let name = dir.file_name();
    let kibibytes: u64 = name.to_str()?.strip_prefix("hugepages-")?.strip_suffix("kB")?.parse().ok()?;
    let pages: u64 = fs::read_to_string(dir.path().join("nr_hugepages")).ok()?.trim().parse().ok()?;
    Some((kibibytes * 1024, pages * kibibytes * 1024))
}

/// The size of a huge page as the names of cgroup files spell it.
pub fn huge_page_name(size_bytes: u64) -> String {
    match size_bytes.trailing_zeros() {
        30.. => format!("{}GB", size_bytes >> 30),
        20.. => format!("{}MB", size_bytes >> 20),
        _ => format!("{}KB", size_bytes >> 10),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn huge_pages_have_the_names_of_their_cgroup_files() {
        assert_eq!([64 << 10, 2 << 20, 1 << 30].map(super::huge_page_name), ["64KB", "2MB", "1GB"]);
    }
}
