//! Runs commands in containers, attaches to containers and connects to pods. The shims do the part that needs the pod's
//! namespaces.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    os::fd::OwnedFd,
    time::Duration,
};

use futures::{
    StreamExt,
    future::{self, Either},
    stream,
};
use tokio::{
    io::AsyncReadExt,
    net::{TcpSocket, UnixStream},
    time,
};
use tokio_util::{io::StreamReader, sync::CancellationToken};
use trireme_transport::streams::{Reader, Writer};

use super::{
    client::Opened,
    descriptors::receive_plain,
    protocol::{Request, Response, StreamKind},
    sandbox::{REQUEST_TIMEOUT, Sandbox},
    streams::{AttachedInput, Descriptor, resizer},
};
use crate::runtime::{Connection, ExecOutput, Process, RuntimeError, StreamOptions};

/// The output that is kept of a command. The rest is dropped.
const MAX_OUTPUT_BYTES: usize = 16 << 20;
const READ_BYTES: usize = 64 * 1024;
/// The reads after a command's exit: enough to empty the largest pipe (1 MiB). A child of the command may write on for ever.
const MAX_LAST_READS: usize = 17;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A process in a pod whose streams the shim has sent.
pub struct Session {
    /// The shim reports the end of the process on it.
    connection: UnixStream,
    stdin: Option<OwnedFd>,
    stdout: Option<OwnedFd>,
    stderr: Option<OwnedFd>,
    terminal: Option<OwnedFd>,
}

impl Session {
    /// Starts a command in a container. The shim kills it after the timeout.
    pub async fn exec(
        sandbox: &Sandbox,
        id: &str,
        command: &[String],
        options: StreamOptions,
        timeout: Option<Duration>,
    ) -> Result<Session, RuntimeError> {
        let timeout_ms = timeout.map(|timeout| u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX));
        let request = Request::Exec { id: id.to_owned(), command: command.to_vec(), options, timeout_ms };
        Session::open(sandbox, id, request).await
    }

    pub async fn attach(sandbox: &Sandbox, id: &str, options: StreamOptions) -> Result<Session, RuntimeError> {
        Session::open(sandbox, id, Request::Attach { id: id.to_owned(), options }).await
    }

    async fn open(sandbox: &Sandbox, id: &str, request: Request) -> Result<Session, RuntimeError> {
        let opened = sandbox.open(&request, REQUEST_TIMEOUT).await.map_err(|error| sandbox.error(&error, REQUEST_TIMEOUT))?;
        let Opened { response, descriptors, connection } = opened;
        let kinds = match response {
            Response::Started { streams } => streams,
            Response::Failed { message } => return Err(RuntimeError::Container(message)),
            Response::NotRunning => return Err(RuntimeError::Container(format!("container {id} is not running"))),
            other => return Err(unexpected(&other)),
        };
        let mut session = Session { connection, stdin: None, stdout: None, stderr: None, terminal: None };
        for (kind, descriptor) in kinds.into_iter().zip(descriptors) {
            match kind {
                StreamKind::Stdin => session.stdin = Some(descriptor),
                StreamKind::Stdout => session.stdout = Some(descriptor),
                StreamKind::Stderr => session.stderr = Some(descriptor),
                StreamKind::Terminal => session.terminal = Some(descriptor),
            }
        }
        Ok(session)
    }

    /// The started command.
    pub fn into_command(self) -> Result<Process, RuntimeError> {
        let mut connection = self.connection;
        let exited = CancellationToken::new();
        let stdout = |output| if self.terminal.is_some() { reader_until(output, exited.clone()) } else { reader(output) };
        Ok(Process {
            stdin: self.stdin.map(writer).transpose()?,
            stdout: self.stdout.map(stdout).transpose()?,
            stderr: self.stderr.map(reader).transpose()?,
            resize: self.terminal.map(resizer),
            exit: Box::pin(async move {
                let response = receive_plain(&mut connection).await;
                exited.cancel();
                exit_code(response)
            }),
        })
    }

    /// The container that this process is attached to.
    pub fn into_attachment(self) -> Result<Process, RuntimeError> {
        let (mut responses, requests) = self.connection.into_split();
        let (stdin, requests): (Option<Writer>, _) = match self.stdin {
            Some(stdin) => (Some(Box::pin(AttachedInput::new(descriptor(stdin)?, requests))), None),
            None => (None, Some(requests)),
        };
        Ok(Process {
            stdin,
            stdout: self.stdout.map(reader).transpose()?,
            stderr: self.stderr.map(reader).transpose()?,
            resize: self.terminal.map(resizer),
            exit: Box::pin(async move {
                let response = receive_plain(&mut responses).await;
                drop(requests);
                match response {
                    // The shim closes the connection when the client has ended its input.
                    Ok(Response::Done) | Err(_) => Ok(0),
                    Ok(Response::Failed { message }) => Err(RuntimeError::Container(message)),
                    Ok(other) => Err(unexpected(&other)),
                }
            }),
        })
    }

    /// Waits for the end of a command that was started with this timeout, and collects its output.
    pub async fn output(self, timeout: Duration) -> Result<ExecOutput, RuntimeError> {
        let mut connection = self.connection;
        let mut stdout = self.stdout.map(Capture::new).transpose()?;
        let mut stderr = self.stderr.map(Capture::new).transpose()?;
        let captures = future::join_all(stdout.iter_mut().chain(&mut stderr).map(Capture::read));
        let exit = receive_plain(&mut connection);
        let limit = timeout.saturating_add(REQUEST_TIMEOUT);
        let response = time::timeout(limit, async {
            tokio::pin!(exit);
            match future::select(exit, captures).await {
                Either::Left((response, _)) => response,
                Either::Right((_, exit)) => exit.await,
            }
        });
        let response = response.await.map_err(|_| RuntimeError::Timeout("the sandbox process", limit))?;
        if matches!(response, Ok(Response::TimedOut)) {
            return Err(RuntimeError::Timeout("the command", timeout));
        }
        let exit_code = exit_code(response)?;
        let [stdout, stderr] = [stdout, stderr].map(|capture| capture.map(Capture::finish).unwrap_or_default());
        Ok(ExecOutput { exit_code, stdout, stderr })
    }
}

