//! The shim's main loop: one `poll` over its socket, its children and their outputs.

use std::{
    collections::HashMap,
    io::{self, Read},
    os::{
        fd::{AsFd, OwnedFd},
        unix::net::{UnixListener, UnixStream},
    },
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    sys::{
        signal::{Signal, kill},
        signalfd::{SfdFlags, SignalFd},
        socket::{AddressFamily, SockFlag, SockType, socket},
    },
    unistd::Pid,
};
use rustix::process::{WaitOptions, WaitStatus, wait};
use trireme_primitives::clock::{Clock, SystemClock};

use super::{
    super::{
        cgroup,
        failure::{LaunchContext, LaunchError},
        protocol::{Request, Response, StreamKind, send, unframe},
        signals,
        state::{self, ContainerRecord, RunRecord, ShimRecord},
    },
    attachment::{Attachment, ClientEvent},
    commands::{Commands, code_and_signal},
    container,
    log_file::LogFile,
    pod::Pod,
    response::{RESPONSE_TIMEOUT, respond, respond_with, send_streams},
    running::RunningContainer,
    stdio::Streams,
};
use crate::runtime::StreamOptions;

/// The longest sleep of the loop while a command with a deadline runs.
const DEADLINE_CHECK_MS: u16 = 50;
/// The longest sleep of the loop while an exit is not on disk, or a client does not read.
const RETRY_MS: u16 = 1000;
/// The size of one read.
const READ_BYTES: usize = 4096;
/// Exit code of a container that failed to start, as in containerd.
const START_ERROR_CODE: i32 = 128;

pub struct Server {
    pod: Pod,
    listener: UnixListener,
    children: SignalFd,
    containers: HashMap<String, RunningContainer>,
    /// The exits that are not on disk yet, by container id. The disk may be full.
    unsaved_exits: Vec<(String, RunRecord)>,
    commands: Commands,
    /// Clients of exited containers that have not read everything yet.
    leaving: Vec<Attachment>,
    /// Connections whose request is incomplete.
    clients: Vec<Client>,
    /// Connections that wait for a container's exit, by container id.
    exit_waiters: Vec<(String, UnixStream)>,
    watchers: Vec<UnixStream>,
    /// Connections that asked for the shutdown. They get their response when no container runs.
    shutdown: Option<Vec<UnixStream>>,
}

struct Client {
    stream: UnixStream,
    buffer: Vec<u8>,
}

#[derive(Clone, Copy)]
enum Ready {
    Listener,
    Children,
    Client(usize),
    Stream,
    Watcher,
}

impl Server {
    pub fn new(pod: Pod, listener: UnixListener, signals: &nix::sys::signal::SigSet) -> io::Result<Server> {
        let children = SignalFd::with_flags(signals, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC)?;
        Ok(Server {
            pod,
            listener,
            children,
            containers: HashMap::new(),
            unsaved_exits: Vec::new(),
            commands: Commands::default(),
            leaving: Vec::new(),
            clients: Vec::new(),
            exit_waiters: Vec::new(),
            watchers: Vec::new(),
            shutdown: None,
        })
    }

    /// Serves requests until the shutdown.
    pub fn run(mut self) -> io::Result<()> {
        loop {
            let mut readable_clients = Vec::new();
            for ready in self.wait()? {
                match ready {
                    Ready::Listener => self.accept(),
                    Ready::Children => while matches!(self.children.read_signal(), Ok(Some(_))) {},
                    Ready::Client(index) => readable_clients.push(index),
                    Ready::Stream => {}
                    Ready::Watcher => self.drop_closed_watchers(),
                }
            }
            self.commands.hang_up();
            self.commands.kill_overdue(SystemClock.now());
            self.reap();
            self.save_exits();
            self.serve_streams();
            for index in readable_clients.into_iter().rev() {
                self.read_client(index);
            }
            if self.shutdown.is_some() && self.containers.is_empty() && self.commands.is_empty() {
                return self.shut_down();
            }
        }
    }

