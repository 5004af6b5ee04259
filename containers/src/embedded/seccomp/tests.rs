use std::collections::BTreeSet;

use seccompiler::sock_filter;

use super::*;

const X86_64: u32 = 0xc000_003e;
const I386: u32 = 0x4000_0003;
const ALLOW: u32 = libc::SECCOMP_RET_ALLOW;
const KILL: u32 = libc::SECCOMP_RET_KILL_PROCESS;

fn errno(error: i32) -> u32 {
    libc::SECCOMP_RET_ERRNO | u32::try_from(error).unwrap()
}

/// Runs a filter by the rules of the kernel's packet filters (linux/Documentation/networking/filter.rst).
fn run(filter: &[sock_filter], architecture: u32, call: u32, arguments: [u64; 2]) -> u32 {
    let halves = arguments.iter().flat_map(|value| [*value as u32, (*value >> 32) as u32]);
    let data: Vec<u32> = [call, architecture, 0, 0].into_iter().chain(halves).collect();
    let mut at = 0;
    let mut accumulator = 0;
    loop {
        let sock_filter { code, jt, jf, k } = filter[at].clone();
        at += 1;
        let holds = match code {
            0x20 => {
                accumulator = data[k as usize / 4];
                continue;
            }
            0x54 => {
                accumulator &= k;
                continue;
            }
            0x05 => {
                at += k as usize;
                continue;
            }
            0x06 => return k,
            0x15 => accumulator == k,
            0x25 => accumulator > k,
            0x35 => accumulator >= k,
            _ => panic!("unknown instruction {code:#x}"),
        };
        at += usize::from(if holds { jt } else { jf });
    }
}

/// The kernel's decision about a call: of the filters' results, the first in order of precedence (seccomp(2)).
fn evaluate(filters: &[BpfProgram], architecture: u32, call: u32, arguments: [u64; 2]) -> u32 {
    let order = |response: &u32| (*response & libc::SECCOMP_RET_ACTION_FULL).cast_signed();
    filters.iter().rev().map(|filter| run(filter, architecture, call, arguments)).min_by_key(order).unwrap_or(ALLOW)
}

#[test]
#[cfg(target_arch = "x86_64")]
fn the_default_profile_allows_the_same_calls_as_dockers() {
    let none = compile(&default_profile(&BTreeSet::new()).unwrap()).unwrap();
    let admin = compile(&default_profile(&BTreeSet::from(["CAP_SYS_ADMIN"])).unwrap()).unwrap();
    let new_user_namespace = libc::CLONE_NEWUSER as u64;
    let read = 0;
    let socket = 41;
    let clone = 56;
    let clone3 = 435;
    let mount = 165;
    let keyctl = 250;
    let personality = 135;
    for (what, filters, architecture, call, arguments, expected) in [
        ("read", &none, X86_64, read, [0, 0], ALLOW),
        ("a thread", &none, X86_64, clone, [libc::CLONE_THREAD as u64, 0], ALLOW),
        ("a namespace", &none, X86_64, clone, [new_user_namespace, 0], errno(libc::EPERM)),
        ("a namespace, by an administrator", &admin, X86_64, clone, [new_user_namespace, 0], ALLOW),
        ("clone3, so that libraries use clone", &none, X86_64, clone3, [0, 0], errno(libc::ENOSYS)),
        ("clone3, by an administrator", &admin, X86_64, clone3, [0, 0], ALLOW),
        ("mount", &none, X86_64, mount, [0, 0], errno(libc::EPERM)),
        ("mount, by an administrator", &admin, X86_64, mount, [0, 0], ALLOW),
        ("keys of the kernel", &admin, X86_64, keyctl, [0, 0], errno(libc::EPERM)),
        ("the personality's query", &none, X86_64, personality, [0xffff_ffff, 0], ALLOW),
        ("another personality", &none, X86_64, personality, [0x0040_0000, 0], errno(libc::EPERM)),
        ("TCP", &none, X86_64, socket, [2, 0], ALLOW),
        ("AF_ALG", &none, X86_64, socket, [38, 0], errno(libc::EAFNOSUPPORT)),
        ("AF_ALG with bits that the kernel ignores", &none, X86_64, socket, [38 | 1 << 32, 0], errno(libc::EAFNOSUPPORT)),
        ("x32", &none, X86_64, 0x4000_0000 | read, [0, 0], errno(libc::ENOSYS)),
        ("read in 32 bits", &none, I386, 3, [0, 0], ALLOW),
        ("mount in 32 bits, whose number is access's in 64", &none, I386, 21, [0, 0], errno(libc::EPERM)),
    ] {
        assert_eq!(evaluate(filters, architecture, call, arguments), expected, "{what}");
    }
}

#[test]
#[cfg(target_arch = "x86_64")]
fn profiles_of_the_runtime_specification_are_compiled() {
    let compiled = |text: &str| compile(&parse(text.as_bytes())?);
    let filters = compiled(
        r#"{ "defaultAction": "SCMP_ACT_ALLOW", "architectures": ["SCMP_ARCH_X86_64"], "syscalls": [
            { "names": ["mkdir", "no_such_call"], "action": "SCMP_ACT_ERRNO", "errnoRet": 17 },
            { "names": ["kill"], "action": "SCMP_ACT_KILL_PROCESS", "args": [
                { "index": 0, "op": "SCMP_CMP_EQ", "value": 1 }, { "index": 1, "op": "SCMP_CMP_GE", "value": 9 }] },
            { "names": ["close"], "action": "SCMP_ACT_LOG", "args": [
                { "index": 0, "op": "SCMP_CMP_EQ", "value": 7 }, { "index": 0, "op": "SCMP_CMP_EQ", "value": 8 }] }] }"#,
    )
    .unwrap();
    let read = 0;
    let mkdir = 83;
    let kill = 62;
    let close = 3;
    for (call, arguments, expected) in [
        (read, [0, 0], ALLOW),
        (mkdir, [0, 0], errno(17)),
        (kill, [1, 9], KILL),
        (kill, [1, 8], ALLOW),
        (kill, [2, 9], ALLOW),
        (close, [8, 0], libc::SECCOMP_RET_LOG),
        (close, [9, 0], ALLOW),
    ] {
        assert_eq!(evaluate(&filters, X86_64, call, arguments), expected, "{call} {arguments:?}");
    }
    assert_eq!(evaluate(&filters, I386, read, [0, 0]), KILL, "an architecture that is not named");

    for (wrong, expected) in [
        ("{}", "defaultAction"),
        (r#"{ "defaultAction": "SCMP_ACT_NOTIFY" }"#, "SCMP_ACT_NOTIFY is not supported"),
        (
            r#"{ "defaultAction": "SCMP_ACT_ALLOW", "syscalls": [
                { "names": ["bpf"], "action": "SCMP_ACT_ALLOW", "includes": { "caps": ["CAP_BPF"] } }] }"#,
            "`includes` and `excludes`",
        ),
    ] {
        let error = compiled(wrong).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn the_default_profile_allows_stat_on_arm64() {
    let profile = default_profile(&BTreeSet::new()).unwrap();
    let calls: Vec<_> = profile.syscalls().iter().flatten().filter(|call| call.args().is_none()).collect();
    let number = |name: &str| name.parse::<syscalls::aarch64::Sysno>().ok().map(|call| i64::from(call.id()));
    let program = filter::filter(&calls, number, &SeccompAction::Allow, &SeccompAction::Errno(EPERM)).unwrap();
    let architecture = program[1].k;
    assert_eq!(run(&program, architecture, 79, [0, 0]), ALLOW);
}
