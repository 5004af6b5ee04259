//! A runtime without containers. Pods "run" at once, with invented addresses. It is cheap enough for thousands of nodes in one
//! process. Annotations on a pod can make its containers exit.

use std::{
    collections::{BTreeMap, HashMap, HashSet, VecDeque},
    io,
    net::{IpAddr, Ipv4Addr},
    path::Path,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use jiff::Timestamp;
use parking_lot::Mutex;
use tokio::sync::Notify;
use trireme_primitives::clock::Clock;

use super::{
    Connection, ContainerConfig, ContainerState, ContainerStatus, ExecOutput, Image, PodIdentity, Process, RegistryCredentials,
    Runtime, RuntimeError, RuntimeEvent, RuntimeKind, RuntimeVersion, SandboxConfig, SandboxState, SandboxStatus, StreamOptions,
};

/// Annotation of a pod: each of its containers exits after this number of seconds.
pub const EXIT_AFTER: &str = "hollow.trireme.io/exit-after-seconds";
/// Annotation of a pod: the exit code of such a container. The default is 0.
pub const EXIT_CODE: &str = "hollow.trireme.io/exit-code";
/// Annotation that the agent sets on init containers: the container exits at once with 0.
pub const INIT: &str = "hollow.trireme.io/init-container";
/// The real image is unknown. With root as its user, a pod with `runAsNonRoot` could never start.
const IMAGE_USER: i64 = 65_532;

/// The settings of the simulation.
#[derive(Clone, Debug)]
pub struct HollowConfig {
    /// The duration of a container's start.
    pub start_latency: Duration,
    /// Whether containers write a log file, with one line about their start.
    pub logs: Logs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logs {
    Written,
    None,
}

impl Default for HollowConfig {
    fn default() -> Self {
        Self { start_latency: Duration::ZERO, logs: Logs::None }
    }
}

/// A simulated runtime. Clones share their pods.
#[derive(Clone)]
pub struct HollowRuntime {
    inner: Arc<Inner>,
}

struct Inner {
    config: HollowConfig,
    clock: Arc<dyn Clock>,
    state: Mutex<HollowPods>,
    changed: Notify,
}

struct HollowPods {
    /// By pod uid.
    pods: HashMap<String, HollowPod>,
    /// The pod's uid by the id of a container or sandbox.
    owners: HashMap<String, String>,
    events: VecDeque<PodIdentity>,
    used_addresses: HashSet<u32>,
    /// `None` until the node's address range is known.
    range: Option<AddressRange>,
    next_address: u32,
    next_id: u64,
}

/// The addresses for pods.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct AddressRange {
    first: u32,
    count: u32,
}

#[derive(Default)]
struct HollowPod {
    /// The statuses are boxed, because a map with one entry has room for eleven.
    sandboxes: BTreeMap<String, Box<SandboxStatus>>,
    containers: BTreeMap<String, Box<ContainerStatus>>,
    /// The ids of the init containers.
    inits: HashSet<String>,
    exit: Option<(Duration, i32)>,
}

impl HollowRuntime {
    pub fn new(config: HollowConfig, clock: Arc<dyn Clock>) -> Self {
        let state = HollowPods {
            pods: HashMap::new(),
            owners: HashMap::new(),
            events: VecDeque::new(),
            used_addresses: HashSet::new(),
            range: None,
            next_address: 0,
            next_id: 0,
        };
        Self { inner: Arc::new(Inner { config, clock, state: Mutex::new(state), changed: Notify::new() }) }
    }

    /// Ends a running container as if its process had exited.
    pub fn exit_container(&self, id: &str, exit_code: i32) {
        self.inner.end(id, exit_code, 0);
    }
}

/// The addresses of a network for pods: all but the network's own, the gateway's and the broadcast address.
fn pod_addresses(network: Ipv4Addr, prefix_length: u8) -> AddressRange {
    let size = 1_u32.checked_shl(32 - u32::from(prefix_length.clamp(1, 30))).unwrap_or(u32::MAX);
    let base = u32::from(network) & !(size - 1);
    AddressRange { first: base + 2, count: size - 3 }
}

impl Inner {
    fn check_exists(&self, what: &'static str, id: &str) -> Result<(), RuntimeError> {
        if self.state.lock().owners.contains_key(id) { Ok(()) } else { Err(not_found(what, id)) }
    }

    fn end(&self, id: &str, exit_code: i32, signal: i32) {
        let now = self.clock.now();
        let mut state = self.state.lock();
        let Some(uid) = state.owners.get(id).cloned() else { return };
        let Some(container) = state.pods.get_mut(&uid).and_then(|pod| pod.containers.get_mut(id)) else { return };
        if container.state != ContainerState::Running {
            return;
        }
        finish(container, exit_code, signal, now);
        let pod = container.pod.clone();
        state.events.push_back(pod);
        drop(state);
        self.changed.notify_one();
    }
}

fn finish(container: &mut ContainerStatus, exit_code: i32, signal: i32, now: Timestamp) {
    container.state = ContainerState::Exited;
    container.finished_at = Some(now);
    container.exit_code = exit_code;
    container.signal = signal;
    container.reason = if exit_code == 0 { "Completed" } else { "Error" }.to_owned();
}

impl HollowPods {
    fn id(&mut self, pod: &PodIdentity) -> String {
        self.next_id += 1;
        let id = format!("{:032x}{:032x}", fingerprint(&pod.uid), self.next_id);
        self.owners.insert(id.clone(), pod.uid.clone());
        id
    }

    fn known_range(&self) -> Result<AddressRange, RuntimeError> {
        self.range.ok_or_else(|| RuntimeError::Network("the node has no range of pod addresses yet".to_owned()))
    }

    fn address(&mut self) -> Result<IpAddr, RuntimeError> {
        let AddressRange { first, count } = self.known_range()?;
        let free = (0..count)
            .map(|step| (self.next_address + step) % count)
            .find(|offset| !self.used_addresses.contains(&(first + offset)))
            .ok_or_else(|| RuntimeError::Network("no pod addresses are left".to_owned()))?;
        self.next_address = free + 1;
        self.used_addresses.insert(first + free);
        Ok(IpAddr::V4(Ipv4Addr::from(first + free)))
    }

    fn release(&mut self, addresses: &[IpAddr]) {
        for address in addresses {
            if let IpAddr::V4(address) = address {
                self.used_addresses.remove(&u32::from(*address));
            }
        }
    }
}

/// FNV-1a. The ids only have to be different and look like ids.
fn fingerprint(text: &str) -> u64 {
    text.bytes().fold(0xcbf2_9ce4_8422_2325, |hash, byte| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3))
}

