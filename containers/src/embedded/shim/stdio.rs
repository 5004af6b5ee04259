//! Connects the standard streams of a new process to pipes or to a terminal.

use std::{
    fs::{self, File},
    io::{self, IoSliceMut},
    mem::MaybeUninit,
    os::{
        fd::OwnedFd,
        unix::net::{UnixListener, UnixStream},
    },
    path::Path,
};

use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    unistd::{Uid, fchown, pipe2},
};
use rustix::{
    cmsg_space,
    net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg},
};

use crate::{embedded::launch::InnerStreams, runtime::StreamOptions};

/// In the shim's working directory: a socket's address has too little room for the whole path.
pub const CONSOLE_SOCKET: &str = "console.sock";

/// The outer ends of a process's streams. They do not block. With a terminal, `stdin` and `stdout` are the terminal too.
#[derive(Debug, Default)]
pub struct Streams {
    pub stdin: Option<OwnedFd>,
    pub stdout: Option<OwnedFd>,
    pub stderr: Option<OwnedFd>,
    pub terminal: Option<OwnedFd>,
}

/// The streams of a process that is about to start.
pub struct Stdio {
    options: StreamOptions,
    /// The process's standard input, output and error output. Empty if it gets a terminal.
    inner: Option<[OwnedFd; 3]>,
    outer: Streams,
    /// The terminal is created inside the container, and is sent to this socket.
    console: Option<UnixListener>,
}

impl Stdio {
    /// Creates the streams that `options` ask for. The others lead to `/dev/null`. The process's `user` becomes
    /// their owner, or the process could not open `/dev/stdout` (runc does the same).
    pub fn new(options: StreamOptions, user: Uid) -> io::Result<Stdio> {
        let mut stdio = Stdio { options, inner: None, outer: Streams::default(), console: None };
        if options.tty {
            remove(Path::new(CONSOLE_SOCKET))?;
            let listener = UnixListener::bind(CONSOLE_SOCKET)?;
            listener.set_nonblocking(true)?;
            stdio.console = Some(listener);
            return Ok(stdio);
        }
        let mut inner = [null()?, null()?, null()?];
        if options.stdin {
            let (reader, writer) = pipe(user)?;
            set_nonblocking(&writer)?;
            inner[0] = reader;
            stdio.outer.stdin = Some(writer);
        }
        for (index, is_wanted, outer) in
            [(1, options.stdout, &mut stdio.outer.stdout), (2, options.stderr, &mut stdio.outer.stderr)]
        {
            if is_wanted {
                let (reader, writer) = pipe(user)?;
                set_nonblocking(&reader)?;
                inner[index] = writer;
                *outer = Some(reader);
            }
        }
        stdio.inner = Some(inner);
        Ok(stdio)
    }

    /// The inner ends for a handler. `None` if the process gets a terminal.
    pub fn take_pipes(&mut self) -> Option<[OwnedFd; 3]> {
        self.inner.take()
    }

    /// The inner ends for a process that the shim starts itself.
    pub fn take_inner(&mut self) -> io::Result<InnerStreams> {
        Ok(match self.take_pipes() {
            Some(pipes) => InnerStreams::Pipes(pipes),
            None => InnerStreams::Terminal(UnixStream::connect(CONSOLE_SOCKET)?),
        })
    }

    /// The outer ends, once the process exists.
    pub fn into_streams(self) -> io::Result<Streams> {
        let Some(listener) = &self.console else { return Ok(self.outer) };
        let terminal = receive_terminal(listener)?;
        remove(Path::new(CONSOLE_SOCKET))?;
        set_nonblocking(&terminal)?;
        Ok(Streams {
            stdin: self.options.stdin.then(|| terminal.try_clone()).transpose()?,
            stdout: self.options.stdout.then(|| terminal.try_clone()).transpose()?,
            stderr: None,
            terminal: Some(terminal),
        })
    }
}

fn null() -> io::Result<OwnedFd> {
    Ok(File::options().read(true).write(true).open("/dev/null")?.into())
}

/// The reading and the writing end of a pipe that the user may open again.
fn pipe(user: Uid) -> io::Result<(OwnedFd, OwnedFd)> {
    let (reader, writer) = pipe2(OFlag::O_CLOEXEC)?;
    fchown(&writer, Some(user), None)?;
    Ok((reader, writer))
}

/// Receives the terminal that the new process has sent. Does not wait.
fn receive_terminal(listener: &UnixListener) -> io::Result<OwnedFd> {
    let (stream, _) = listener.accept()?;
    stream.set_nonblocking(true)?;
    let mut space = [MaybeUninit::uninit(); cmsg_space!(ScmRights(1))];
    let mut ancillary = RecvAncillaryBuffer::new(&mut space);
    recvmsg(&stream, &mut [IoSliceMut::new(&mut [0; 64])], &mut ancillary, RecvFlags::CMSG_CLOEXEC)?;
    let received = ancillary.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    received.ok_or_else(|| io::Error::new(io::ErrorKind::NotFound, "the container's terminal is missing"))
}

fn set_nonblocking(descriptor: &OwnedFd) -> io::Result<()> {
    let flags = OFlag::from_bits_retain(fcntl(descriptor, FcntlArg::F_GETFL)?);
    fcntl(descriptor, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
    Ok(())
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}
