//! One sandbox as the agent sees it: its directory, its shim, and what to do when the shim has exited.

use std::{
    collections::BTreeSet,
    fs, io,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use tokio::{net::UnixStream, sync::mpsc, task::AbortHandle};
use trireme_primitives::clock::Clock;

use super::{
    cgroup, client,
    protocol::{Request, Response},
    state::{self, ContainerRecord, RunRecord, SandboxDir, SandboxRecord, ShimRecord},
};
use crate::{
    files::blocking,
    runtime::{ContainerState, ContainerStatus, RuntimeError, RuntimeEvent},
};

pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
/// Between attempts to reach a shim.
const RECONNECT_INTERVAL: Duration = Duration::from_millis(100);
/// Exit code and reason of a container whose exit code is lost, as in containerd.
const UNKNOWN_EXIT_CODE: i32 = 255;
const UNKNOWN_EXIT_REASON: &str = "Unknown";

pub struct Sandbox {
    pub dir: SandboxDir,
    pub record: SandboxRecord,
    /// Whether the shim runs. The watcher clears it.
    alive: Arc<AtomicBool>,
    watcher: AbortHandle,
}

impl Drop for Sandbox {
    fn drop(&mut self) {
        self.watcher.abort();
    }
}

impl Sandbox {
    /// Starts to watch a sandbox. If its shim has exited, the watcher kills the sandbox's processes.
    pub async fn adopt(
        dir: SandboxDir,
        record: SandboxRecord,
        events: mpsc::Sender<RuntimeEvent>,
        clock: Arc<dyn Clock>,
    ) -> Sandbox {
        let alive = Arc::new(AtomicBool::new(false));
        let shim = if record.stopped { Shim::Gone } else { Shim::find(&dir).await };
        alive.store(!matches!(shim, Shim::Gone), Ordering::Release);
        let task = Watcher { dir: dir.clone(), record: record.clone(), alive: alive.clone(), events, clock };
        let watcher = tokio::spawn(task.run(shim)).abort_handle();
        Sandbox { dir, record, alive, watcher }
    }

    pub fn is_alive(&self) -> bool {
        self.alive.load(Ordering::Acquire)
    }

    pub async fn request(&self, request: &Request, timeout: Duration) -> io::Result<Response> {
        client::request(&self.dir, request, timeout).await
    }

    /// Describes why a request to this sandbox failed.
    pub fn error(&self, error: &io::Error, timeout: Duration) -> RuntimeError {
        match error.kind() {
            io::ErrorKind::TimedOut => RuntimeError::Timeout("the sandbox process", timeout),
            _ => RuntimeError::Unavailable(format!("sandbox {}: {error}", self.record.id)),
        }
    }

    /// Like [`Sandbox::request`], for responses with descriptors.
    pub async fn open(&self, request: &Request, timeout: Duration) -> io::Result<client::Opened> {
        client::open(&self.dir, request, timeout).await
    }

    /// The records of this sandbox's containers. Blocking.
    pub fn containers(&self) -> io::Result<Vec<ContainerRecord>> {
        container_records(&self.dir)
    }

    /// The state of a container, from its files and the shim. Blocking.
    pub fn status(&self, record: ContainerRecord) -> io::Result<ContainerStatus> {
        let run: Option<RunRecord> = state::load(&self.dir.container(&record.id).run_record())?;
        Ok(container_status(record, run, self.is_alive()))
    }
}

/// Ends every process of the sandbox: asks the shim first, then kills what is left in the cgroup.
pub async fn end_processes(dir: &SandboxDir, record: &SandboxRecord) -> io::Result<()> {
    if let Err(error) = client::request(dir, &Request::Shutdown, SHUTDOWN_TIMEOUT).await {
        tracing::debug!(sandbox = record.id, %error, "failed to shut down the shim; killing its cgroup");
    }
    let record = record.clone();
    blocking(move || {
        for cgroup in record.cgroups() {
            cgroup::kill_all(cgroup)?;
            cgroup::remove(cgroup)?;
        }
        // The pod's cgroup stays if another sandbox of the pod still uses it.
        record.cgroup.parent().filter(|pod| pod.components().count() > 2).map_or(Ok(()), cgroup::remove_if_empty)
    })
    .await
}

/// Records an unknown exit code for each container that has started and has no exit on record. For sandboxes without a shim.
/// Blocking.
pub fn record_unknown_exits(dir: &SandboxDir, clock: &dyn Clock) -> io::Result<()> {
    for record in container_records(dir)? {
        let path = dir.container(&record.id).run_record();
        let Some(run) = state::load::<RunRecord>(&path)? else { continue };
        if run.finished_at.is_none() {
            let ended = RunRecord {
                finished_at: Some(clock.now()),
                exit_code: UNKNOWN_EXIT_CODE,
                reason: UNKNOWN_EXIT_REASON.to_owned(),
                ..run
            };
            state::save(&path, &ended)?;
        }
    }
    Ok(())
}

/// Reads the containers' records in a sandbox's directory, the oldest first. A directory without a record is not a container.
/// Blocking.
pub fn container_records(dir: &SandboxDir) -> io::Result<Vec<ContainerRecord>> {
    let mut records = Vec::new();
    let list = match fs::read_dir(dir.containers()) {
        Ok(list) => list,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(records),
        Err(error) => return Err(error),
    };
    for entry in list {
        let id = entry?.file_name();
        if let Some(record) = state::load::<ContainerRecord>(&dir.container(&id.to_string_lossy()).record())? {
            records.push(record);
        }
    }
    records.sort_by(|one, other| one.created_at.cmp(&other.created_at).then_with(|| one.id.cmp(&other.id)));
    Ok(records)
}

/// The names of all container directories, with or without a record. Blocking.
pub fn container_names(dir: &SandboxDir) -> io::Result<BTreeSet<String>> {
    match fs::read_dir(dir.containers()) {
        Ok(list) => list.map(|entry| Ok(entry?.file_name().to_string_lossy().into_owned())).collect(),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(BTreeSet::new()),
        Err(error) => Err(error),
    }
}

fn container_status(record: ContainerRecord, run: Option<RunRecord>, shim_is_alive: bool) -> ContainerStatus {
    let was_started = run.is_some();
    let run = run.unwrap_or_default();
    let state = match (run.finished_at, was_started, shim_is_alive) {
        (Some(_), _, _) => ContainerState::Exited,
        (None, true, true) => ContainerState::Running,
        (None, true, false) => ContainerState::Unknown,
        (None, false, _) => ContainerState::Created,
    };
    ContainerStatus {
        id: record.id,
        sandbox_id: record.sandbox_id,
        pod: record.pod,
        name: record.config.name,
        attempt: record.config.attempt,
        state,
        created_at: record.created_at,
        started_at: run.started_at,
        finished_at: run.finished_at,
        exit_code: run.exit_code,
        signal: run.signal,
        reason: run.reason,
        message: run.message,
        image: record.image_reference,
        image_id: record.image_id,
        log_path: record.log_path,
        user: run.user,
    }
}

/// The state of a sandbox's shim.
enum Shim {
    /// The shim reports changes on this connection.
    Connected(UnixStream),
    /// The shim runs but did not accept a connection. The machine may be busy or short of descriptors.
    Busy,
    Gone,
}

impl Shim {
    async fn find(dir: &SandboxDir) -> Shim {
        let error = match client::watch(dir).await {
            Ok(connection) => return Shim::Connected(connection),
            Err(error) => error,
        };
        // No process listens on the socket, or the socket does not exist.
        let is_closed = matches!(error.kind(), io::ErrorKind::ConnectionRefused | io::ErrorKind::NotFound);
        if is_closed || matches!(state::load(&dir.shim_record()), Ok(Some(record)) if !has_process(&record)) {
            return Shim::Gone;
        }
        tracing::debug!(dir = %dir.0.display(), %error, "failed to connect to a shim; retrying");
        Shim::Busy
    }
}

fn has_process(record: &ShimRecord) -> bool {
    Path::new("/proc").join(record.process.to_string()).exists()
}

struct Watcher {
    dir: SandboxDir,
    record: SandboxRecord,
    alive: Arc<AtomicBool>,
    events: mpsc::Sender<RuntimeEvent>,
    clock: Arc<dyn Clock>,
}

impl Watcher {
    async fn run(self, mut shim: Shim) {
        loop {
            match shim {
                Shim::Connected(mut connection) => {
                    while client::wait_for_change(&mut connection).await.is_ok() {
                        self.send_event();
                    }
                }
                Shim::Busy => {}
                Shim::Gone => break,
            }
            tokio::time::sleep(RECONNECT_INTERVAL).await;
            shim = Shim::find(&self.dir).await;
            self.send_event();
        }
        self.alive.store(false, Ordering::Release);
        let dir = self.dir.clone();
        let record = self.record.clone();
        let clock = self.clock.clone();
        let ended = blocking(move || {
            for cgroup in record.cgroups() {
                cgroup::kill_all(cgroup)?;
            }
            record_unknown_exits(&dir, &*clock)
        });
        if let Err(error) = ended.await {
            tracing::warn!(sandbox = self.record.id, %error, "failed to stop a sandbox without a shim");
        }
        self.send_event();
    }

    /// Drops the event if the queue is full: the agent checks every pod regularly anyway.
    fn send_event(&self) {
        drop(self.events.try_send(RuntimeEvent { pod: self.record.config.pod.clone() }));
    }
}

#[cfg(test)]
mod tests {
    use std::os::fd::{AsRawFd, OwnedFd};

    use nix::sys::socket::{AddressFamily, Backlog, SockFlag, SockType, UnixAddr, bind, listen, socket};
    use trireme_primitives::clock::SystemClock;

    use super::*;
    use crate::{
        image::ProcessDefaults,
        runtime::{ContainerConfig, ContainerResources, ContainerSecurity, PodIdentity, SandboxConfig},
    };

    fn record() -> ContainerRecord {
        ContainerRecord {
            id: "c".to_owned(),
            sandbox_id: "s".to_owned(),
            pod: PodIdentity { namespace: "n".to_owned(), name: "p".to_owned(), uid: "u".to_owned() },
            config: ContainerConfig {
                name: "main".to_owned(),
                attempt: 3,
                image: "i".to_owned(),
                command: Vec::new(),
                args: Vec::new(),
                working_directory: None,
                environment: Vec::new(),
                mounts: Vec::new(),
                devices: Vec::new(),
                host_devices: Vec::new(),
                cdi_devices: Vec::new(),
                resources: ContainerResources::default(),
                security: ContainerSecurity::default(),
                stdin: false,
                stdin_once: false,
                tty: false,
                target_container: None,
                stop_signal: None,
                log_path: "l".into(),
                labels: Default::default(),
                annotations: Default::default(),
            },
            image_id: "sha256:1".to_owned(),
            image_reference: "i".to_owned(),
            defaults: ProcessDefaults::default(),
            layers_dir: "/l".into(),
            layers: Vec::new(),
            cgroup: "/c".into(),
            log_path: "/l".into(),
            created_at: jiff::Timestamp::UNIX_EPOCH,
            app_armor_profile: None,
            device_edits: Default::default(),
        }
    }

    #[test]
    fn the_state_depends_on_the_run_record_and_the_shim() {
        let running = RunRecord { started_at: Some(jiff::Timestamp::UNIX_EPOCH), ..RunRecord::default() };
        let ended = RunRecord { finished_at: Some(jiff::Timestamp::UNIX_EPOCH), exit_code: 7, ..running.clone() };
        for (run, alive, expected) in [
            (None, true, ContainerState::Created),
            (Some(running.clone()), true, ContainerState::Running),
            (Some(running), false, ContainerState::Unknown),
            (Some(ended), false, ContainerState::Exited),
        ] {
            assert_eq!(container_status(record(), run, alive).state, expected);
        }
    }

    /// A socket whose queue of connections is full.
    fn busy_socket(path: &Path) -> (OwnedFd, std::os::unix::net::UnixStream) {
        let socket = socket(AddressFamily::Unix, SockType::Stream, SockFlag::empty(), None).unwrap();
        bind(socket.as_raw_fd(), &UnixAddr::new(path).unwrap()).unwrap();
        listen(&socket, Backlog::new(0).unwrap()).unwrap();
        (socket, std::os::unix::net::UnixStream::connect(path).unwrap())
    }

    #[tokio::test]
    async fn containers_end_when_their_shim_exits_but_not_when_it_is_busy() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = SandboxDir(temporary.path().to_owned());
        let container = dir.container("c");
        fs::create_dir_all(&container.0).unwrap();
        state::save(&container.record(), &record()).unwrap();
        let run = || state::load::<RunRecord>(&container.run_record()).unwrap().unwrap();
        state::save(&container.run_record(), &RunRecord::default()).unwrap();
        let process = i32::try_from(std::process::id()).unwrap();
        state::save(&dir.shim_record(), &ShimRecord { process, pause: None, user_namespace: None, applies_device_edits: true })
            .unwrap();
        let busy = busy_socket(&dir.socket());

        let sandbox_record = SandboxRecord {
            id: "s".to_owned(),
            config: SandboxConfig::default(),
            created_at: jiff::Timestamp::UNIX_EPOCH,
            cgroup: format!("/trireme-test-{}", uuid::Uuid::new_v4()).into(),
            shim_cgroup: None,
            addresses: Vec::new(),
            complete: true,
            stopped: false,
            handler_program: None,
        };
        let (events, mut changes) = mpsc::channel(1);
        let sandbox = Sandbox::adopt(dir, sandbox_record, events, Arc::new(SystemClock)).await;
        changes.recv().await.unwrap();
        assert!(sandbox.is_alive() && run().finished_at.is_none(), "the shim is busy but runs");

        drop(busy);
        while sandbox.is_alive() || run().finished_at.is_none() {
            changes.recv().await.unwrap();
        }
        assert_eq!(run().reason, "Unknown");
    }
}
