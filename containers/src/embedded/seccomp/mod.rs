//! Which system calls a container may make: compiles a profile of the runtime specification to filters for the kernel.

mod default;
mod error;
mod filter;
mod install;
#[cfg(not(target_arch = "x86_64"))]
mod single_architecture;
#[cfg(target_arch = "x86_64")]
mod x86_64;

use oci_spec::runtime::{LinuxSeccomp, LinuxSeccompAction, LinuxSyscall};
use seccompiler::{BpfProgram, SeccompAction};
use serde_json::Value;

#[cfg(not(target_arch = "x86_64"))]
use self::single_architecture::filters_by_architecture;
#[cfg(target_arch = "x86_64")]
use self::x86_64::filters_by_architecture;
pub use self::{default::profile as default_profile, error::SeccompError, install::install};

const EPERM: u32 = 1;

/// Parses a profile of the runtime specification.
///
/// # Errors
/// If the text is no profile, or the profile needs something that is not supported.
pub fn parse(text: &[u8]) -> Result<LinuxSeccomp, SeccompError> {
    let value: Value = serde_json::from_slice(text)?;

    if value["syscalls"].as_array().is_some_and(|calls| calls.iter().any(is_conditional)) {
        return Err(SeccompError::DockerExtension);
    }
    Ok(serde_json::from_value(value)?)
}

fn is_conditional(call: &Value) -> bool {
    ["includes", "excludes"].iter().any(|key| call[key].as_object().is_some_and(|map| !map.is_empty()))
}

/// Compiles a profile to filters, in the order in which they must be installed. The kernel runs all of them and applies the
/// strictest result.
///
/// # Errors
/// If the profile needs something that the kernel or this runtime does not support.
pub fn compile(profile: &LinuxSeccomp) -> Result<Vec<BpfProgram>, SeccompError> {
    let default = compile_action(profile.default_action(), profile.default_errno_ret())?;
    let mut listed = Vec::new();
    let mut by_action: Vec<(SeccompAction, Vec<&LinuxSyscall>)> = Vec::new();
    for call in profile.syscalls().iter().flatten() {
        let action = compile_action(call.action(), call.errno_ret())?;
        if action == default {
            continue;
        }
        listed.push(call);
        match by_action.iter_mut().find(|(known, _)| *known == action) {
            _ if action == SeccompAction::Allow => {}
            Some((_, calls)) => calls.push(call),
            None => by_action.push((action, vec![call])),
        }
    }
    // A filter has two actions: one for the calls that it lists and one for all others. So each action of the profile needs its
    // own filter. The filter with the default action comes last, as it may forbid to install more.
    let mut filters = Vec::new();
    for (action, calls) in by_action {
        filters.extend(filters_by_architecture(profile, &calls, &action, &SeccompAction::Allow)?);
    }
    if default != SeccompAction::Allow {
        filters.extend(filters_by_architecture(profile, &listed, &SeccompAction::Allow, &default)?);
    }
    Ok(filters)
}

fn compile_action(action: LinuxSeccompAction, error: Option<u32>) -> Result<SeccompAction, SeccompError> {
    Ok(match action {
        LinuxSeccompAction::ScmpActKill | LinuxSeccompAction::ScmpActKillThread => SeccompAction::KillThread,
        LinuxSeccompAction::ScmpActKillProcess => SeccompAction::KillProcess,
        LinuxSeccompAction::ScmpActTrap => SeccompAction::Trap,
        LinuxSeccompAction::ScmpActErrno => SeccompAction::Errno(error.unwrap_or(EPERM)),
        LinuxSeccompAction::ScmpActTrace => SeccompAction::Trace(error.unwrap_or(EPERM)),
        LinuxSeccompAction::ScmpActLog => SeccompAction::Log,
        LinuxSeccompAction::ScmpActAllow => SeccompAction::Allow,
        LinuxSeccompAction::ScmpActNotify => return Err(SeccompError::NotifyAction),
    })
}

#[cfg(test)]
mod tests;