fn not_found(what: &'static str, id: &str) -> RuntimeError {
    RuntimeError::NotFound { what, id: id.to_owned() }
}

fn image_of(reference: &str) -> Image {
    let id = format!("sha256:{:064x}", fingerprint(reference));
    Image { references: vec![reference.to_owned(), id.clone()], id, size_bytes: 0, user: Some(IMAGE_USER), user_name: None }
}

#[async_trait]
impl Runtime for HollowRuntime {
    async fn version(&self) -> Result<RuntimeVersion, RuntimeError> {
        Ok(RuntimeVersion { name: "hollow".to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() })
    }

    /// Nothing runs, so nothing is left unconfined.
    async fn features(&self) -> Result<super::RuntimeFeatures, RuntimeError> {
        let handler = super::HandlerFeatures { recursive_read_only: true, user_namespaces: false };
        let handlers = [(String::new(), handler)].into();
        Ok(super::RuntimeFeatures { handlers, strict_groups: true, app_armor: true, selinux: false })
    }

    async fn ready(&self) -> Result<(), RuntimeError> {
        self.inner.state.lock().known_range().map(drop)
    }

    async fn run_sandbox(&self, config: &SandboxConfig) -> Result<String, RuntimeError> {
        if !["", "runc"].contains(&config.runtime_handler.as_str()) {
            return Err(RuntimeError::Container(format!("no runtime for {:?} is configured", config.runtime_handler)));
        }
        let now = self.inner.clock.now();
        let mut state = self.inner.state.lock();
        let addresses = if config.host_network { Vec::new() } else { vec![state.address()?] };
        let id = state.id(&config.pod);
        let seconds = config.annotations.get(EXIT_AFTER).and_then(|text| text.parse().ok());
        let code = config.annotations.get(EXIT_CODE).and_then(|text| text.parse().ok()).unwrap_or(0);
        let pod = state.pods.entry(config.pod.uid.clone()).or_default();
        pod.exit = seconds.map(|seconds| (Duration::from_secs(seconds), code));
        let status = SandboxStatus {
            id: id.clone(),
            pod: config.pod.clone(),
            attempt: config.attempt,
            state: SandboxState::Ready,
            created_at: now,
            addresses,
        };
        pod.sandboxes.insert(id.clone(), Box::new(status));
        Ok(id)
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let now = self.inner.clock.now();
        let mut state = self.inner.state.lock();
        let Some(uid) = state.owners.get(id).cloned() else { return Ok(()) };
        let Some(pod) = state.pods.get_mut(&uid) else { return Ok(()) };
        for container in pod.containers.values_mut() {
            if container.sandbox_id == id && container.state == ContainerState::Running {
                finish(container, 137, 9, now);
            }
        }
        let Some(sandbox) = pod.sandboxes.get_mut(id) else { return Ok(()) };
        sandbox.state = SandboxState::NotReady;
        let addresses = std::mem::take(&mut sandbox.addresses);
        state.release(&addresses);
        Ok(())
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.stop_sandbox(id).await?;
        let mut state = self.inner.state.lock();
        let Some(uid) = state.owners.remove(id) else { return Ok(()) };
        let Some(pod) = state.pods.get_mut(&uid) else { return Ok(()) };
        pod.sandboxes.remove(id);
        let gone: Vec<String> = pod
            .containers
            .values()
            .filter(|container| container.sandbox_id == id)
            .map(|container| container.id.clone())
            .collect();
        for container in &gone {
            pod.containers.remove(container);
        }
        if pod.sandboxes.is_empty() {
            state.pods.remove(&uid);
        }
        for container in &gone {
            state.owners.remove(container);
        }
        Ok(())
    }

