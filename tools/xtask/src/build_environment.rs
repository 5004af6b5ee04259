//! Tests that `make` names the remedy for a machine or a checkout that cannot build.

use std::{fs, os::unix::fs::PermissionsExt, process::Command};

use crate::{process, workspace};

/// What `make` prints before it fails, with a `cargo` that runs `script`.
fn problem(script: &str, variable: Option<(&str, &str)>) -> String {
    let programs = tempfile::tempdir().unwrap();
    let cargo = programs.path().join("cargo");
    fs::write(&cargo, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(&cargo, fs::Permissions::from_mode(0o755)).unwrap();
    let mut make = Command::new("make");
    make.arg("packages-build").current_dir(workspace::root()).env_clear().envs(variable);
    let output = make.env("PATH", format!("{}:/usr/bin:/bin", programs.path().display())).output().unwrap();
    assert!(!output.status.success(), "{output:?}");
    String::from_utf8(output.stderr).unwrap()
}

#[test]
fn make_stops_early_with_a_remedy() {
    let current = "echo cargo 1.100.0";
    let cases = [
        ("echo cargo 1.63.0", None, "but this is 1.63.0. Run `rustup update`"),
        ("exit 127", None, "cargo is missing. Install Rust"),
        ("exit 127", Some(("SUDO_USER", "builder")), "Run `make packages-up build` as builder"),
        (current, Some(("CARGO_TARGET_DIR", "/tmp/my projects/target")), "the path has a space"),
        (current, Some(("CARGO_BUILD_TARGET", "x86_64-unknown-linux-musl")), "Unset it"),
    ];
    for (script, variable, remedy) in cases {
        let printed = problem(script, variable);
        assert!(printed.contains(remedy), "{printed}");
    }
}

#[test]
fn scripts_keep_their_line_endings_with_autocrlf() {
    let directory = tempfile::tempdir().unwrap();
    for name in [".gitattributes", "Makefile"] {
        fs::copy(workspace::root().join(name), directory.path().join(name)).unwrap();
    }
    let script = "git init --quiet && git add . && rm Makefile && git -c core.autocrlf=true checkout Makefile";
    process::output(Command::new("sh").args(["-c", script]).current_dir(directory.path())).unwrap();
    assert!(!fs::read(directory.path().join("Makefile")).unwrap().contains(&b'\r'));
}
