//! The profile of `RuntimeDefault`. It allows the same calls as the profiles of Docker and containerd. All others fail with
//! EPERM: calls that affect the whole machine, and calls with a history of vulnerabilities (`io_uring`, `keyctl`, `userfaultfd`).

use std::collections::BTreeSet;

use oci_spec::runtime::LinuxSeccomp;
use serde_json::{Value, json};

use super::error::SeccompError;

/// The calls that every container may make, by subject. Names that the architecture does not have are ignored.
const ALLOWED: [&str; 12] = [
    // Opening, reading and writing.
    "close close_range copy_file_range creat dup dup2 dup3 fadvise64 fadvise64_64 fallocate fcntl fcntl64 fdatasync flock \
     fsync ftruncate ftruncate64 ioctl lseek _llseek open openat openat2 pipe pipe2 pread64 preadv preadv2 pwrite64 pwritev \
     pwritev2 read readahead readv sendfile sendfile64 splice sync sync_file_range syncfs tee truncate truncate64 vmsplice \
     write writev",
    // Directories, names and attributes of files.
    "access cachestat chdir chmod chown chown32 faccessat faccessat2 fchdir fchmod fchmodat fchmodat2 fchown fchown32 fchownat \
     fgetxattr flistxattr fremovexattr fsetxattr fstat fstat64 fstatat64 fstatfs fstatfs64 futimesat getcwd getdents \
     getdents64 getxattr getxattrat lchown lchown32 lgetxattr link linkat listmount listxattr listxattrat llistxattr \
     lremovexattr lsetxattr lstat lstat64 mkdir mkdirat mknod mknodat name_to_handle_at newfstatat readlink readlinkat \
     removexattr removexattrat rename renameat renameat2 rmdir setxattr setxattrat stat stat64 statfs statfs64 statmount statx \
     symlink symlinkat umask unlink unlinkat utime utimensat utimensat_time64 utimes",
    // Waiting for events of files and sockets.
    "epoll_create epoll_create1 epoll_ctl epoll_ctl_old epoll_pwait epoll_pwait2 epoll_wait epoll_wait_old eventfd eventfd2 \
     fanotify_mark inotify_add_watch inotify_init inotify_init1 inotify_rm_watch poll ppoll ppoll_time64 pselect6 \
     pselect6_time64 select _newselect",
    // Asynchronous input and output, without io_uring.
    "io_cancel io_destroy io_getevents io_pgetevents io_pgetevents_time64 io_setup io_submit",
    // Sockets.
    "accept accept4 bind connect getpeername getsockname getsockopt listen recv recvfrom recvmmsg recvmmsg_time64 recvmsg send \
     sendmmsg sendmsg sendto setsockopt shutdown socketcall socketpair",
    // Memory.
    "brk madvise map_shadow_stack membarrier memfd_create memfd_secret mincore mlock mlock2 mlockall mmap mmap2 mprotect \
     mremap mseal msync munlock munlockall munmap pkey_alloc pkey_free pkey_mprotect process_mrelease remap_file_pages",
    // Processes and threads. `clone` is only allowed under conditions; see `profile`.
    "arch_prctl capget capset execve execveat exit exit_group fork futex futex_requeue futex_time64 futex_wait futex_waitv \
     futex_wake get_robust_list get_thread_area getcpu getpgid getpgrp getpid getppid getpriority getrlimit getrusage getsid \
     gettid ioprio_get ioprio_set modify_ldt pidfd_open prctl prlimit64 process_vm_readv process_vm_writev ptrace \
     restart_syscall rseq sched_get_priority_max sched_get_priority_min sched_getaffinity sched_getattr sched_getparam \
     sched_getscheduler sched_rr_get_interval sched_rr_get_interval_time64 sched_setaffinity sched_setattr sched_setparam \
     sched_setscheduler sched_yield set_robust_list set_thread_area set_tid_address setpgid setpriority setrlimit setsid \
     ugetrlimit uretprobe vfork wait4 waitid waitpid",
    // Further restrictions of the process itself.
    "landlock_add_rule landlock_create_ruleset landlock_restrict_self seccomp",
    // Users and groups.
    "getegid getegid32 geteuid geteuid32 getgid getgid32 getgroups getgroups32 getresgid getresgid32 getresuid getresuid32 \
     getuid getuid32 setfsgid setfsgid32 setfsuid setfsuid32 setgid setgid32 setgroups setgroups32 setregid setregid32 \
     setresgid setresgid32 setresuid setresuid32 setreuid setreuid32 setuid setuid32",
    // Signals.
    "kill pause pidfd_send_signal rt_sigaction rt_sigpending rt_sigprocmask rt_sigqueueinfo rt_sigreturn rt_sigsuspend \
     rt_sigtimedwait rt_sigtimedwait_time64 rt_tgsigqueueinfo sigaltstack signalfd signalfd4 sigprocmask sigreturn tgkill \
     tkill",
    // Time. Setting the clock needs a capability, which the kernel checks.
    "adjtimex alarm clock_adjtime clock_adjtime64 clock_getres clock_getres_time64 clock_gettime clock_gettime64 \
     clock_nanosleep clock_nanosleep_time64 getitimer gettimeofday nanosleep setitimer time timer_create timer_delete \
     timer_getoverrun timer_gettime timer_gettime64 timer_settime timer_settime64 timerfd_create timerfd_gettime \
     timerfd_gettime64 timerfd_settime timerfd_settime64 times",
    // Messages between processes, and the rest.
    "getrandom ipc mq_getsetattr mq_notify mq_open mq_timedreceive mq_timedreceive_time64 mq_timedsend mq_timedsend_time64 \
     mq_unlink msgctl msgget msgrcv msgsnd semctl semget semop semtimedop semtimedop_time64 shmat shmctl shmdt shmget sysinfo \
     uname",
];

