//! A network for one test. Its default gateway does not exist, so nothing that the test sends leaves the machine.

use std::process::Command;

use nix::sched::{CloneFlags, unshare};

/// Moves this thread to a new network, together with all threads and processes that it starts later. Nextest already gives each
/// test its own network. A test that must have one calls this, so that it is safe with `cargo test` too.
///
/// # Panics
/// When the caller is not root, or iproute2 is missing.
pub fn enter() {
    unshare(CloneFlags::CLONE_NEWNET | CloneFlags::CLONE_NEWNS).expect("a new network needs root");
    // The script watches its parent, which must be this process and not a shell.
    configure("exec ./isolated-network.sh");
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
