//! The cgroup hierarchies of the machine.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::OnceLock,
};

pub const MOUNT_POINT: &str = "/sys/fs/cgroup";
/// The controllers of v2 that limit or count something of a container.
const V2_CONTROLLERS: [&str; 6] = ["cpu", "cpuset", "hugetlb", "io", "memory", "pids"];

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Version {
    /// The hierarchy's controllers.
    V1(Vec<String>),
    V2,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hierarchy {
    pub mount_point: PathBuf,
    pub version: Version,
}

impl Hierarchy {
    pub fn dir(&self, cgroup: &Path) -> PathBuf {
        self.mount_point.join(cgroup.strip_prefix("/").unwrap_or(cgroup))
    }

    pub fn has_v1_controller(&self, name: &str) -> bool {
        matches!(&self.version, Version::V1(controllers) if controllers.iter().any(|controller| controller == name))
    }

    /// Creates the cgroup and those above it, ready to take a process.
    pub fn create(&self, cgroup: &Path) -> io::Result<()> {
        fs::create_dir_all(self.dir(cgroup))?;
        let mut parent = self.mount_point.clone();
        for part in cgroup.strip_prefix("/").unwrap_or(cgroup).components() {
            let child = parent.join(part);
            if self.version == Version::V2 {
                enable_controllers(&parent)?;
            } else if self.has_v1_controller("cpuset") {
                inherit_cpus(&parent, &child)?;
            }
            parent = child;
        }
        Ok(())
    }

    pub fn enter(&self, cgroup: &Path) -> io::Result<()> {
        // A thread that moves itself takes no lock of the whole machine.
        let file = if self.version == Version::V2 { "cgroup.procs" } else { "tasks" };
        fs::write(self.dir(cgroup).join(file), "0")
    }
}

/// Gives the cgroup's children its controllers. Where the kernel refuses one, the children lack its files.
fn enable_controllers(dir: &Path) -> io::Result<()> {
    let available = fs::read_to_string(dir.join("cgroup.controllers"))?;
    let file = dir.join("cgroup.subtree_control");
    let enabled = fs::read_to_string(&file)?;
    for controller in available.split_whitespace().filter(|name| V2_CONTROLLERS.contains(name)) {
        if !enabled.split_whitespace().any(|name| name == controller) {
            drop(fs::write(&file, format!("+{controller}")));
        }
    }
    Ok(())
}

/// A new cpuset of v1 has no CPUs and no memory, and takes no process.
fn inherit_cpus(parent: &Path, child: &Path) -> io::Result<()> {
    for file in ["cpuset.cpus", "cpuset.mems"] {
        if fs::read_to_string(child.join(file))?.trim().is_empty() {
            fs::write(child.join(file), fs::read(parent.join(file))?)?;
        }
    }
    Ok(())
}

/// Whether the machine has only cgroup v2.
pub fn is_unified() -> bool {
    crate::machine::has_unified_cgroups()
}

/// Read once, because the table of mounts grows with each pod.
pub fn hierarchies() -> io::Result<&'static [Hierarchy]> {
    static HIERARCHIES: OnceLock<Vec<Hierarchy>> = OnceLock::new();
    if let Some(known) = HIERARCHIES.get() {
        return Ok(known);
    }
    let mountinfo = fs::read_to_string("/proc/self/mountinfo")?;
    let mut found = parse_mounts(&mountinfo);
    // The table also lists mounts that others hide.
    found.retain(|hierarchy| hierarchy.mount_point.join("cgroup.procs").exists());
    Ok(HIERARCHIES.get_or_init(|| found))
}

/// The cgroup hierarchies below `/sys/fs/cgroup`, from the text of `mountinfo` (proc_pid_mountinfo(5)).
fn parse_mounts(mountinfo: &str) -> Vec<Hierarchy> {
    let mut found: Vec<Hierarchy> = mountinfo.lines().filter_map(parse_mount).collect();
    // A hierarchy is listed again if a second `/sys` lies over the first.
    found.sort_by(|one, other| one.mount_point.cmp(&other.mount_point));
    found.dedup_by(|one, other| one.mount_point == other.mount_point);
    found
}

/// Parses a line of `mountinfo`. `None` if it is not one of the machine's cgroup hierarchies.
fn parse_mount(line: &str) -> Option<Hierarchy> {
    let (mount, file_system) = line.split_once(" - ")?;
    let mount_point = PathBuf::from(mount.split(' ').nth(4)?);
    let mut fields = file_system.split(' ');
    let version = match fields.next()? {
        "cgroup2" => Version::V2,
        "cgroup" => Version::V1(fields.nth(1)?.split(',').map(str::to_owned).collect()),
        _ => return None,
    };
    mount_point.starts_with(MOUNT_POINT).then_some(Hierarchy { mount_point, version })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hierarchies_are_read_from_mountinfo() {
        let hybrid = "\
30 23 0:26 / /sys/fs/cgroup rw,relatime - tmpfs tmpfs rw,mode=755
31 30 0:27 / /sys/fs/cgroup/cpu,cpuacct rw,relatime shared:9 - cgroup cgroup rw,cpu,cpuacct
32 30 0:28 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw
33 23 0:29 / /mnt/elsewhere rw - cgroup cgroup rw,memory
";
        let found = parse_mounts(hybrid);
        assert_eq!(found.len(), 2);
        assert_eq!(found[0].mount_point, Path::new("/sys/fs/cgroup/cpu,cpuacct"));
        assert_eq!(found[0].version, Version::V1(["rw", "cpu", "cpuacct"].map(str::to_owned).to_vec()));
        assert_eq!(found[1].version, Version::V2);

        let unified = parse_mounts("30 23 0:26 / /sys/fs/cgroup rw,nosuid shared:4 - cgroup2 cgroup2 rw,nsdelegate\n");
        assert_eq!(unified, [Hierarchy { mount_point: "/sys/fs/cgroup".into(), version: Version::V2 }]);
    }
}
