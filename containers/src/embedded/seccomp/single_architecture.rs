//! Machines whose kernel runs programs of one architecture only, as far as this runtime is concerned.

use std::str::FromStr;

use oci_spec::runtime::{LinuxSeccomp, LinuxSyscall};
use seccompiler::{BpfProgram, SeccompAction};

use super::{error::SeccompError, filter::filter};

/// Builds the filter for programs of the machine's own architecture. Programs of others are killed.
pub fn filters_by_architecture(
    _: &LinuxSeccomp,
    calls: &[&LinuxSyscall],
    action: &SeccompAction,
    otherwise: &SeccompAction,
) -> Result<Vec<BpfProgram>, SeccompError> {
    let number = |name: &str| syscalls::Sysno::from_str(name).ok().map(|call| i64::from(call.id()));
    Ok(vec![filter(calls, number, action, otherwise)?])
}
