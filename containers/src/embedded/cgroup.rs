//! What the agent and the shim do with cgroups themselves, on v1, hybrid and v2: kill and remove trees, set the limits of pods,
//! and count the processes that the kernel killed for lack of memory. libcontainer sets the first limits of containers.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::OnceLock,
    time::Duration,
};

use nix::{
    sys::signal::{Signal, kill},
    unistd::Pid,
};

#[derive(Clone, Debug, PartialEq, Eq)]
enum Version {
    /// The hierarchy's controllers.
    V1(Vec<String>),
    V2,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Hierarchy {
    mount_point: PathBuf,
    version: Version,
}

const KILL_ATTEMPTS: u32 = 100;
const REMOVE_ATTEMPTS: u32 = 50;
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Kills every process in the cgroup and below it, in all hierarchies, and waits until none is left.
pub fn kill_all(path: &Path) -> io::Result<()> {
    let folders = existing_folders(path)?;
    for _ in 0..KILL_ATTEMPTS {
        let mut found = false;
        for folder in &folders {
            found |= kill_tree(folder)?;
        }
        if !found {
            return Ok(());
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
    Err(io::Error::new(io::ErrorKind::TimedOut, format!("processes in cgroup {} do not exit", path.display())))
}

/// Removes the cgroup and those below it from all hierarchies. No process may be left in them.
pub fn remove(path: &Path) -> io::Result<()> {
    for folder in existing_folders(path)? {
        remove_tree(&folder)?;
    }
    Ok(())
}

/// Removes the cgroup from each hierarchy in which it exists and is empty.
pub fn remove_if_empty(path: &Path) -> io::Result<()> {
    for folder in existing_folders(path)? {
        drop(fs::remove_dir(folder));
    }
    Ok(())
}

/// Moves the process into the cgroup, in all hierarchies. The process stays where it was in a hierarchy that refuses the move.
pub fn add_process(path: &Path, process: i32) -> io::Result<()> {
    for hierarchy in hierarchies()? {
        if matches!(&hierarchy.version, Version::V1(controllers) if controllers.iter().any(|name| name == "cpuset")) {
            continue;
        }
        let folder = folder_in(&hierarchy.mount_point, path);
        if fs::create_dir_all(&folder).is_ok() {
            drop(fs::write(folder.join("cgroup.procs"), process.to_string()));
        }
    }
    Ok(())
}

/// How many processes of the cgroup the kernel has killed for lack of memory.
pub fn count_oom_kills(path: &Path) -> u64 {
    let Ok(hierarchies) = hierarchies() else { return 0 };
    let count = |hierarchy: &Hierarchy| {
        let file = match &hierarchy.version {
            Version::V1(controllers) if controllers.iter().any(|name| name == "memory") => "memory.oom_control",
            Version::V1(_) => return None,
            Version::V2 => "memory.events",
        };
        let text = fs::read_to_string(folder_in(&hierarchy.mount_point, path).join(file)).ok()?;
        text.lines().find_map(|line| line.strip_prefix("oom_kill ")?.trim().parse::<u64>().ok())
    };
    hierarchies.iter().filter_map(count).max().unwrap_or(0)
}

/// Whether the machine has only cgroup v2.
pub fn is_unified() -> bool {
    hierarchies().is_ok_and(|hierarchies| hierarchies.iter().all(|hierarchy| hierarchy.version == Version::V2))
}

/// Whether swap can be limited together with memory.
pub fn limits_swap() -> bool {
    hierarchies().is_ok_and(|hierarchies| {
        hierarchies.iter().any(|hierarchy| hierarchy.mount_point.join("memory.memsw.limit_in_bytes").exists())
    })
}

/// The controllers of cgroup v1 on this machine in which programs look for their limits.
pub fn readable_controllers() -> Vec<&'static str> {
    let is_mounted = |name: &&str| Path::new("/sys/fs/cgroup").join(name).join("tasks").exists();
    ["cpu", "cpuacct", "cpuset", "memory", "pids"].into_iter().filter(is_mounted).collect()
}

/// A limit of a cgroup, in the unit of cgroup v1.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    /// 1024 is the weight of one processor.
    CpuShares(u64),
    /// CPU time in each 100 ms.
    CpuQuotaUs(i64),
    MemoryBytes(i64),
}

/// Sets a limit of the cgroup, and creates the cgroup if needed. Does nothing on a machine without the controller.
pub fn set_limit(path: &Path, limit: Limit) -> io::Result<()> {
    for hierarchy in hierarchies()? {
        let Some((controller, file, text)) = limit_file(&hierarchy.version, limit) else { continue };
        let folder = folder_in(&hierarchy.mount_point, path);
        fs::create_dir_all(&folder)?;
        if hierarchy.version == Version::V2 {
            enable_controller(&hierarchy.mount_point, path, controller);
        }
        let file = folder.join(file);
        // On a hybrid machine the controllers are in the v1 hierarchies, so the v2 hierarchy may lack the file.
        if hierarchy.version != Version::V2 || file.exists() {
            fs::write(file, text)?;
        }
    }
    Ok(())
}

/// Changes a limit of a container's cgroup. Does nothing if the cgroup is gone.
pub fn change_container_limit(path: &Path, limit: Limit) -> io::Result<()> {
    hierarchies()?.iter().try_for_each(|hierarchy| change_in(hierarchy, path, limit))
}

fn change_in(hierarchy: &Hierarchy, path: &Path, limit: Limit) -> io::Result<()> {
    let Some((_, file, text)) = limit_file(&hierarchy.version, limit) else { return Ok(()) };
    let folder = folder_in(&hierarchy.mount_point, path);
    let write = |file: &str| if folder.join(file).exists() { fs::write(folder.join(file), &text) } else { Ok(()) };
    if !matches!(limit, Limit::MemoryBytes(_)) {
        return write(file);
    }
    // On v1, the limit of memory and swap together is never below that of memory. So it rises first and falls last.
    let with_swap = || write("memory.memsw.limit_in_bytes");
    let raised = with_swap();
    write(file)?;
    raised.or_else(|_| with_swap())
}

/// The controller of a limit, its file and the text to write. `None` if the hierarchy does not have the controller.
fn limit_file(version: &Version, limit: Limit) -> Option<(&'static str, &'static str, String)> {
    let controller = match limit {
        Limit::CpuShares(_) | Limit::CpuQuotaUs(_) => "cpu",
        Limit::MemoryBytes(_) => "memory",
    };
    let (file, text) = match (version, limit) {
        (Version::V1(controllers), _) if !controllers.iter().any(|name| name == controller) => return None,
        (Version::V1(_), Limit::CpuShares(shares)) => ("cpu.shares", shares.to_string()),
        (Version::V1(_), Limit::CpuQuotaUs(quota)) => ("cpu.cfs_quota_us", quota.to_string()),
        (Version::V1(_), Limit::MemoryBytes(bytes)) => ("memory.limit_in_bytes", bytes.to_string()),
        // Maps 2…262144 to 1…10000 (KEP-2254).
        (Version::V2, Limit::CpuShares(shares)) => {
            ("cpu.weight", (1 + shares.clamp(2, 262_144).saturating_sub(2) * 9999 / 262_142).to_string())
        }
        (Version::V2, Limit::CpuQuotaUs(quota)) => ("cpu.max", format!("{quota} 100000")),
        (Version::V2, Limit::MemoryBytes(bytes)) => ("memory.max", bytes.to_string()),
    };
    Some((controller, file, text))
}

/// Enables a controller in every cgroup from the root to the path. If the kernel does not allow it, the controller's file will be
/// missing.
fn enable_controller(mount_point: &Path, path: &Path, controller: &str) {
    let mut folder = mount_point.to_owned();
    for part in path.strip_prefix("/").unwrap_or(path).components() {
        drop(fs::write(folder.join("cgroup.subtree_control"), format!("+{controller}")));
        folder.push(part);
    }
}

/// Read once, because the table of mounts grows with each pod.
fn hierarchies() -> io::Result<&'static [Hierarchy]> {
    static HIERARCHIES: OnceLock<Vec<Hierarchy>> = OnceLock::new();
    if let Some(known) = HIERARCHIES.get() {
        return Ok(known);
    }
    let mountinfo = fs::read_to_string("/proc/self/mountinfo")?;
    Ok(HIERARCHIES.get_or_init(|| parse_mounts(&mountinfo)))
}

