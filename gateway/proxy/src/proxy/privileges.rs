//! Gives up root. The proxy faces the Internet, and needs only to bind ports and to write its own directory.

use std::{io, os::unix::fs::lchown, path::Path};

use nix::{
    sys::prctl,
    unistd::{Gid, Uid, setgroups, setresgid, setresuid},
};
use rustix::{
    io::Errno,
    thread::{CapabilitySet, CapabilitySets, capabilities, remove_capability_from_bounding_set, set_capabilities},
};

use super::access_log;

/// The user and the group. Not `nobody`: many pods run as that, and a process of the same user may share the proxy's ports and
/// send it signals. Neither `useradd` nor systemd gives this number out.
const USER_ID: u32 = 61_000;

/// Call it before the process has a second thread: capabilities belong to a thread, and new threads inherit them. A proxy that
/// has not started as root keeps its user.
pub fn drop_privileges(dir: &Path) -> io::Result<()> {
    prctl::set_no_new_privs()?;
    let kept = capabilities(None)?.permitted & CapabilitySet::NET_BIND_SERVICE;
    if Uid::effective().is_root() {
        for path in [dir, &access_log::path_in(dir)] {
            match lchown(path, Some(USER_ID), Some(USER_ID)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                changed => changed?,
            }
        }
        limit_bounding_set(kept)?;
        let group = Gid::from_raw(USER_ID);
        let user = Uid::from_raw(USER_ID);
        prctl::set_keepcaps(true)?;
        setgroups(&[])?;
        setresgid(group, group, group)?;
        setresuid(user, user, user)?;
    }
    // Its memory has the keys of all certificates.
    prctl::set_dumpable(false)?;
    Ok(set_capabilities(None, CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() })?)
}

fn limit_bounding_set(kept: CapabilitySet) -> io::Result<()> {
    let all = (0..u64::BITS).map(|number| CapabilitySet::from_bits_retain(1 << number));
    for capability in all.filter(|capability| !kept.contains(*capability)) {
        match remove_capability_from_bounding_set(capability) {
            // The kernel has no more capabilities.
            Err(Errno::INVAL) => break,
            removed => removed?,
        }
    }
    Ok(())
}
