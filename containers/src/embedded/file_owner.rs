//! Creates files as the root user of a pod's user namespace.

use nix::unistd::{Gid, Uid, setfsgid, setfsuid};
use rustix::thread::{CapabilitySets, capabilities, set_capabilities};

use super::failure::{LaunchContext, LaunchError};

/// Runs `work` so that its new files belong to this user and group. It keeps the privileges of the machine's root.
pub fn creating_files_as<T>(id: u32, work: impl FnOnce() -> Result<T, LaunchError>) -> Result<T, LaunchError> {
    if id == 0 {
        return work();
    }
    switch_to(id)?;
    let result = work();
    switch_to(0)?;
    result
}

fn switch_to(id: u32) -> Result<(), LaunchError> {
    setfsuid(Uid::from_raw(id));
    setfsgid(Gid::from_raw(id));
    // The change has cleared the capabilities that concern files (capabilities(7)).
    let own = capabilities(None).step("read the capabilities")?;
    set_capabilities(None, CapabilitySets { effective: own.permitted, ..own }).step("keep the capabilities")
}