    async fn list_sandboxes(&self) -> Result<Vec<SandboxStatus>, RuntimeError> {
        Ok(self.inner.state.lock().pods.values().flat_map(|pod| pod.sandboxes.values().map(Box::as_ref).cloned()).collect())
    }

    async fn create_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxConfig,
        container: &ContainerConfig,
    ) -> Result<String, RuntimeError> {
        let now = self.inner.clock.now();
        let mut state = self.inner.state.lock();
        let ready = state
            .pods
            .get(&sandbox.pod.uid)
            .and_then(|pod| pod.sandboxes.get(sandbox_id))
            .is_some_and(|sandbox| sandbox.state == SandboxState::Ready);
        if !ready {
            return Err(not_found("sandbox", sandbox_id));
        }
        let id = state.id(&sandbox.pod);
        let status = ContainerStatus {
            id: id.clone(),
            sandbox_id: sandbox_id.to_owned(),
            pod: sandbox.pod.clone(),
            name: container.name.clone(),
            attempt: container.attempt,
            state: ContainerState::Created,
            created_at: now,
            started_at: None,
            finished_at: None,
            exit_code: 0,
            signal: 0,
            reason: String::new(),
            message: String::new(),
            image: container.image.clone(),
            image_id: image_of(&container.image).id,
            log_path: sandbox.log_directory.join(&container.log_path),
            user: None,
        };
        if let Some(pod) = state.pods.get_mut(&sandbox.pod.uid) {
            if container.annotations.contains_key(INIT) {
                pod.inits.insert(id.clone());
            }
            pod.containers.insert(id.clone(), Box::new(status));
        }
        Ok(id)
    }

    async fn start_container(&self, id: &str) -> Result<(), RuntimeError> {
        if !self.inner.config.start_latency.is_zero() {
            tokio::time::sleep(self.inner.config.start_latency).await;
        }
        let now = self.inner.clock.now();
        let (exit, log_path) = {
            let mut state = self.inner.state.lock();
            let uid = state.owners.get(id).cloned().ok_or_else(|| not_found("container", id))?;
            let pod = state.pods.get_mut(&uid).ok_or_else(|| not_found("container", id))?;
            let exit = if pod.inits.contains(id) { Some((Duration::ZERO, 0)) } else { pod.exit };
            let container = pod.containers.get_mut(id).ok_or_else(|| not_found("container", id))?;
            if container.state == ContainerState::Created {
                container.state = ContainerState::Running;
                container.started_at = Some(now);
            }
            (exit, container.log_path.clone())
        };
        if self.inner.config.logs == Logs::Written {
            write_log(&log_path, now)?;
        }
        if let Some((after, code)) = exit {
            let inner = Arc::downgrade(&self.inner);
            let id = id.to_owned();
            tokio::spawn(async move {
                tokio::time::sleep(after).await;
                if let Some(inner) = inner.upgrade() {
                    inner.end(&id, code, 0);
                }
            });
        }
        Ok(())
    }

    async fn stop_container(&self, id: &str, _grace: Duration) -> Result<(), RuntimeError> {
        self.inner.end(id, 0, 0);
        Ok(())
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        let mut state = self.inner.state.lock();
        if let Some(uid) = state.owners.remove(id)
            && let Some(pod) = state.pods.get_mut(&uid)
        {
            pod.containers.remove(id);
            pod.inits.remove(id);
        }
        Ok(())
    }

    async fn list_containers(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        Ok(self.inner.state.lock().pods.values().flat_map(|pod| pod.containers.values().map(Box::as_ref).cloned()).collect())
    }

    async fn pod_state(&self, pod: &PodIdentity) -> Result<(Vec<SandboxStatus>, Vec<ContainerStatus>), RuntimeError> {
        let state = self.inner.state.lock();
        let Some(pod) = state.pods.get(&pod.uid) else { return Ok((Vec::new(), Vec::new())) };
        Ok((
            pod.sandboxes.values().map(Box::as_ref).cloned().collect(),
            pod.containers.values().map(Box::as_ref).cloned().collect(),
        ))
    }

    async fn update_pod_cidrs(&self, cidrs: &[String]) -> Result<(), RuntimeError> {
        let parsed = cidrs.iter().find_map(|cidr| {
            let (network, prefix) = cidr.split_once('/')?;
            Some((network.parse::<Ipv4Addr>().ok()?, prefix.parse::<u8>().ok()?))
        });
        if let Some((network, prefix_length)) = parsed {
            let range = Some(pod_addresses(network, prefix_length));
            let mut state = self.inner.state.lock();
            if state.range != range {
                state.range = range;
                state.next_address = 0;
            }
        }
        Ok(())
    }

    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Simulated
    }

    async fn exec(&self, id: &str, _command: &[String], options: StreamOptions) -> Result<Process, RuntimeError> {
        self.attach(id, options).await
    }

    async fn attach(&self, id: &str, options: StreamOptions) -> Result<Process, RuntimeError> {
        self.inner.check_exists("container", id)?;
        Ok(Process::exited(ExecOutput::default(), options))
    }

    async fn run_command(&self, id: &str, _command: &[String], _timeout: Duration) -> Result<ExecOutput, RuntimeError> {
        self.inner.check_exists("container", id)?;
        Ok(ExecOutput::default())
    }

    async fn dial(&self, sandbox_id: &str, port: u16) -> Result<Connection, RuntimeError> {
        self.inner.check_exists("sandbox", sandbox_id)?;
        // Nothing listens in a simulated pod.
        Err(RuntimeError::io(format!("connect to localhost:{port} in the pod"))(io::ErrorKind::ConnectionRefused.into()))
    }

    async fn reopen_log(&self, _id: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn image(&self, reference: &str) -> Result<Option<Image>, RuntimeError> {
        Ok(Some(image_of(reference)))
    }

    async fn list_images(&self) -> Result<Vec<Image>, RuntimeError> {
        Ok(Vec::new())
    }

    async fn pull_image(&self, reference: &str, _credentials: &[RegistryCredentials]) -> Result<Image, RuntimeError> {
        Ok(image_of(reference))
    }

    async fn load_image(&self, _file: &Path, reference: &str) -> Result<Image, RuntimeError> {
        Ok(image_of(reference))
    }

    async fn remove_image(&self, _reference: &str) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn next_event(&self) -> RuntimeEvent {
        loop {
            let next = self.inner.state.lock().events.pop_front();
            if let Some(pod) = next {
                return RuntimeEvent { pod };
            }
            self.inner.changed.notified().await;
        }
    }
}

