//! Compares with Go's `crypto/x509` and `crypto/tls`, through the program in `peer/`.

mod chains;
mod handshakes;

use std::process::{Child, Command, Stdio};

/// Starts the program in one of its modes.
fn peer(arguments: &[&str]) -> Child {
    let mut command = Command::new("go");
    command
        .args(["run", "."])
        .args(arguments)
        .current_dir("tests/with_go/peer")
        .env("CGO_ENABLED", "0")
        .env("GOTOOLCHAIN", "local");
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("go is in PATH, as with `make test`")
}