/// Connects to a port on localhost in the pod's network namespace: over IPv4, and over IPv6 if that fails.
pub async fn dial(sandbox: &Sandbox, port: u16) -> Result<Connection, RuntimeError> {
    let opened = sandbox.open(&Request::Sockets, REQUEST_TIMEOUT).await;
    let Opened { response, descriptors, .. } = opened.map_err(|error| sandbox.error(&error, REQUEST_TIMEOUT))?;
    match response {
        Response::Done => {}
        Response::Failed { message } => return Err(RuntimeError::Container(message)),
        other => return Err(unexpected(&other)),
    }
    let mut first_error = None;
    // A socket stays in the network namespace in which it was created.
    for (socket, address) in descriptors.into_iter().zip([IpAddr::from(Ipv4Addr::LOCALHOST), Ipv6Addr::LOCALHOST.into()]) {
        let socket = TcpSocket::from_std_stream(socket.into());
        let connected = time::timeout(CONNECT_TIMEOUT, socket.connect(SocketAddr::new(address, port))).await;
        match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
            Ok(stream) => {
                let (reader, writer) = stream.into_split();
                return Ok(Connection { reader: Box::pin(reader), writer: Box::pin(writer) });
            }
            Err(error) => drop(first_error.get_or_insert(error)),
        }
    }
    let error = first_error.unwrap_or_else(|| io::ErrorKind::NotConnected.into());
    Err(RuntimeError::io(format!("connect to localhost:{port} in the pod"))(error))
}

/// The first part of a command's output.
struct Capture {
    output: Descriptor,
    kept: Vec<u8>,
    buffer: Vec<u8>,
}

impl Capture {
    fn new(output: OwnedFd) -> Result<Capture, RuntimeError> {
        Ok(Capture { output: descriptor(output)?, kept: Vec::new(), buffer: vec![0; READ_BYTES] })
    }

    fn keep(&mut self, count: usize) {
        let room = MAX_OUTPUT_BYTES.saturating_sub(self.kept.len());
        self.kept.extend_from_slice(&self.buffer[..count.min(room)]);
    }

    /// Reads until the output ends.
    async fn read(&mut self) {
        while let Ok(count @ 1..) = self.output.read(&mut self.buffer).await {
            self.keep(count);
        }
    }

    /// Reads what is left after the command's exit. Does not wait for children that still have the output open.
    fn finish(mut self) -> Vec<u8> {
        for _ in 0..MAX_LAST_READS {
            match self.output.read_available(&mut self.buffer) {
                0 => break,
                count => self.keep(count),
            }
        }
        self.kept
    }
}

fn descriptor(stream: OwnedFd) -> Result<Descriptor, RuntimeError> {
    Descriptor::new(stream).map_err(RuntimeError::io("open a stream of the process"))
}

fn reader(output: OwnedFd) -> Result<Reader, RuntimeError> {
    Ok(Box::pin(descriptor(output)?))
}

/// The output of a terminal. It ends with the command, although jobs in the background may still have the terminal open.
fn reader_until(output: OwnedFd, exited: CancellationToken) -> Result<Reader, RuntimeError> {
    let parts =
        stream::unfold((descriptor(output)?, exited, MAX_LAST_READS), |(mut output, exited, mut last_reads)| async move {
            let mut buffer = vec![0; READ_BYTES];
            let count = match exited.run_until_cancelled(output.read(&mut buffer)).await {
                Some(read) => read.ok()?,
                None => {
                    last_reads = last_reads.checked_sub(1)?;
                    output.read_available(&mut buffer)
                }
            };
            buffer.truncate(count);
            (count > 0).then(|| (io::Result::Ok(io::Cursor::new(buffer)), (output, exited, last_reads)))
        });
    Ok(Box::pin(StreamReader::new(parts.fuse())))
}

fn writer(input: OwnedFd) -> Result<Writer, RuntimeError> {
    Ok(Box::pin(descriptor(input)?))
}

fn exit_code(response: io::Result<Response>) -> Result<i32, RuntimeError> {
    match response {
        Ok(Response::Exited { exit_code }) => Ok(exit_code),
        Ok(other) => Err(unexpected(&other)),
        Err(error) => Err(RuntimeError::Unavailable(format!("the sandbox process has exited: {error}"))),
    }
}

pub fn unexpected(response: &Response) -> RuntimeError {
    RuntimeError::Unavailable(format!("unexpected response from the sandbox process: {response:?}"))
}