    fn wait(&self) -> io::Result<Vec<Ready>> {
        let mut tokens = vec![Ready::Listener, Ready::Children];
        let mut descriptors =
            vec![PollFd::new(self.listener.as_fd(), PollFlags::POLLIN), PollFd::new(self.children.as_fd(), PollFlags::POLLIN)];
        for (index, client) in self.clients.iter().enumerate() {
            tokens.push(Ready::Client(index));
            descriptors.push(PollFd::new(client.stream.as_fd(), PollFlags::POLLIN));
        }
        let streams = self.containers.values().flat_map(RunningContainer::descriptors);
        let leaving = self.leaving.iter().flat_map(Attachment::descriptors);
        for stream in streams.chain(leaving).chain(self.commands.descriptors()) {
            tokens.push(Ready::Stream);
            descriptors.push(stream);
        }
        for watcher in &self.watchers {
            tokens.push(Ready::Watcher);
            descriptors.push(PollFd::new(watcher.as_fd(), PollFlags::POLLIN));
        }
        let is_waiting = !self.unsaved_exits.is_empty()
            || !self.leaving.is_empty()
            || self.containers.values().any(RunningContainer::is_held_up);
        let timeout = match (self.commands.have_deadlines(), is_waiting) {
            (true, _) => PollTimeout::from(DEADLINE_CHECK_MS),
            (false, true) => PollTimeout::from(RETRY_MS),
            (false, false) => PollTimeout::NONE,
        };
        match poll(&mut descriptors, timeout) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(tokens.into_iter().zip(&descriptors).filter(|(_, descriptor)| is_ready(descriptor)).map(|(token, _)| token).collect())
    }

    fn accept(&mut self) {
        while let Ok((stream, _)) = self.listener.accept() {
            if stream.set_nonblocking(true).is_ok() {
                self.clients.push(Client { stream, buffer: Vec::new() });
            }
        }
    }

