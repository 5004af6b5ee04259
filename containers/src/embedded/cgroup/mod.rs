//! Cgroups, on v1, hybrid and v2 machines. This file creates, enters, kills and removes them. A cgroup has the same path in every
//! hierarchy.

mod device_program;
mod devices;
mod hierarchy;
mod limits;

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use nix::{
    errno::Errno,
    sys::signal::{Signal, kill},
    unistd::Pid,
};

use self::hierarchy::{Hierarchy, Version, hierarchies};
pub use self::{
    devices::{DeviceRule, filters_devices, restrict_devices},
    hierarchy::{MOUNT_POINT, is_unified},
    limits::{Limit, change_container_limit, set_container_limits, set_limit},
};

const KILL_ATTEMPTS: u32 = 100;
const REMOVE_ATTEMPTS: u32 = 50;
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Creates a container's cgroup in every hierarchy, with all controllers.
pub fn create(path: &Path) -> io::Result<()> {
    for hierarchy in hierarchies()? {
        hierarchy.create(path)?;
    }
    Ok(())
}

/// The name of each v1 hierarchy's mount point, with the cgroup's directory in it.
pub fn v1_dirs(path: &Path) -> io::Result<Vec<(String, PathBuf)>> {
    Ok(hierarchies()?
        .iter()
        .filter(|hierarchy| hierarchy.version != Version::V2)
        .filter_map(|hierarchy| name_and_dir(path, hierarchy))
        .collect())
}

fn name_and_dir(path: &Path, hierarchy: &Hierarchy) -> Option<(String, PathBuf)> {
    Some((hierarchy.mount_point.file_name()?.to_str()?.to_owned(), hierarchy.dir(path)))
}

/// Moves this process, which must have one thread, into a cgroup that exists.
pub fn enter(path: &Path) -> io::Result<()> {
    for hierarchy in hierarchies()? {
        hierarchy.enter(path)?;
    }
    Ok(())
}

/// Like [`enter`]. On v2, a container that has made cgroups of its own, as systemd does, can have no process in its topmost one.
/// This process then joins the container's `first` process.
pub fn enter_beside(path: &Path, first: i32) -> io::Result<()> {
    match enter(path) {
        Err(error) if error.raw_os_error() == Some(Errno::EBUSY as i32) && is_unified() => {
            let cgroups = fs::read_to_string(format!("/proc/{first}/cgroup"))?;
            let inner = cgroups.lines().find_map(|line| line.strip_prefix("0::")).map(Path::new);
            enter(inner.filter(|inner| inner.starts_with(path)).ok_or(error)?)
        }
        entered => entered,
    }
}

/// Creates the cgroup and moves this process into it. The process stays where it was in a hierarchy that refuses that.
pub fn enter_where_possible(path: &Path) -> io::Result<()> {
    for hierarchy in hierarchies()? {
        drop(hierarchy.create(path).and_then(|()| hierarchy.enter(path)));
    }
    Ok(())
}

/// Kills every process in the cgroup and below it, in all hierarchies, and waits until none is left.
pub fn kill_all(path: &Path) -> io::Result<()> {
    let dirs = existing_dirs(path)?;
    for _ in 0..KILL_ATTEMPTS {
        let mut found = false;
        for dir in &dirs {
            found |= kill_tree(dir)?;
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
    for dir in existing_dirs(path)? {
        remove_tree(&dir)?;
    }
    Ok(())
}

/// Removes the cgroup from each hierarchy in which it exists and is empty.
pub fn remove_if_empty(path: &Path) -> io::Result<()> {
    for dir in existing_dirs(path)? {
        drop(fs::remove_dir(dir));
    }
    Ok(())
}

/// How many processes of the cgroup the kernel has killed for lack of memory.
pub fn count_oom_kills(path: &Path) -> u64 {
    let Ok(hierarchies) = hierarchies() else { return 0 };
    hierarchies.iter().filter_map(|hierarchy| oom_kills_in(hierarchy, path)).max().unwrap_or(0)
}

fn oom_kills_in(hierarchy: &Hierarchy, path: &Path) -> Option<u64> {
    let file = match &hierarchy.version {
        Version::V1(_) if hierarchy.has_v1_controller("memory") => "memory.oom_control",
        Version::V1(_) => return None,
        Version::V2 => "memory.events",
    };
    let text = fs::read_to_string(hierarchy.dir(path).join(file)).ok()?;
    text.lines().find_map(|line| line.strip_prefix("oom_kill ")?.trim().parse::<u64>().ok())
}

fn existing_dirs(path: &Path) -> io::Result<Vec<PathBuf>> {
    assert!(path.components().count() > 1, "the root cgroup is never killed or removed");
    let dirs = hierarchies()?.iter().map(|hierarchy| hierarchy.dir(path));
    Ok(dirs.filter(|dir| dir.is_dir()).collect())
}

/// Sends SIGKILL to every process in the tree. Returns whether it found one.
fn kill_tree(dir: &Path) -> io::Result<bool> {
    let mut found = false;
    for child in children(dir)? {
        found |= kill_tree(&child)?;
    }
    let processes = match fs::read_to_string(dir.join("cgroup.procs")) {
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

fn remove_tree(dir: &Path) -> io::Result<()> {
    for child in children(dir)? {
        remove_tree(&child)?;
    }
    let mut attempts = 0;
    loop {
        match fs::remove_dir(dir) {
            Ok(()) => return Ok(()),
            Err(error) if is_gone(&error) => return Ok(()),
            Err(error) if error.raw_os_error() == Some(Errno::EBUSY as i32) && attempts < REMOVE_ATTEMPTS => attempts += 1,
            Err(error) => return Err(error),
        }
        std::thread::sleep(RETRY_INTERVAL);
    }
}

fn children(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let list = match fs::read_dir(dir) {
        Ok(list) => list,
        Err(error) if is_gone(&error) => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let mut dirs = Vec::new();
    for entry in list {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            dirs.push(entry.path());
        }
    }
    Ok(dirs)
}

fn is_gone(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::NotFound || error.raw_os_error() == Some(Errno::ENODEV as i32)
}
