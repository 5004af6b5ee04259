//! A running container: its output goes to its log and to the clients that are attached.

use std::os::{
    fd::{AsFd, OwnedFd},
    unix::net::UnixStream,
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags},
    unistd::pipe,
};
use trireme_primitives::clock::{Clock, SystemClock};

use super::{
    super::{
        protocol::{Response, StreamKind},
        state::{ContainerRecord, RunRecord},
    },
    attachment::{Attachment, ClientEvent, Input},
    container::StartedProcess,
    log_file::{LineFormatter, LogFile, Stream},
    response::{respond, send_streams},
    stdio::Streams,
};
use crate::runtime::StreamOptions;

/// The size of one read.
const READ_BYTES: usize = 64 * 1024;
/// How many reads empty a pipe. The kernel gives a pipe up to 1 MiB without a setting.
const READS_PER_PIPE: usize = (1 << 20) / READ_BYTES;
/// Each client has up to four descriptors in the shim.
const MAX_ATTACHMENTS: usize = 32;

pub struct RunningContainer {
    pub process: i32,
    pub record: ContainerRecord,
    pub run: RunRecord,
    pub log: LogFile,
    /// The input is open as long as one process has this descriptor.
    stdin: Option<OwnedFd>,
    terminal: Option<OwnedFd>,
    outputs: Vec<Output>,
    attachments: Vec<Attachment>,
}

struct Output {
    stream: Stream,
    file: OwnedFd,
    lines: LineFormatter,
}

impl RunningContainer {
    pub fn new(started: StartedProcess, record: ContainerRecord, run: RunRecord, log: LogFile) -> RunningContainer {
        let Streams { stdin, stdout, stderr, terminal } = started.streams;
        let outputs = [(Stream::Stdout, stdout), (Stream::Stderr, stderr)]
            .into_iter()
            .filter_map(|(stream, file)| Some(Output { stream, file: file?, lines: LineFormatter::new(stream) }))
            .collect();
        let process = started.process;
        RunningContainer { process, record, run, log, stdin, terminal, outputs, attachments: Vec::new() }
    }

    /// What to wait for: new output, and changes of the clients.
    pub fn descriptors(&self) -> impl Iterator<Item = PollFd<'_>> {
        let outputs = if self.is_held_up() { &[][..] } else { &self.outputs[..] };
        let outputs = outputs.iter().map(|output| PollFd::new(output.file.as_fd(), PollFlags::POLLIN));
        outputs.chain(self.attachments.iter().flat_map(Attachment::descriptors))
    }

    /// Whether a client must read first.
    pub fn is_held_up(&self) -> bool {
        self.attachments.iter().any(Attachment::is_behind)
    }

    /// Passes on new output.
    pub fn read_outputs(&mut self) {
        if self.is_held_up() {
            return;
        }
        let now = SystemClock.now();
        self.outputs.retain_mut(|output| {
            let (bytes, has_ended) = read_available(&output.file);
            self.log.write(&output.lines.push(&bytes, now));
            for attachment in &mut self.attachments {
                attachment.push(output.stream, &bytes, now);
            }
            if has_ended {
                self.log.write(&output.lines.finish(now));
            }
            !has_ended
        });
    }

    /// Passes on all remaining output, after the container's exit. Returns the clients, who may have to read some of it.
    pub fn finish(&mut self) -> Vec<Attachment> {
        let now = SystemClock.now();
        for attachment in &mut self.attachments {
            attachment.on_container_exit();
        }
        for output in &mut self.outputs {
            // Processes in other containers may have opened this output, and may write for ever.
            for _ in 0..READS_PER_PIPE {
                let (bytes, _) = read_available(&output.file);
                if bytes.is_empty() {
                    break;
                }
                self.log.write(&output.lines.push(&bytes, now));
                for attachment in &mut self.attachments {
                    attachment.push(output.stream, &bytes, now);
                }
            }
            self.log.write(&output.lines.finish(now));
        }
        std::mem::take(&mut self.attachments)
    }

    /// Connects a client to the container's streams.
    pub fn attach(&mut self, options: StreamOptions, mut client: UnixStream) {
        if self.attachments.len() >= MAX_ATTACHMENTS {
            let message = format!("{MAX_ATTACHMENTS} clients are attached to the container already");
            return respond(client, &Response::Failed { message });
        }
        let attached = client.try_clone().and_then(|connection| self.connect(options, connection));
        match attached {
            Ok(streams) => send_streams(&mut client, streams),
            Err(error) => respond(client, &Response::Failed { message: format!("failed to attach: {error}") }),
        }
    }

    fn connect(&mut self, options: StreamOptions, connection: UnixStream) -> std::io::Result<Vec<(StreamKind, OwnedFd)>> {
        let mut streams = Vec::new();
        if let Some(terminal) = &self.terminal {
            streams.push((StreamKind::Terminal, terminal.try_clone()?));
        }
        let mut input = Input::None;
        if options.stdin {
            let stdin = match &self.stdin {
                Some(stdin) => {
                    input = Input::Open;
                    stdin.try_clone()?
                }
                // Nobody reads this pipe, so the client learns that there is no input.
                None => pipe()?.1,
            };
            streams.push((StreamKind::Stdin, stdin));
        }
        let mut wanted = Vec::new();
        if options.stdout {
            wanted.push((Stream::Stdout, StreamKind::Stdout));
        }
        if options.stderr && self.terminal.is_none() {
            wanted.push((Stream::Stderr, StreamKind::Stderr));
        }
        let outputs: Vec<Stream> = wanted.iter().map(|(stream, _)| *stream).collect();
        let (attachment, readers) = Attachment::new(connection, input, &outputs)?;
        streams.extend(wanted.into_iter().map(|(_, kind)| kind).zip(readers));
        self.attachments.push(attachment);
        Ok(streams)
    }

    /// Writes pending output, and handles the clients that have ended their input or detached, and those that are too slow.
    pub fn serve_attachments(&mut self) {
        let now = SystemClock.now();
        for mut attachment in std::mem::take(&mut self.attachments) {
            attachment.flush(now);
            if let Some(change) = attachment.change() {
                let ends_stdin = self.record.config.stdin_once && self.terminal.is_none() && attachment.input() != Input::None;
                if ends_stdin {
                    self.stdin = None;
                }
                // In all other cases the end of its input detaches a client, as in containerd.
                if !ends_stdin || change == ClientEvent::Detached {
                    continue;
                }
            }
            if attachment.is_too_slow(now) {
                let message = "the client did not read the container's output in time".to_owned();
                attachment.close(&Response::Failed { message });
            } else {
                self.attachments.push(attachment);
            }
        }
    }
}

/// Reads at most one buffer without blocking. Also returns whether the output has ended.
fn read_available(output: &OwnedFd) -> (Vec<u8>, bool) {
    let mut bytes = vec![0; READ_BYTES];
    match nix::unistd::read(output, &mut bytes) {
        Ok(0) => (Vec::new(), true),
        Ok(count) => {
            bytes.truncate(count);
            (bytes, false)
        }
        Err(Errno::EAGAIN | Errno::EINTR) => (Vec::new(), false),
        // A terminal returns EIO when no process has it open.
        Err(_) => (Vec::new(), true),
    }
}
