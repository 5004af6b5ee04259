//! A client that is attached to a container, and gets a copy of its output.
//!
//! The container waits for a client that does not read, but not for long. A client that writes the input, and so uses the
//! container like a terminal, must only read on. One that only watches must catch up, so that it does not slow the container down
//! for ever.

use std::{
    io,
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::UnixStream,
    },
};

use jiff::{SignedDuration, Timestamp};
use nix::{
    errno::Errno,
    fcntl::{FcntlArg, OFlag, fcntl},
    poll::{PollFd, PollFlags, PollTimeout, poll},
    unistd::{pipe2, write},
};
use rustix::io::ioctl_fionread;

use super::{super::protocol::Response, log_file::Stream, response::respond};

/// How far behind a client may be that only watches, before it delays the container. Also the largest pipe that the kernel allows
/// without a setting.
const WATCHER_PIPE_BYTES: i32 = 1 << 20;
/// How long a container waits for a client: until it reads something, or until it has caught up.
const STALL_LIMIT: SignedDuration = SignedDuration::from_secs(5);

pub struct Attachment {
    connection: UnixStream,
    outputs: Vec<Output>,
    input: Input,
    /// Whether this client may read slowly, if only it reads.
    may_be_slow: bool,
    /// When the container last began to wait for this client.
    stalled_since: Option<Timestamp>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Input {
    /// The client did not ask for it.
    None,
    Open,
    Ended,
}

struct Output {
    stream: Stream,
    pipe: OwnedFd,
    /// What did not fit into the pipe.
    pending: Vec<u8>,
}

/// What the client has done to its connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientEvent {
    InputEnded,
    Detached,
}

impl Attachment {
    /// Creates a pipe for each stream. Also returns the ends for the client.
    pub fn new(connection: UnixStream, input: Input, streams: &[Stream]) -> io::Result<(Attachment, Vec<OwnedFd>)> {
        let may_be_slow = input == Input::Open;
        let mut readers = Vec::new();
        let mut outputs = Vec::new();
        for stream in streams {
            let (reader, pipe) = pipe2(OFlag::O_CLOEXEC | OFlag::O_NONBLOCK)?;
            if !may_be_slow {
                fcntl(&pipe, FcntlArg::F_SETPIPE_SZ(WATCHER_PIPE_BYTES))?;
            }
            readers.push(reader);
            outputs.push(Output { stream: *stream, pipe, pending: Vec::new() });
        }
        Ok((Attachment { connection, outputs, input, may_be_slow, stalled_since: None }, readers))
    }

    pub fn input(&self) -> Input {
        self.input
    }