/// The cgroup hierarchies below `/sys/fs/cgroup`, from the text of `mountinfo` (proc_pid_mountinfo(5)).
fn parse_mounts(mountinfo: &str) -> Vec<Hierarchy> {
    let parse = |line: &str| {
        let (mount, file_system) = line.split_once(" - ")?;
        let mount_point = PathBuf::from(mount.split(' ').nth(4)?);
        let mut fields = file_system.split(' ');
        let version = match fields.next()? {
            "cgroup2" => Version::V2,
            "cgroup" => Version::V1(fields.nth(1)?.split(',').map(str::to_owned).collect()),
            _ => return None,
        };
        mount_point.starts_with("/sys/fs/cgroup").then_some(Hierarchy { mount_point, version })
    };
    let mut found: Vec<Hierarchy> = mountinfo.lines().filter_map(parse).collect();
    found.dedup_by(|one, other| one.mount_point == other.mount_point);
    found
}

fn folder_in(mount_point: &Path, path: &Path) -> PathBuf {
    mount_point.join(path.strip_prefix("/").unwrap_or(path))
}

fn existing_folders(path: &Path) -> io::Result<Vec<PathBuf>> {
    assert!(path.components().count() > 1, "the root cgroup is never killed or removed");
    let folders = hierarchies()?.iter().map(|hierarchy| folder_in(&hierarchy.mount_point, path));
    Ok(folders.filter(|folder| folder.is_dir()).collect())
}

