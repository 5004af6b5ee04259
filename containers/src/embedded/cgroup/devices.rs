//! Which devices a container may use. v1 has a controller for that. v2 asks a program.

use std::{
    fs::{self, File},
    io,
    os::fd::{AsFd, OwnedFd},
    path::Path,
    sync::OnceLock,
};

use nix::sys::resource::{RLIM_INFINITY, Resource, getrlimit, setrlimit};
use serde::Deserialize;

use super::{
    device_program::{Permission, compile},
    hierarchy::{Hierarchy, hierarchies, is_unified},
};
use crate::embedded::kernel;

/// A rule of the runtime specification. Only the first rule of a list denies, and it denies everything.
#[derive(Clone, Debug, Deserialize)]
pub struct DeviceRule {
    allow: bool,
    #[serde(flatten)]
    permission: Permission,
}

/// Whether the kernel can keep a container from the machine's devices.
pub fn filters_devices() -> bool {
    static FILTERS: OnceLock<bool> = OnceLock::new();
    *FILTERS.get_or_init(|| if is_unified() { load(&[]).is_ok() } else { v1_hierarchy().is_some() })
}

/// Applies the rules to a new cgroup, if [`filters_devices`].
pub fn restrict_devices(path: &Path, rules: &[DeviceRule]) -> io::Result<()> {
    if rules.iter().all(|rule| rule.allow) || !filters_devices() {
        return Ok(());
    }
    let allowed: Vec<&Permission> = rules.iter().filter(|rule| rule.allow).map(|rule| &rule.permission).collect();
    if let Some(hierarchy) = v1_hierarchy() {
        let dir = hierarchy.dir(path);
        fs::write(dir.join("devices.deny"), "a")?;
        for permission in &allowed {
            fs::write(dir.join("devices.allow"), permission.to_string())?;
        }
        return Ok(());
    }
    let program = load(&allowed)?;
    for hierarchy in hierarchies()? {
        kernel::attach_device_program(File::open(hierarchy.dir(path))?.as_fd(), program.as_fd())?;
    }
    Ok(())
}

fn v1_hierarchy() -> Option<&'static Hierarchy> {
    hierarchies().ok()?.iter().find(|hierarchy| hierarchy.has_v1_controller("devices"))
}

fn load(allowed: &[&Permission]) -> io::Result<OwnedFd> {
    // Before Linux 5.11, all programs of root together count as locked memory of the process that loads one.
    let (soft, hard) = getrlimit(Resource::RLIMIT_MEMLOCK)?;
    let is_raised = setrlimit(Resource::RLIMIT_MEMLOCK, RLIM_INFINITY, RLIM_INFINITY).is_ok();
    let program = kernel::load_device_program(&compile(allowed));
    if is_raised {
        setrlimit(Resource::RLIMIT_MEMLOCK, soft, hard)?;
    }
    program
}
