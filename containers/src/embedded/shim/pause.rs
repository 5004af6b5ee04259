//! The first process of a process namespace that the containers of a pod share.

use std::{
    fs, io,
    path::Path,
    process::{Command, Stdio},
};

use nix::{
    mount::{MntFlags, MsFlags, mount, umount2},
    sched::{CloneFlags, setns, unshare},
    sys::prctl,
    unistd::{chdir, pause, pivot_root},
};
use rustix::{
    process::{WaitOptions, wait},
    thread::{CapabilitySet, CapabilitySets, set_capabilities},
};

use crate::embedded::signals;

/// The argument that starts the shim's program as this process.
pub const ARGUMENT: &str = "pause";

/// Starts the first process of a process namespace that the pod's containers share.
pub fn start(dir: &Path) -> io::Result<i32> {
    let own_namespace = fs::File::open("/proc/self/ns/pid")?;
    let mut arguments: Vec<_> = std::env::args_os().skip(1).collect();
    arguments.pop();
    unshare(CloneFlags::CLONE_NEWPID)?;
    // The child must not inherit standard output: the agent waits until every process has closed it.
    let child = Command::new("/proc/self/exe")
        .args(arguments)
        .arg(ARGUMENT)
        .arg(dir.join("pause"))
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn();
    // The next children are in this process's own namespace again.
    setns(&own_namespace, CloneFlags::CLONE_NEWPID)?;
    i32::try_from(child?.id()).map_err(io::Error::other)
}

/// Runs as the first process of a shared process namespace. It sees no file of the machine and reaps orphans.
pub fn run(empty: &Path) -> io::Result<()> {
    prctl::set_name(c"pause")?;
    prctl::set_dumpable(false)?;
    unshare(CloneFlags::CLONE_NEWNS)?;
    mount(None::<&str>, "/", None::<&str>, MsFlags::MS_REC | MsFlags::MS_PRIVATE, None::<&str>)?;
    fs::create_dir_all(empty)?;
    mount(Some("pause"), empty, Some("tmpfs"), MsFlags::empty(), Some("size=4096"))?;
    chdir(empty)?;
    pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    chdir("/")?;
    let none = CapabilitySet::empty();
    set_capabilities(None, CapabilitySets { effective: none, permitted: none, inheritable: none })?;
    signals::restore()?;
    signals::wake_on_child()?;
    loop {
        while matches!(wait(WaitOptions::NOHANG), Ok(Some(_))) {}
        pause();
    }
}
