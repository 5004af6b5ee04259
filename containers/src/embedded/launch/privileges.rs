//! Gives a process its user, groups and capabilities, and takes all others.

use nix::{
    sys::prctl,
    unistd::{Gid, Uid, setgroups, setresgid, setresuid},
};
use rustix::{
    io::Errno,
    thread::{CapabilitySet, CapabilitySets, remove_capability_from_bounding_set, set_capabilities},
};

use super::config::Process;
use crate::embedded::{
    failure::{LaunchContext, LaunchError},
    spec::capability_number,
};

pub fn reduce(process: &Process, installs_filters: bool) -> Result<(), LaunchError> {
    let numbers = process.capabilities.bounding.iter().filter_map(|name| capability_number(name));
    let mut kept = CapabilitySet::from_bits_retain(numbers.fold(0, |bits, number| bits | 1 << number));
    for number in 0..u64::BITS {
        let capability = CapabilitySet::from_bits_retain(1 << number);
        if kept.contains(capability) {
            continue;
        }
        match remove_capability_from_bounding_set(capability) {
            // The kernel has no more capabilities.
            Err(Errno::INVAL) => break,
            removed => removed.step("limit the capabilities")?,
        }
    }

    let user = &process.user;
    let groups: Vec<Gid> = user.additional_gids.iter().copied().map(Gid::from_raw).collect();
    let gid = Gid::from_raw(user.gid);
    let uid = Uid::from_raw(user.uid);
    prctl::set_keepcaps(true).step("keep the capabilities")?;
    setgroups(&groups).step(format_args!("set the groups {:?}", user.additional_gids))?;
    setresgid(gid, gid, gid).step(format_args!("set the group {gid}"))?;
    setresuid(uid, uid, uid).step(format_args!("set the user {uid}"))?;
    // A change of the user may have reset it.
    prctl::set_dumpable(false).step("make the process non-dumpable")?;

    if process.no_new_privileges {
        prctl::set_no_new_privs().step("forbid new privileges")?;
    } else if installs_filters {
        // Installing a filter needs one of the two. The command loses the capability at exec, as it is not in the bounding set.
        kept |= CapabilitySet::SYS_ADMIN;
    }
    let sets = CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() };
    set_capabilities(None, sets).step("set the capabilities")
}