/// The calls that a container may make in addition if it has the capability.
const ALLOWED_WITH: [(&str, &str); 14] = [
    (
        SYS_ADMIN,
        "bpf clone clone3 fanotify_init fsconfig fsmount fsopen fspick lookup_dcookie lsm_get_self_attr lsm_list_modules \
         lsm_set_self_attr mount mount_setattr move_mount open_tree perf_event_open quotactl quotactl_fd setdomainname \
         sethostname setns syslog umount umount2 unshare",
    ),
    ("CAP_BPF", "bpf"),
    ("CAP_DAC_READ_SEARCH", "open_by_handle_at"),
    ("CAP_PERFMON", "perf_event_open"),
    ("CAP_SYSLOG", "syslog"),
    ("CAP_SYS_BOOT", "reboot"),
    ("CAP_SYS_CHROOT", "chroot"),
    ("CAP_SYS_MODULE", "delete_module finit_module init_module"),
    ("CAP_SYS_NICE", "get_mempolicy mbind set_mempolicy set_mempolicy_home_node"),
    ("CAP_SYS_PACCT", "acct"),
    ("CAP_SYS_PTRACE", "kcmp pidfd_getfd process_madvise"),
    ("CAP_SYS_RAWIO", "ioperm iopl"),
    ("CAP_SYS_TIME", "clock_settime clock_settime64 settimeofday stime"),
    ("CAP_SYS_TTY_CONFIG", "vhangup"),
];

const SYS_ADMIN: &str = "CAP_SYS_ADMIN";

/// `AF_MAX` (linux/socket.h).
const FAMILIES: i32 = 46;
const FORBIDDEN_FAMILIES: [i32; 2] = [libc::AF_ALG, libc::AF_VSOCK];

/// The flags of clone(2) that create namespaces.
const NEW_NAMESPACES: u64 = 0x7e02_0000;

/// The allowed arguments of personality(2): Linux, Linux with 16-bit user ids, both without address randomisation, and the query.
const PERSONALITIES: [u64; 5] = [0, 0x8, 0x2_0000, 0x2_0008, 0xffff_ffff];

/// Builds the profile of a container with these capabilities (`CAP_…`).
///
/// # Errors
/// Never, unless a constant here is wrong.
pub fn profile(capabilities: &BTreeSet<&str>) -> Result<LinuxSeccomp, SeccompError> {
    let mut calls: Vec<Value> = ALLOWED.into_iter().map(allow).collect();
    let with_capability = ALLOWED_WITH.into_iter().filter(|(capability, _)| capabilities.contains(capability));
    calls.extend(with_capability.map(|(_, names)| allow(names)));
    if !capabilities.contains(SYS_ADMIN) {
        calls.push(json!({
            "names": ["clone"], "action": "SCMP_ACT_ALLOW",
            "args": [{ "index": 0, "op": "SCMP_CMP_MASKED_EQ", "value": NEW_NAMESPACES, "valueTwo": 0 }],
        }));
        // A filter cannot read the flags of clone3, which are in memory. The C libraries fall back to `clone` after ENOSYS.
        calls.push(json!({ "names": ["clone3"], "action": "SCMP_ACT_ERRNO", "errnoRet": libc::ENOSYS }));
    }
    calls.extend(PERSONALITIES.map(|persona| {
        json!({
            "names": ["personality"], "action": "SCMP_ACT_ALLOW",
            "args": [{ "index": 0, "op": "SCMP_CMP_EQ", "value": persona }],
        })
    }));
    // No rule allows every family: in libseccomp, which other OCI runtimes use, it would override those that forbid one.

    calls.push(allow_family("SCMP_CMP_LT", libc::AF_ALG));
    calls.extend(
        (libc::AF_ALG..FAMILIES)
            .filter(|family| !FORBIDDEN_FAMILIES.contains(family))
            .map(|family| allow_family("SCMP_CMP_EQ", family)),
    );
    // The kernel only looks at the lower half of the argument.
    calls.extend(FORBIDDEN_FAMILIES.map(|family| {
        json!({
            "names": ["socket"], "action": "SCMP_ACT_ERRNO", "errnoRet": libc::EAFNOSUPPORT,
            "args": [{ "index": 0, "op": "SCMP_CMP_MASKED_EQ", "value": u32::MAX, "valueTwo": family }],
        })
    }));
    let profile = json!({ "defaultAction": "SCMP_ACT_ERRNO", "architectures": ["SCMP_ARCH_X86"], "syscalls": calls });
    serde_json::from_value(profile).map_err(SeccompError::Syntax)
}

/// The rule that allows system calls. Their names are separated by white space.
fn allow(names: &str) -> Value {
    json!({ "names": names.split_whitespace().collect::<Vec<_>>(), "action": "SCMP_ACT_ALLOW" })
}

/// The rule that allows sockets whose address family compares to `family` as the operator says.
fn allow_family(operator: &str, family: i32) -> Value {
    json!({ "names": ["socket"], "action": "SCMP_ACT_ALLOW", "args": [{ "index": 0, "op": operator, "value": family }] })
}
