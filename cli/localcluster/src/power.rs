//! Simulates a power failure of a node. Its containers outlive its agent, so they must be killed separately.

use std::{ffi::OsStr, fs, os::unix::ffi::OsStrExt, path::Path};

use anyhow::{Context, Result};
use nix::sys::signal::Signal;
use trireme_containers::embedded::cgroup_root;

use crate::{layout::Layout, process::ProcessId};

/// The sub-commands of the processes that outlive an agent, and have a path in its directory among their arguments.
const HELPERS: [&str; 2] = [trireme_containers::embedded::SHIM, "serve-gateway"];

/// Kills every container of the node, their shims, and the gateway. The node's agent must be dead, or it starts them again.
pub fn cut(layout: &Layout, name: &str) -> Result<()> {
    let data_dir = layout.process(name);
    let cgroup = cgroup_root(&data_dir, name);
    // A process may fork while it is killed, so repeat until none is left.
    loop {
        let found = processes(|pid| is_helper(pid, &data_dir) || is_in_cgroup(pid, &cgroup))?;
        if found.is_empty() {
            // Only for the provider `local`. A full disk must not keep a machine on.
            let _ = fs::write(layout.powered_off(name), "");
            return Ok(());
        }
        for process in found {
            process.signal(Signal::SIGKILL)?;
        }
        std::thread::sleep(std::time::Duration::from_millis(5));
    }
}

/// The processes of this machine for which `matches` is true, without zombies.
fn processes(matches: impl Fn(i32) -> bool) -> Result<Vec<ProcessId>> {
    let entries = fs::read_dir("/proc").context("cannot list /proc")?;
    let pids = entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    Ok(pids.filter(|pid| matches(*pid)).filter_map(ProcessId::from_pid).filter(ProcessId::is_running).collect())
}

fn is_helper(pid: i32, data_dir: &Path) -> bool {
    let Ok(command) = fs::read(format!("/proc/{pid}/cmdline")) else { return false };
    let mut arguments = command.split(|byte| *byte == 0);
    let second = arguments.nth(1);
    HELPERS.iter().any(|helper| second == Some(helper.as_bytes())) && arguments.any(|argument| lies_in(argument, data_dir))
}

/// Whether a command-line argument is a path in `dir`. `node-11` is not in `node-1`.
fn lies_in(argument: &[u8], dir: &Path) -> bool {
    Path::new(OsStr::from_bytes(argument)).starts_with(dir)
}

/// Whether one of the process's cgroups is `cgroup` or below it.
///
/// `/proc/<pid>/cgroup` has a line `id:controllers:path` for each hierarchy.
fn is_in_cgroup(pid: i32, cgroup: &Path) -> bool {
    let Ok(text) = fs::read_to_string(format!("/proc/{pid}/cgroup")) else { return false };
    text.lines().filter_map(|line| line.splitn(3, ':').nth(2)).any(|path| Path::new(path).starts_with(cgroup))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_does_not_own_the_shims_of_a_node_with_a_longer_name() {
        let dir = Path::new("/data/processes/node-1");
        assert!(lies_in(b"/data/processes/node-1/runtime/sandboxes/x", dir));
        assert!(!lies_in(b"/data/processes/node-11/runtime/sandboxes/x", dir));
    }
}
