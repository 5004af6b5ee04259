//! A network for one test. Its default gateway does not exist, so nothing that the test sends leaves the machine.

use std::process::Command;

use nix::sched::{CloneFlags, unshare};

/// Makes `/sys` show the new network, but keeps the machine's cgroups there.
///
/// The gateway has a MAC address, so that packets to it are sent.
const SETUP_SCRIPT: &str = "mount --make-rprivate /
cgroups=$(mktemp -d)
mount --rbind /sys/fs/cgroup $cgroups
mount -t sysfs sysfs /sys
mount --rbind $cgroups /sys/fs/cgroup
umount -l $cgroups
rmdir $cgroups
ip link set lo up
ip link add lan type bridge
ip addr add 192.0.2.2/24 dev lan
ip link set lan up
ip neigh add 192.0.2.1 lladdr 02:00:00:00:00:01 dev lan
ip route add default via 192.0.2.1";

/// Moves this thread to a new network, together with all threads and processes that it starts later.
///
/// # Panics
/// When the caller is not root, or iproute2 is missing.
pub fn enter() {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect("a new network needs root");
    configure(SETUP_SCRIPT);
}

/// Runs a script that changes the network or the mounts of this test, after [`enter`].
///
/// # Panics
/// When it fails.
pub fn configure(script: &str) {
    let output = Command::new("sh").args(["-e", "-c", script]).output().expect("sh runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

/// Runs `ip` and returns its output.
///
/// # Panics
/// When it fails.
pub fn ip(arguments: &str) -> String {
    let output = Command::new("ip").args(arguments.split_whitespace()).output().expect("this test needs iproute2");
    assert!(output.status.success(), "ip {arguments}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into_owned()
}
