//! Commands whose output cannot be written.

use std::{
    fs::OpenOptions,
    path::Path,
    process::{Command, Output, Stdio},
};

use trireme_tests::cluster::{Cluster, Pods, binary};

/// A pipe without a reader.
fn closed_pipe() -> Stdio {
    let (reader, writer) = std::io::pipe().expect("a pipe");
    drop(reader);
    writer.into()
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[test]
fn a_command_succeeds_if_nobody_reads_its_output() {
    let config = "config node --name n --zone z --data-dir d --pki-dir p --masters m:6443 --address 127.0.0.1";
    for arguments in ["version", "version -o json", "--help", config] {
        let arguments: Vec<&str> = arguments.split(' ').collect();
        let output = Command::new(binary()).args(&arguments).stdout(closed_pipe()).output().expect("the binary runs");
        assert_eq!((output.status.code(), stderr(&output)), (Some(0), String::new()), "{arguments:?}");
    }
}

#[test]
fn a_command_fails_if_the_disk_for_its_output_is_full() {
    let full = OpenOptions::new().write(true).open("/dev/full").expect("/dev/full exists");
    let output = Command::new(binary()).arg("version").stdout(full).output().expect("the binary runs");
    let expected = "trireme: cannot write to the standard output: No space left on device (os error 28)\n";
    assert_eq!((output.status.code(), stderr(&output).as_str()), (Some(1), expected));
}

#[test]
fn a_failed_command_returns_an_error_code_if_nobody_reads_its_output() {
    let status = Command::new(binary())
        .args(["status", "--data-dir"])
        .arg(Path::new("/nowhere/at/all"))
        .stdout(closed_pipe())
        .stderr(closed_pipe())
        .status()
        .expect("the binary runs");
    assert_eq!(status.code(), Some(1));
}

#[test]
fn a_change_is_completed_if_nobody_reads_the_output() {
    let cluster = Cluster::start(Pods::Hollow, 0);
    for arguments in [&["status"][..], &["member", "list"], &["member", "add", "--learner"]] {
        let output = cluster.command(arguments).stdout(closed_pipe()).output().expect("the binary runs");
        assert_eq!((output.status.code(), stderr(&output)), (Some(0), String::new()), "{arguments:?}");
    }
    assert_eq!(cluster.status()["masters"].as_array().map(Vec::len), Some(4));
}

/// They would destroy RocksDB's static variables under its threads, and the last line of a master would be that of an abort.
#[test]
fn the_exit_handlers_of_libraries_do_not_run() {
    let output = Command::new(binary()).arg("version").env("LD_DEBUG", "files").output().unwrap();
    let calls = stderr(&output);
    assert!(output.status.success() && calls.contains("calling init") && !calls.contains("calling fini"), "{calls}");
}
