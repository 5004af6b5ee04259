//! On x86-64 the kernel also runs programs for 32 bits and for x32. Their system calls have other numbers.

use std::str::FromStr;

use oci_spec::runtime::{Arch, LinuxSeccomp, LinuxSyscall};
use seccompiler::{BpfProgram, SeccompAction, sock_filter};

use super::{error::SeccompError, filter::filter};

/// `AUDIT_ARCH_I386` (linux/audit.h).
const I386: u32 = 0x4000_0003;
/// The instruction of seccompiler's filters that compares the program's architecture.
const ARCHITECTURE: usize = 1;
/// The instruction that returns the action for programs of other architectures.
const OTHER_ARCHITECTURES: usize = 2;
/// Returns ENOSYS for calls of x32: loads the call's number, and skips the return if the number is below `__X32_SYSCALL_BIT`.
const REFUSE_X32: [sock_filter; 3] = [
    sock_filter { code: 0x20, jt: 0, jf: 0, k: 0 },
    sock_filter { code: 0x35, jt: 0, jf: 1, k: 0x4000_0000 },
    sock_filter { code: 0x06, jt: 0, jf: 0, k: libc::SECCOMP_RET_ERRNO | libc::ENOSYS as u32 },
];

/// Builds the filters for 64-bit programs and, if the profile names the architecture, for 32-bit programs. Programs of other
/// architectures are killed.
pub fn filters_by_architecture(
    profile: &LinuxSeccomp,
    calls: &[&LinuxSyscall],
    action: &SeccompAction,
    otherwise: &SeccompAction,
) -> Result<Vec<BpfProgram>, SeccompError> {
    let mut filter_64_bits = filter(calls, number_64_bits, action, otherwise)?;
    filter_64_bits.splice(OTHER_ARCHITECTURES + 1..OTHER_ARCHITECTURES + 1, REFUSE_X32);
    if !profile.architectures().iter().flatten().any(|architecture| *architecture == Arch::ScmpArchX86) {
        return Ok(vec![filter_64_bits]);
    }
    let mut filter_32_bits = filter(calls, number_32_bits, action, otherwise)?;
    filter_32_bits[ARCHITECTURE].k = I386;
    // Each of the two filters allows everything to the programs of the other.
    for filter in [&mut filter_64_bits, &mut filter_32_bits] {
        filter[OTHER_ARCHITECTURES].k = libc::SECCOMP_RET_ALLOW;
    }
    Ok(vec![filter_32_bits, filter_64_bits])
}

fn number_32_bits(name: &str) -> Option<i64> {
    syscalls::x86::Sysno::from_str(name).ok().map(|call| i64::from(call.id()))
}

fn number_64_bits(name: &str) -> Option<i64> {
    syscalls::x86_64::Sysno::from_str(name).ok().map(|call| i64::from(call.id()))
}
