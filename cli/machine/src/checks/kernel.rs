//! Checks of the kernel.

use std::fs::read_to_string;

use super::finding::{Finding, output_of};

/// The first with `openat2`.
const OLDEST_KERNEL: (u32, u32) = (5, 6);
const CONTROLLERS: [&str; 3] = ["cpu", "memory", "pids"];

pub fn version() -> Finding {
    judge_version(read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default().trim())
}

fn judge_version(release: &str) -> Finding {
    let mut numbers = release.split(|letter: char| !letter.is_ascii_digit()).map_while(|number| number.parse().ok());
    let (major, minor) = OLDEST_KERNEL;
    match numbers.next().zip(numbers.next()) {
        Some(found) if found >= OLDEST_KERNEL => Finding::fine("kernel", release),
        _ => Finding::failure("kernel", format!("{release} is too old for a node; install Linux {major}.{minor} or later")),
    }
}

pub fn cgroups() -> Finding {
    match read_to_string("/sys/fs/cgroup/cgroup.controllers") {
        Ok(listed) => judge_controllers("version 2", &listed.split_whitespace().collect::<Vec<_>>()),
        Err(_) => {
            let table = read_to_string("/proc/cgroups").unwrap_or_default();
            // The columns are the name, the hierarchy, the number of cgroups, and whether it is enabled.
            let enabled = table.lines().filter(|line| line.ends_with('1')).filter_map(|line| line.split_whitespace().next());
            judge_controllers("version 1", &enabled.collect::<Vec<_>>())
        }
    }
}

fn judge_controllers(version: &str, enabled: &[&str]) -> Finding {
    match CONTROLLERS.iter().find(|controller| !enabled.contains(controller)) {
        None => Finding::fine("cgroups", version),
        Some(name) => Finding::failure("cgroups", format!("the controller {name} is disabled; boot with `cgroup_enable={name}`")),
    }
}

pub async fn overlay() -> Finding {
    let is_loaded =
        read_to_string("/proc/filesystems").is_ok_and(|listed| listed.split_whitespace().any(|name| name == "overlay"));
    if is_loaded || output_of("modprobe", &["--dry-run", "overlay"]).await.is_some() {
        Finding::fine("overlayfs", "available")
    } else {
        Finding::warning("overlayfs", "not found, and containers need it; install the kernel's module `overlay`")
    }
}

pub async fn clock() -> Finding {
    match output_of("timedatectl", &["show", "--property=NTPSynchronized", "--value"]).await.as_deref() {
        Some("yes") => Finding::fine("clock", "synchronized"),
        Some(_) => Finding::warning("clock", "not synchronized, and certificates depend on it; run `timedatectl set-ntp true`"),
        None => Finding::unknown("clock", "timedatectl does not say whether it is synchronized"),
    }
}

#[cfg(test)]
mod tests {
    use super::{super::Level, *};

    #[test]
    fn an_old_kernel_or_a_missing_controller_is_a_failure() {
        for (release, level) in [
            ("5.14.0-427.el9.x86_64", Level::Fine),
            ("6.1", Level::Fine),
            ("5.4.0-150-generic", Level::Failure),
            ("", Level::Failure),
        ] {
            assert_eq!(judge_version(release).level, level, "{release}");
        }
        assert!(judge_controllers("version 2", &["cpuset", "cpu", "io", "pids"]).message.contains("cgroup_enable=memory"));
    }
}