fn write_log(path: &Path, now: Timestamp) -> Result<(), RuntimeError> {
    if let Some(dir) = path.parent() {
        std::fs::create_dir_all(dir).map_err(RuntimeError::io_at("create", dir))?;
    }
    std::fs::write(path, format!("{now} stdout F a hollow container has started\n")).map_err(RuntimeError::io_at("write", path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_gateway_and_broadcast_addresses_are_not_for_pods() {
        let AddressRange { first, count } = pod_addresses(Ipv4Addr::new(10, 1, 2, 0), 24);
        assert_eq!(Ipv4Addr::from(first), Ipv4Addr::new(10, 1, 2, 2));
        assert_eq!(Ipv4Addr::from(first + count - 1), Ipv4Addr::new(10, 1, 2, 254));
    }

    #[tokio::test]
    async fn a_node_without_an_address_range_is_not_ready_and_runs_no_pods() {
        let runtime = HollowRuntime::new(HollowConfig::default(), Arc::new(trireme_primitives::clock::SystemClock));
        assert!(matches!(runtime.ready().await, Err(RuntimeError::Network(_))));
        assert!(matches!(runtime.run_sandbox(&SandboxConfig::default()).await, Err(RuntimeError::Network(_))));
        assert!(runtime.list_sandboxes().await.unwrap().is_empty(), "the failed sandbox is not listed");
        runtime.update_pod_cidrs(&["10.244.3.0/24".to_owned()]).await.unwrap();
        runtime.ready().await.unwrap();
        runtime.run_sandbox(&SandboxConfig::default()).await.unwrap();
        let addresses: Vec<_> =
            runtime.list_sandboxes().await.unwrap().into_iter().flat_map(|sandbox| sandbox.addresses).collect();
        assert_eq!(addresses, [IpAddr::V4(Ipv4Addr::new(10, 244, 3, 2))]);
    }
}