/// Sends SIGKILL to every process in the tree. Returns whether it found one.
fn kill_tree(folder: &Path) -> io::Result<bool> {
    let mut found = false;
    for child in children(folder)? {
        found |= kill_tree(&child)?;
    }
    let processes = match fs::read_to_string(folder.join("cgroup.procs")) {
        Ok(processes) => processes,
        Err(error) if is_gone(&error) => return Ok(found),
        Err(error) => return Err(error),
    };
    for process in processes.lines().filter_map(|line| line.parse::<i32>().ok()) {
        if process == 0 {
            continue;
        }
        found = true;
        let _ = kill(Pid::from_raw(process), Signal::SIGKILL);
    }
    Ok(found)
}

fn remove_tree(folder: &Path) -> io::Result<()> {
    for child in children(folder)? {
        remove_tree(&child)?;
    }
    let mut attempts = 0;
    loop {
        match fs::remove_dir(folder) {
            Ok(()) => return Ok(()),
            Err(error) if is_gone(&error) => return Ok(()),
            Err(error) if error.raw_os_error() == Some(nix::errno::Errno::EBUSY as i32) && attempts < REMOVE_ATTEMPTS => {
                attempts += 1
            }
            Err(error) => return Err(error),
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

fn children(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let list = match fs::read_dir(folder) {
        Ok(list) => list,
        Err(error) if is_gone(&error) => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut folders = Vec::new();
    for entry in list {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            folders.push(entry.path());
        }
    }
    Ok(folders)
}

fn is_gone(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(nix::errno::Errno::ENODEV as i32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_hierarchy_has_its_own_files_for_limits() {
        let v1 = |names: &[&str]| Version::V1(names.iter().map(|name| (*name).to_owned()).collect());
        for (version, limit, expected) in [
            (v1(&["rw", "cpu"]), Limit::CpuShares(512), Some(("cpu", "cpu.shares", "512"))),
            (v1(&["rw", "cpuset"]), Limit::CpuShares(512), None),
            (v1(&["rw", "memory"]), Limit::MemoryBytes(7), Some(("memory", "memory.limit_in_bytes", "7"))),
            (Version::V2, Limit::CpuShares(2), Some(("cpu", "cpu.weight", "1"))),
            (Version::V2, Limit::CpuShares(1024), Some(("cpu", "cpu.weight", "39"))),
            (Version::V2, Limit::CpuShares(262_144), Some(("cpu", "cpu.weight", "10000"))),
            (Version::V2, Limit::CpuQuotaUs(50_000), Some(("cpu", "cpu.max", "50000 100000"))),
        ] {
            let expected = expected.map(|(controller, file, text)| (controller, file, text.to_owned()));
            assert_eq!(limit_file(&version, limit), expected);
        }
    }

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

    #[test]
    fn on_cgroup_v2_only_existing_limits_of_a_container_are_changed() {
        let root = tempfile::tempdir().unwrap();
        let folder = root.path().join("c");
        fs::create_dir(&folder).unwrap();
        let hierarchy = Hierarchy { mount_point: root.path().to_owned(), version: Version::V2 };
        for (limit, file, expected) in [(Limit::MemoryBytes(7), "memory.max", "7"), (Limit::CpuQuotaUs(9), "cpu.max", "9 100000")]
        {
            fs::write(folder.join(file), "max").unwrap();
            change_in(&hierarchy, Path::new("/c"), limit).unwrap();
            change_in(&hierarchy, Path::new("/gone"), limit).unwrap();
            assert_eq!(fs::read_to_string(folder.join(file)).unwrap(), expected);
        }
        assert_eq!([root.path(), &folder].map(|folder| fs::read_dir(folder).unwrap().count()), [1, 2]);
    }
}
