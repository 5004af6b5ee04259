//! The system calls that neither nix nor rustix offers safely.
#![allow(unsafe_code)]

use std::{
    io,
    os::fd::{AsRawFd, BorrowedFd, FromRawFd, OwnedFd},
};

const BPF_PROG_LOAD: libc::c_int = 5;
const BPF_PROG_ATTACH: libc::c_int = 8;
const BPF_PROG_TYPE_CGROUP_DEVICE: u32 = 15;
const BPF_CGROUP_DEVICE: u32 = 6;
/// The programs of the cgroups above and below apply too.
const BPF_F_ALLOW_MULTI: u32 = 2;

fn check(result: libc::c_long) -> io::Result<libc::c_long> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(result) }
}

/// Makes every mount of a tree read-only. Needs Linux 5.12.
pub fn make_tree_read_only(tree: BorrowedFd<'_>) -> io::Result<()> {
    set_mount_attributes(tree, libc::MOUNT_ATTR_RDONLY, 0)
}

/// Makes the files of a detached tree appear with the owners that they would have in a user namespace.
pub fn map_owners(tree: BorrowedFd<'_>, user_namespace: BorrowedFd<'_>) -> io::Result<()> {
    set_mount_attributes(tree, libc::MOUNT_ATTR_IDMAP, user_namespace.as_raw_fd().unsigned_abs().into())
}

fn set_mount_attributes(tree: BorrowedFd<'_>, attr_set: u64, userns_fd: u64) -> io::Result<()> {
    let attributes = libc::mount_attr { attr_set, attr_clr: 0, propagation: 0, userns_fd };
    let flags = libc::AT_EMPTY_PATH | libc::AT_RECURSIVE;
    let size = size_of_val(&attributes);
    // SAFETY: the kernel only reads the path and `size` bytes of the attributes.
    check(unsafe { libc::syscall(libc::SYS_mount_setattr, tree.as_raw_fd(), c"".as_ptr(), flags, &raw const attributes, size) })
        .map(drop)
}

/// Leaves the keyring of the login session that started the agent.
pub fn join_new_session_keyring() -> io::Result<()> {
    // SAFETY: without a name, the call reads and writes no memory.
    check(unsafe { libc::syscall(libc::SYS_keyctl, libc::KEYCTL_JOIN_SESSION_KEYRING, std::ptr::null::<libc::c_char>()) })
        .map(drop)
}

/// `struct bpf_insn` (linux/bpf.h).
#[derive(Clone, Copy, Debug)]
#[repr(C)]
pub struct Instruction {
    pub code: u8,
    /// The source register in the upper half and the destination in the lower one.
    pub registers: u8,
    pub offset: i16,
    pub value: i32,
}

pub fn load_device_program(program: &[Instruction]) -> io::Result<OwnedFd> {
    /// The start of `bpf_attr`. The kernel takes the rest for zero.
    #[repr(C)]
    struct Load {
        kind: u32,
        count: u32,
        instructions: u64,
        license: u64,
    }
    let load = Load {
        kind: BPF_PROG_TYPE_CGROUP_DEVICE,
        count: program.len().try_into().map_err(io::Error::other)?,
        instructions: program.as_ptr() as u64,
        license: c"Apache-2.0".as_ptr() as u64,
    };
    // SAFETY: the kernel only reads the request and what it points to, which lives until after the call.
    let result = check(unsafe { libc::syscall(libc::SYS_bpf, BPF_PROG_LOAD, &raw const load, size_of::<Load>()) })?;
    let descriptor = result.try_into().map_err(io::Error::other)?;
    // SAFETY: the call has returned a new descriptor.
    Ok(unsafe { OwnedFd::from_raw_fd(descriptor) })
}

/// The program stays until the cgroup is removed.
pub fn attach_device_program(cgroup: BorrowedFd<'_>, program: BorrowedFd<'_>) -> io::Result<()> {
    let attach: [u32; 4] =
        [cgroup.as_raw_fd().unsigned_abs(), program.as_raw_fd().unsigned_abs(), BPF_CGROUP_DEVICE, BPF_F_ALLOW_MULTI];
    // SAFETY: the kernel only reads the request.
    check(unsafe { libc::syscall(libc::SYS_bpf, BPF_PROG_ATTACH, attach.as_ptr(), size_of_val(&attach)) }).map(drop)
}
