//! Reads the logs of services from the machine's systemd journal.

use std::{io, process::Stdio, time::Duration};

use axum::body::Body;
use futures::StreamExt;
use tokio::{net::unix::pipe, process::Command};
use tokio_util::io::ReaderStream;

/// For each run of journalctl, as in the kubelet.
const TIMEOUT: Duration = Duration::from_secs(30);

fn journalctl() -> Command {
    let mut command = Command::new("journalctl");
    command.args(["--utc", "--no-pager"]).stdin(Stdio::null()).kill_on_drop(true);
    command
}

/// Whether the journal has entries of all these services. False on a machine without a journal.
pub async fn has_services(names: &[String]) -> bool {
    let listing = journalctl().arg("--field=_SYSTEMD_UNIT").output();
    let Ok(Ok(output)) = tokio::time::timeout(TIMEOUT, listing).await else { return false };
    let units = String::from_utf8_lossy(&output.stdout);
    names.iter().all(|name| units.lines().any(|unit| unit.strip_suffix(".service") == Some(name)))
}

/// The entries, or journalctl's problem about a filter. The program ends when the body is dropped.
pub fn entries(services: &[String], filters: &[String]) -> io::Result<Body> {
    let (reader, writer) = io::pipe()?;
    let units = services.iter().map(|name| format!("--unit={name}"));
    let child = journalctl()
        .arg("--output=short-precise")
        .args(units)
        .args(filters)
        .stdout(writer.try_clone()?)
        .stderr(writer)
        .spawn()?;
    let time_is_up = async move {
        let _child = child;
        tokio::time::sleep(TIMEOUT).await;
    };
    Ok(Body::from_stream(ReaderStream::new(pipe::Receiver::from_owned_fd(reader.into())?).take_until(time_is_up)))
}
