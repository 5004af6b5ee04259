//! Creates the namespaces that all containers of a pod share, and sets their kernel parameters.

use std::{
    fs::{self, File},
    io,
};

use nix::{
    sched::{CloneFlags, setns, unshare},
    unistd::{Gid, Pid, Uid, pause, sethostname, setresgid, setresuid},
};

use crate::{
    embedded::{
        child,
        failure::{LaunchContext, LaunchError},
    },
    runtime::{IdRange, SandboxConfig},
    sysctl::{self, Namespace},
};

/// The kernel's largest group number.
const MAX_GROUP: u32 = 0x7fff_ffff;

/// Moves this process into the pod's network, host name and IPC namespaces. Returns the pod's user namespace, if it has one.
pub fn enter(config: &SandboxConfig) -> Result<Option<File>, LaunchError> {
    let mut shared = CloneFlags::empty();
    shared.set(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWUTS, !config.host_network);
    shared.set(CloneFlags::CLONE_NEWIPC, !config.host_ipc);
    let Some(ids) = config.user_namespace else {
        unshare(shared).step("create the pod's namespaces")?;
        configure(config)?;
        return Ok(None);
    };
    let users = enter_with_user_namespace(shared, ids)?;
    // Only the pod's own root may change the parameters of its IPC namespace.
    let configured = child::fork(|report| {
        let root = (Uid::from_raw(0), Gid::from_raw(0));
        setns(&users, CloneFlags::CLONE_NEWUSER)
            .and_then(|()| setresgid(root.1, root.1, root.1))
            .and_then(|()| setresuid(root.0, root.0, root.0))
            .step("become the pod's root")?;
        configure(config)?;
        report.succeed();
        Ok(())
    });
    child::end(configured?.succeeded()?);
    Ok(Some(users))
}

/// A child creates all namespaces, so that they belong to the user namespace. This process joins the others and keeps its
/// privileges.
fn enter_with_user_namespace(shared: CloneFlags, ids: IdRange) -> Result<File, LaunchError> {
    let holder = child::fork(|report| {
        unshare(CloneFlags::CLONE_NEWUSER | shared).step("create the pod's user namespace (sysctl user.max_user_namespaces)")?;
        report.succeed();
        report.close();
        loop {
            pause();
        }
    });
    let holder = holder?.succeeded()?;
    let joined = join(holder, ids);
    child::end(holder);
    joined.step("enter the pod's namespaces")
}

fn join(holder: Pid, ids: IdRange) -> io::Result<File> {
    for map in ["uid_map", "gid_map"] {
        fs::write(format!("/proc/{holder}/{map}"), format!("0 {} {}", ids.first, ids.length))?;
    }
    for namespace in ["net", "uts", "ipc"] {
        setns(File::open(format!("/proc/{holder}/ns/{namespace}"))?, CloneFlags::empty())?;
    }
    File::open(format!("/proc/{holder}/ns/user"))
}

fn configure(config: &SandboxConfig) -> Result<(), LaunchError> {
    if !config.host_network {
        sethostname(&config.hostname).step("set the host name")?;
        // As in containerd 2 and Docker: in its own network, every user may listen on every port and ping.
        let last_group = config.user_namespace.map_or(MAX_GROUP, |ids| ids.length - 1);
        set_parameter("net.ipv4.ip_unprivileged_port_start", "0")?;
        set_parameter("net.ipv4.ping_group_range", &format!("0 {last_group}"))?;
    }
    // The range of local ports may not start below the first unprivileged port, so it comes after the default above.
    for (name, value) in &config.sysctls {
        let name = sysctl::normalize(name);
        let is_own = match Namespace::of(&name) {
            Some(Namespace::Ipc) => !config.host_ipc,
            Some(Namespace::Net) => !config.host_network,
            None => false,
        };
        if !is_own || sysctl::file(&name).contains("..") {
            return Err(LaunchError::SysctlNotNamespaced { name: name.clone() });
        }
        set_parameter(&name, value)?;
    }
    Ok(())
}

fn set_parameter(name: &str, value: &str) -> Result<(), LaunchError> {
    fs::write(format!("/proc/sys/{}", sysctl::file(name)), value).step(format_args!("set sysctl {name} to {value:?}"))
}