    /// What to wait for: the end of the connection, and room for output that is pending.
    pub fn descriptors(&self) -> impl Iterator<Item = PollFd<'_>> {
        let pending = self.outputs.iter().filter(|output| !output.pending.is_empty());
        let connection = PollFd::new(self.connection.as_fd(), self.connection_events());
        pending.map(|output| PollFd::new(output.pipe.as_fd(), PollFlags::POLLOUT)).chain([connection])
    }

    /// The client sends nothing, so its connection is readable when the client has closed its direction. `POLLHUP` always comes.
    fn connection_events(&self) -> PollFlags {
        if self.input == Input::Ended { PollFlags::empty() } else { PollFlags::POLLIN }
    }

    /// Checks the connection without waiting.
    pub fn change(&mut self) -> Option<ClientEvent> {
        let mut descriptors = [PollFd::new(self.connection.as_fd(), self.connection_events())];
        let events = match poll(&mut descriptors, PollTimeout::ZERO) {
            Ok(0) | Err(Errno::EINTR) => return None,
            Ok(_) => descriptors[0].revents().unwrap_or(PollFlags::POLLHUP),
            Err(_) => PollFlags::POLLHUP,
        };
        if self.input == Input::Open && !events.intersects(PollFlags::POLLHUP | PollFlags::POLLERR) {
            self.input = Input::Ended;
            return Some(ClientEvent::InputEnded);
        }
        Some(ClientEvent::Detached)
    }

    /// Gives the client new output of the container.
    pub fn push(&mut self, stream: Stream, bytes: &[u8], now: Timestamp) {
        for output in self.outputs.iter_mut().filter(|output| output.stream == stream) {
            output.pending.extend_from_slice(bytes);
        }
        self.flush(now);
    }

    /// Writes as much pending output as fits.
    pub fn flush(&mut self, now: Timestamp) {
        let mut made_progress = false;
        self.outputs.retain_mut(|output| {
            while !output.pending.is_empty() {
                match write(&output.pipe, &output.pending) {
                    Ok(count) => {
                        output.pending.drain(..count);
                        made_progress = true;
                    }
                    Err(Errno::EINTR) => {}
                    Err(Errno::EAGAIN) => return true,
                    // The client has closed this output.
                    Err(_) => return false,
                }
            }
            true
        });
        if (made_progress && self.may_be_slow) || self.has_read_everything() {
            self.stalled_since = None;
        }
        if self.is_behind() {
            self.stalled_since.get_or_insert(now);
        }
    }

    fn has_read_everything(&self) -> bool {
        self.outputs.iter().all(|output| output.pending.is_empty() && matches!(ioctl_fionread(&output.pipe), Ok(0)))
    }

    /// Whether the container must not write more until this client has read.
    pub fn is_behind(&self) -> bool {
        self.outputs.iter().any(|output| !output.pending.is_empty())
    }

    pub fn is_too_slow(&self, now: Timestamp) -> bool {
        self.is_behind() && self.stalled_since.is_some_and(|since| now.duration_since(since) >= STALL_LIMIT)
    }

    /// After the container's exit a slow client delays nobody.
    pub fn on_container_exit(&mut self) {
        self.may_be_slow = true;
    }

    /// Tells the client why it is detached.
    pub fn close(self, response: &Response) {
        respond(self.connection, response);
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read;

    use trireme_primitives::clock::{Clock, SystemClock};

    use super::*;

    fn attach(input: Input) -> (Attachment, UnixStream, std::fs::File) {
        let (connection, client) = UnixStream::pair().unwrap();
        let (attachment, mut outputs) = Attachment::new(connection, input, &[Stream::Stdout]).unwrap();
        (attachment, client, outputs.remove(0).into())
    }

    #[test]
    fn a_client_that_reads_too_little_is_detached() {
        let start = SystemClock.now();
        let text = vec![b'x'; 3 << 20];
        let read = |output: &mut std::fs::File| output.read_exact(&mut vec![0; 64 << 10]).unwrap();
        for (input, reading_is_enough) in [(Input::Open, true), (Input::None, false)] {
            let (mut client, _connection, mut output) = attach(input);
            client.push(Stream::Stderr, &text, start);
            assert!(!client.is_behind(), "it did not ask for this stream");
            client.push(Stream::Stdout, &text, start);
            assert!(client.is_behind() && !client.is_too_slow(start));
            read(&mut output);
            let later = start + STALL_LIMIT;
            client.flush(later);
            assert_eq!(client.is_too_slow(later), !reading_is_enough, "{input:?}");
            assert!(client.is_too_slow(later + STALL_LIMIT));
            while client.is_behind() {
                read(&mut output);
                client.flush(later);
            }
            drop(output);
            client.push(Stream::Stdout, &text, later);
            assert!(!client.is_behind(), "it has closed the output");
        }
    }

    #[test]
    fn a_client_that_has_caught_up_may_fall_behind_again() {
        let start = SystemClock.now();
        let text = vec![b'x'; 2 << 20];
        let (mut watcher, _connection, mut output) = attach(Input::None);
        watcher.push(Stream::Stdout, &text, start);
        for _ in 0..text.len() >> 12 {
            output.read_exact(&mut [0; 1 << 12]).unwrap();
            watcher.flush(start);
        }
        let later = start + STALL_LIMIT;
        watcher.push(Stream::Stdout, &text, later);
        assert!(watcher.is_behind() && !watcher.is_too_slow(later));
    }

    #[test]
    fn a_client_ends_its_input_before_it_detaches() {
        let (mut user, connection, _output) = attach(Input::Open);
        assert_eq!(user.change(), None);
        connection.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!((user.change(), user.input()), (Some(ClientEvent::InputEnded), Input::Ended));
        assert_eq!(user.change(), None);
        drop(connection);
        assert_eq!(user.change(), Some(ClientEvent::Detached));

        let (mut watcher, connection, _output) = attach(Input::None);
        connection.shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(watcher.change(), Some(ClientEvent::Detached));
    }
}