    fn read_client(&mut self, index: usize) {
        let client = &mut self.clients[index];
        let mut chunk = vec![0; READ_BYTES];
        let closed = loop {
            match client.stream.read(&mut chunk) {
                Ok(0) => break true,
                Ok(count) => client.buffer.extend_from_slice(&chunk[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break false,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(_) => break true,
            }
        };
        match unframe::<Request>(&client.buffer) {
            Ok(Some(request)) => {
                let client = self.clients.swap_remove(index);
                self.handle(request, client.stream);
            }
            Ok(None) if !closed => {}
            Ok(None) | Err(_) => {
                self.clients.swap_remove(index);
            }
        }
    }

    fn handle(&mut self, request: Request, client: UnixStream) {
        match request {
            Request::Ping => respond(client, &Response::Done),
            Request::Start { id } => {
                let response = self.start(&id);
                respond(client, &response);
                self.notify_watchers();
            }
            Request::Signal { id, signal } => {
                let response = self.signal(&id, signal);
                respond(client, &response);
            }
            Request::Kill { id } => {
                let response = self.kill(&id);
                respond(client, &response);
            }
            Request::Wait { id } if self.containers.contains_key(&id) => self.exit_waiters.push((id, client)),
            Request::Wait { .. } => respond(client, &Response::NotRunning),
            Request::Exec { id, command, options, timeout_ms } => self.exec(&id, &command, options, timeout_ms, client),
            Request::Attach { id, options } => match self.containers.get_mut(&id) {
                Some(container) => container.attach(options, client),
                None => respond(client, &Response::NotRunning),
            },
            Request::Sockets => send_sockets(client),
            Request::ReopenLog { id } => {
                let response = match self.containers.get_mut(&id) {
                    None => Response::NotRunning,
                    Some(container) => match container.log.reopen() {
                        Ok(()) => Response::Done,
                        Err(error) => Response::Failed { message: error.to_string() },
                    },
                };
                respond(client, &response);
            }
            Request::Watch => self.watchers.push(client),
            Request::Shutdown => {
                for id in self.containers.keys().cloned().collect::<Vec<_>>() {
                    self.kill(&id);
                }
                self.shutdown.get_or_insert_default().push(client);
            }
        }
    }

    fn start(&mut self, id: &str) -> Response {
        if self.containers.contains_key(id) {
            return Response::Done;
        }
        if self.shutdown.is_some() {
            return Response::Failed { message: "the sandbox is being stopped".to_owned() };
        }
        let bundle = self.pod.dir.container(id);
        let record: ContainerRecord = match state::load(&bundle.record()) {
            Ok(Some(record)) => record,
            Ok(None) => return Response::Failed { message: "the container has no record".to_owned() },
            Err(error) => return Response::Failed { message: format!("failed to read the container's record: {error}") },
        };
        let started = LogFile::open(record.log_path.clone())
            .step(format_args!("open log file {}", record.log_path.display()))
            .and_then(|log| {
                let processes = self.processes_for(&record)?;
                Ok((log, container::start(&self.pod, &processes, &record)?))
            });
        let (log, started) = match started {
            Ok(started) => started,
            Err(error) => return self.record_failed_start(&record, error.to_string()),
        };
        let run = RunRecord {
            started_at: Some(SystemClock.now()),
            process: Some(started.process),
            user: Some(started.user.clone()),
            ..RunRecord::default()
        };
        // A restarted agent reads from this record that the container was started.
        let saved = state::save(&bundle.run_record(), &run);
        self.containers.insert(id.to_owned(), RunningContainer::new(started, record, run, log));
        match saved {
            Ok(()) => Response::Done,
            Err(error) => {
                self.kill(id);
                Response::Failed { message: format!("failed to write the container's run record: {error}") }
            }
        }
    }

    /// The sandbox's processes for the configuration of a container: it may share another container's process namespace.
    fn processes_for(&self, record: &ContainerRecord) -> Result<ShimRecord, LaunchError> {
        let shares_all = self.pod.shim.pause.is_some() || self.pod.sandbox.config.host_pid;
        let target = match &record.config.target_container {
            Some(target) if !shares_all => target,
            _ => return Ok(self.pod.shim.clone()),
        };
        let target = self.containers.get(target).ok_or_else(|| LaunchError::TargetNotRunning { id: target.clone() })?;
        Ok(ShimRecord { pause: Some(target.process), ..self.pod.shim.clone() })
    }

    fn record_failed_start(&self, record: &ContainerRecord, message: String) -> Response {
        let now = SystemClock.now();
        let run = RunRecord {
            started_at: None,
            process: None,
            finished_at: Some(now),
            exit_code: START_ERROR_CODE,
            signal: 0,
            reason: "StartError".to_owned(),
            message: message.clone(),
            user: None,
        };
        let cleaned = container::clean_up(&self.pod, record);
        let saved = state::save(&self.pod.dir.container(&record.id).run_record(), &run);
        match cleaned.and(saved) {
            Ok(()) => Response::Failed { message },
            Err(error) => Response::Failed { message: format!("{message}; cleaning up: {error}") },
        }
    }

    fn signal(&mut self, id: &str, signal: i32) -> Response {
        let Some(container) = self.containers.get(id) else { return Response::NotRunning };
        match signals::send(container.process, signal) {
            Ok(()) => Response::Done,
            Err(Errno::ESRCH) => Response::NotRunning,
            Err(error) => Response::Failed { message: error.desc().to_owned() },
        }
    }

    fn kill(&mut self, id: &str) -> Response {
        let Some(container) = self.containers.get(id) else { return Response::NotRunning };
        let _ = kill(Pid::from_raw(container.process), Signal::SIGKILL);
        Response::Done
    }

    fn exec(&mut self, id: &str, command: &[String], options: StreamOptions, timeout_ms: Option<u64>, mut client: UnixStream) {
        let Some(container) = self.containers.get(id) else { return respond(client, &Response::NotRunning) };
        if self.commands.is_full() {
            let message = "too many commands are running in the pod's containers".to_owned();
            return respond(client, &Response::Failed { message });
        }
        match container::exec(&self.pod, id, container.process, command, options) {
            Err(error) => respond(client, &Response::Failed { message: error.to_string() }),
            Ok(started) => {
                let Streams { stdin, stdout, stderr, terminal } = started.streams;
                let streams = [
                    (StreamKind::Stdin, stdin),
                    (StreamKind::Stdout, stdout),
                    (StreamKind::Stderr, stderr),
                    (StreamKind::Terminal, terminal),
                ];
                send_streams(&mut client, streams.into_iter().filter_map(|(kind, stream)| Some((kind, stream?))).collect());
                self.commands.add(started.process, client, timeout_ms, SystemClock.now());
            }
        }
    }

    /// Moves output to logs and clients.
    fn serve_streams(&mut self) {
        for container in self.containers.values_mut() {
            container.serve_attachments();
            container.read_outputs();
        }
        let now = SystemClock.now();
        for mut attachment in std::mem::take(&mut self.leaving) {
            attachment.flush(now);
            if !attachment.is_behind() {
                attachment.close(&Response::Done);
            } else if !attachment.is_too_slow(now) && attachment.change() != Some(ClientEvent::Detached) {
                self.leaving.push(attachment);
            }
        }
    }

    /// Collects the exits of all children: containers, commands, and orphans that the kernel gave to this process.
    fn reap(&mut self) {
        // nix would lose the exit of a process that a real-time signal has ended.
        while let Ok(Some((process, status))) = wait(WaitOptions::NOHANG) {
            let process = process.as_raw_nonzero().get();
            if self.commands.on_exit(process, status) {
                continue;
            }
            let id = self.containers.iter().find(|(_, container)| container.process == process).map(|(id, _)| id.clone());
            if let Some(id) = id {
                self.on_container_exit(&id, status);
            }
        }
    }

    fn on_container_exit(&mut self, id: &str, status: WaitStatus) {
        let Some(mut container) = self.containers.remove(id) else { return };
        let oom_killed = cgroup::count_oom_kills(&container.record.cgroup) > 0;
        let cleaned = container::clean_up(&self.pod, &container.record);
        self.leaving.extend(container.finish());
        let (exit_code, signal) = code_and_signal(status);
        let mut run = RunRecord { finished_at: Some(SystemClock.now()), exit_code, signal, ..container.run };
        run.reason = match (oom_killed, exit_code) {
            (true, _) => "OOMKilled",
            (false, 0) => "Completed",
            (false, _) => "Error",
        }
        .to_owned();
        if let Err(error) = cleaned {
            run.message = format!("cleaning up: {error}");
        }
        self.unsaved_exits.push((id.to_owned(), run));
        self.save_exits();
        for (_, client) in self.exit_waiters.extract_if(.., |(waited, _)| waited == id) {
            respond(client, &Response::Done);
        }
    }

    /// Writes the exits that are not on disk yet, and notifies the watchers if it could write one. The agent learns of an exit
    /// only from the disk.
    fn save_exits(&mut self) {
        let dir = &self.pod.dir;
        let before = self.unsaved_exits.len();
        self.unsaved_exits.retain(|(id, run)| {
            // The exit of a removed container is dropped: its directory is gone.
            let container = dir.container(id);
            container.0.is_dir() && state::save(&container.run_record(), run).is_err()
        });
        if self.unsaved_exits.len() < before {
            self.notify_watchers();
        }
    }

    fn notify_watchers(&mut self) {
        self.watchers.retain_mut(|watcher| {
            watcher.set_nonblocking(false).is_ok()
                && watcher.set_write_timeout(Some(RESPONSE_TIMEOUT)).is_ok()
                && send(watcher, &Response::Changed).is_ok()
        });
    }

    /// Watchers send nothing after their request, so one that is readable has closed its connection.
    fn drop_closed_watchers(&mut self) {
        self.watchers.retain_mut(|watcher| {
            let mut byte = [0];
            watcher.set_nonblocking(true).is_ok()
                && matches!(watcher.read(&mut byte), Err(error) if error.kind() == io::ErrorKind::WouldBlock)
        });
    }

    fn shut_down(self) -> io::Result<()> {
        if let Some(pause) = self.pod.shim.pause {
            let _ = kill(Pid::from_raw(pause), Signal::SIGKILL);
        }
        for client in self.shutdown.into_iter().flatten() {
            respond(client, &Response::Done);
        }
        Ok(())
    }
}

fn is_ready(descriptor: &PollFd<'_>) -> bool {
    descriptor.revents().is_some_and(|events| !events.is_empty())
}

/// Creates sockets in the pod's network namespace, as this process is in it. The agent connects them.
fn send_sockets(mut client: UnixStream) {
    match tcp_socket(AddressFamily::Inet) {
        Ok(first) => {
            // The kernel may have no IPv6.
            let sockets: Vec<OwnedFd> = [first].into_iter().chain(tcp_socket(AddressFamily::Inet6)).collect();
            respond_with(&mut client, &Response::Done, &sockets);
        }
        Err(error) => respond(client, &Response::Failed { message: error.desc().to_owned() }),
    }
}

fn tcp_socket(family: AddressFamily) -> nix::Result<OwnedFd> {
    socket(family, SockType::Stream, SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK, None)
}
