//! The agent's connection to a shim: starts it and sends it requests.

use std::{
    ffi::OsString,
    fs::File,
    io::{self, Read},
    os::{
        fd::{AsFd, AsRawFd, OwnedFd},
        unix::process::CommandExt,
    },
    path::Path,
    process::{ChildStdout, Command, Stdio},
    time::Duration,
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
};
use tokio::{
    io::AsyncWriteExt,
    net::UnixStream,
    time::{self, Instant},
};

use super::{
    descriptors,
    protocol::{Request, Response, frame},
    shim::READY,
    state::SandboxDir,
};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Longer than [`READY`].
const MAX_START_OUTPUT_BYTES: usize = 4096;

/// Starts the shim of a sandbox whose record is on disk, and waits until the sandbox is ready. Blocking. `program` is the file to
/// run; `command` has the name that it runs under and its arguments. After an error the caller must end what has started, by its
/// cgroup.
pub fn start_shim(program: &Path, command: &[OsString], dir: &SandboxDir, timeout: Duration) -> io::Result<()> {
    let Some((name, arguments)) = command.split_first() else {
        return Err(io::Error::new(io::ErrorKind::InvalidInput, "the shim's command is empty"));
    };
    let log_path = dir.0.join("shim.log");
    let mut child = Command::new(program)
        .arg0(name)
        .args(arguments)
        .arg(&dir.0)
        .env_clear()
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(File::create(&log_path)?)
        .spawn()?;
    let output = match child.stdout.take() {
        Some(stdout) => read_to_end(stdout, timeout),
        None => Ok(Vec::new()),
    };
    if output.is_err() {
        // The process may have exited already.
        drop(child.kill());
    }
    // The shim runs on as a daemon. This process only started it.
    let status = child.wait()?;
    if output? == READY.as_bytes() {
        return Ok(());
    }
    let errors = std::fs::read_to_string(&log_path).unwrap_or_default();
    Err(io::Error::other(format!("the sandbox process did not start ({status}): {}", errors.trim())))
}

/// Reads the output of a starting shim until the shim closes it.
fn read_to_end(mut stdout: ChildStdout, timeout: Duration) -> io::Result<Vec<u8>> {
    let deadline = Instant::now() + timeout;
    let mut output = Vec::new();
    loop {
        let left = deadline.saturating_duration_since(Instant::now());
        let wait = PollTimeout::try_from(left).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(stdout.as_fd(), PollFlags::POLLIN)], wait) {
            Ok(0) => return Err(io::Error::new(io::ErrorKind::TimedOut, "the sandbox process did not start in time")),
            Ok(_) => {}
            Err(Errno::EINTR) => continue,
            Err(error) => return Err(error.into()),
        }
        let mut chunk = [0; 256];
        match stdout.read(&mut chunk)? {
            0 => return Ok(output),
            count if output.len() + count > MAX_START_OUTPUT_BYTES => {
                return Err(io::Error::other("the sandbox process wrote too much output at its start"));
            }
            count => output.extend_from_slice(&chunk[..count]),
        }
    }
}

/// Sends a request to the shim and waits for the response.
pub async fn request(dir: &SandboxDir, request: &Request, timeout: Duration) -> io::Result<Response> {
    open(dir, request, timeout).await.map(|opened| opened.response)
}

/// A response with its descriptors, and the connection on which more responses may come.
pub struct Opened {
    pub response: Response,
    pub descriptors: Vec<OwnedFd>,
    pub connection: UnixStream,
}

/// Like [`request`], for responses with descriptors and requests with several responses.
pub async fn open(dir: &SandboxDir, request: &Request, timeout: Duration) -> io::Result<Opened> {
    let exchange = async {
        let mut connection = connect(dir).await?;
        connection.write_all(&frame(request)?).await?;
        let (response, descriptors) = descriptors::receive(&mut connection).await?;
        Ok(Opened { response, descriptors, connection })
    };
    match time::timeout(timeout, exchange).await {
        Ok(result) => result,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the sandbox process is not responding")),
    }
}

/// Opens a connection on which the shim reports changes; see [`wait_for_change`].
pub async fn watch(dir: &SandboxDir) -> io::Result<UnixStream> {
    let mut stream = connect(dir).await?;
    stream.write_all(&frame(&Request::Watch)?).await?;
    Ok(stream)
}

/// Waits for the next change. An error means that the shim closed the connection.
pub async fn wait_for_change(stream: &mut UnixStream) -> io::Result<()> {
    descriptors::receive_plain(stream).await.map(drop)
}

async fn connect(dir: &SandboxDir) -> io::Result<UnixStream> {
    // A socket's address has room for about 100 bytes. The path through this process's descriptor always fits.
    let descriptor = File::open(&dir.0)?;
    let path = format!("/proc/self/fd/{}/shim.sock", descriptor.as_raw_fd());
    match time::timeout(CONNECT_TIMEOUT, UnixStream::connect(path)).await {
        Ok(result) => result,
        Err(_) => Err(io::Error::new(io::ErrorKind::TimedOut, "the sandbox process is not responding")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_for_a_starting_shim_has_a_timeout() {
        let dir = tempfile::tempdir().unwrap();
        let dir = SandboxDir(dir.path().to_owned());
        let start = |script: &str| {
            let command = ["sh", "-c", script].map(OsString::from);
            start_shim(Path::new("/bin/sh"), &command, &dir, Duration::from_millis(300)).map_err(|error| error.kind())
        };
        assert_eq!(start("exec sleep 1000"), Err(io::ErrorKind::TimedOut));
        assert_eq!(start("echo no >&2; exit 1"), Err(io::ErrorKind::Other));
        assert_eq!(start("printf 'ready\\n'"), Ok(()));
    }
}
