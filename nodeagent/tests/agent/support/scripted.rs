//! A hollow runtime that claims to run real containers. The test sets the results of its commands and pulls, and it records the
//! calls.

use std::{collections::HashMap, path::Path, sync::Arc, time::Duration};

use async_trait::async_trait;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use trireme_containers::runtime::{
    Connection, ContainerConfig, ContainerResources, ContainerStatus, ExecOutput, Image, ImageFailure, PodIdentity, PodResources,
    Process, RegistryCredentials, Runtime, RuntimeError, RuntimeEvent, RuntimeKind, RuntimeVersion, SandboxConfig, SandboxStatus,
    StreamOptions, hollow::HollowRuntime,
};

#[derive(Clone)]
pub struct ScriptedRuntime {
    pub hollow: HollowRuntime,
    script: Arc<Mutex<Script>>,
}

#[derive(Default)]
struct Script {
    /// The exit codes of commands, by their first word. The default is 0.
    codes: HashMap<String, i32>,
    /// Whether pods get addresses although the node has no range.
    chooses_addresses: bool,
    /// Whether the next call of `pod_state` panics.
    panics_once: bool,
    /// How many calls of `stop_container` fail before one succeeds.
    failing_stops: u32,
    /// Whether images can be pulled. No image is present at the start.
    registry_up: bool,
    pulled: Vec<String>,
    /// The calls, as text.
    calls: Vec<String>,
    configs: Vec<ContainerConfig>,
    /// Cancelled when the housekeeping begins, which then pauses.
    on_housekeeping: CancellationToken,
}

impl ScriptedRuntime {
    pub fn new(hollow: HollowRuntime) -> Self {
        let script = Script { registry_up: true, ..Script::default() };
        Self { hollow, script: Arc::new(Mutex::new(script)) }
    }

    pub fn set_code(&self, command: &str, code: i32) {
        self.script.lock().codes.insert(command.to_owned(), code);
    }

    pub fn set_registry(&self, up: bool) {
        self.script.lock().registry_up = up;
    }

    pub fn panic_once(&self) {
        self.script.lock().panics_once = true;
    }

    /// Gives pods addresses of this range, whatever the node's range is.
    pub async fn choose_addresses(&self, range: &str) {
        self.hollow.update_pod_cidrs(&[range.to_owned()]).await.unwrap();
        self.script.lock().chooses_addresses = true;
    }

    pub fn fail_stops(&self, count: u32) {
        self.script.lock().failing_stops = count;
    }

    pub fn cancel_during_housekeeping(&self, token: CancellationToken) {
        self.script.lock().on_housekeeping = token;
    }

    pub fn calls(&self) -> Vec<String> {
        self.script.lock().calls.clone()
    }

    pub fn configs(&self) -> Vec<ContainerConfig> {
        self.script.lock().configs.clone()
    }

    fn record(&self, call: String) {
        self.script.lock().calls.push(call);
    }
}

#[async_trait]
impl Runtime for ScriptedRuntime {
    async fn version(&self) -> Result<RuntimeVersion, RuntimeError> {
        Ok(RuntimeVersion { name: "scripted".to_owned(), version: "1".to_owned() })
    }

    async fn ready(&self) -> Result<(), RuntimeError> {
        Ok(())
    }

    async fn run_sandbox(&self, config: &SandboxConfig) -> Result<String, RuntimeError> {
        self.hollow.run_sandbox(config).await
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.record("stop-sandbox".to_owned());
        self.hollow.stop_sandbox(id).await
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.hollow.remove_sandbox(id).await
    }

    async fn list_sandboxes(&self) -> Result<Vec<SandboxStatus>, RuntimeError> {
        self.hollow.list_sandboxes().await
    }

    async fn create_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxConfig,
        container: &ContainerConfig,
    ) -> Result<String, RuntimeError> {
        self.record(format!("create {} {}", container.name, container.attempt));
        self.script.lock().configs.push(container.clone());
        self.hollow.create_container(sandbox_id, sandbox, container).await
    }

    async fn start_container(&self, id: &str) -> Result<(), RuntimeError> {
        self.hollow.start_container(id).await
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        let name = self.list_containers().await?.into_iter().find(|container| container.id == id).map(|container| container.name);
        self.record(format!("stop {}", name.unwrap_or_default()));
        let fails = {
            let mut script = self.script.lock();
            let fails = script.failing_stops > 0;
            script.failing_stops = script.failing_stops.saturating_sub(1);
            fails
        };
        if fails {
            return Err(RuntimeError::Unavailable("as the test says".to_owned()));
        }
        self.hollow.stop_container(id, grace).await
    }

    async fn resize(&self, _: &str, pod: PodResources, containers: &[(String, ContainerResources)]) -> Result<(), RuntimeError> {
        if self.script.lock().codes.get("resize").is_some_and(|code| *code != 0) {
            return Err(RuntimeError::Container("as the test says".to_owned()));
        }
        let shares: Vec<u64> = containers.iter().filter_map(|(_, limits)| limits.cpu_shares).collect();
        self.record(format!("resize {} {shares:?}", pod.cpu_shares.unwrap()));
        Ok(())
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        self.hollow.remove_container(id).await
    }

    async fn retry_cleanup(&self) {
        self.script.lock().on_housekeeping.cancel();
        tokio::time::sleep(Duration::from_millis(300)).await;
    }

    async fn list_containers(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        self.hollow.list_containers().await
    }

    async fn pod_state(&self, pod: &PodIdentity) -> Result<(Vec<SandboxStatus>, Vec<ContainerStatus>), RuntimeError> {
        let panics = std::mem::take(&mut self.script.lock().panics_once);
        assert!(!panics, "as the test says");
        self.hollow.pod_state(pod).await
    }

    fn needs_pod_cidrs(&self) -> bool {
        !self.script.lock().chooses_addresses
    }

    async fn update_pod_cidrs(&self, cidrs: &[String]) -> Result<(), RuntimeError> {
        self.hollow.update_pod_cidrs(cidrs).await
    }

    fn kind(&self) -> RuntimeKind {
        RuntimeKind::Real
    }

    async fn exec(&self, id: &str, command: &[String], options: StreamOptions) -> Result<Process, RuntimeError> {
        self.hollow.exec(id, command, options).await
    }

    async fn attach(&self, id: &str, options: StreamOptions) -> Result<Process, RuntimeError> {
        self.hollow.attach(id, options).await
    }

    async fn dial(&self, sandbox_id: &str, port: u16) -> Result<Connection, RuntimeError> {
        self.hollow.dial(sandbox_id, port).await
    }

    async fn run_command(&self, _id: &str, command: &[String], _timeout: Duration) -> Result<ExecOutput, RuntimeError> {
        let word = command.first().cloned().unwrap_or_default();
        let exit_code = self.script.lock().codes.get(&word).copied().unwrap_or(0);
        self.record(format!("exec {word}"));
        Ok(ExecOutput { exit_code, stdout: b"output".to_vec(), stderr: Vec::new() })
    }

    async fn reopen_log(&self, id: &str) -> Result<(), RuntimeError> {
        self.hollow.reopen_log(id).await
    }

    async fn image(&self, reference: &str) -> Result<Option<Image>, RuntimeError> {
        if self.script.lock().pulled.iter().any(|pulled| pulled == reference) {
            return self.hollow.image(reference).await;
        }
        Ok(None)
    }

    async fn list_images(&self) -> Result<Vec<Image>, RuntimeError> {
        Ok(Vec::new())
    }

    async fn pull_image(&self, reference: &str, credentials: &[RegistryCredentials]) -> Result<Image, RuntimeError> {
        self.record(format!("pull {reference}"));
        if !self.script.lock().registry_up {
            return Err(RuntimeError::Image { reason: ImageFailure::Pull, message: "the registry is unreachable".to_owned() });
        }
        self.script.lock().pulled.push(reference.to_owned());
        self.hollow.pull_image(reference, credentials).await
    }

    async fn load_image(&self, file: &Path, reference: &str) -> Result<Image, RuntimeError> {
        self.hollow.load_image(file, reference).await
    }

    async fn remove_image(&self, reference: &str) -> Result<(), RuntimeError> {
        self.hollow.remove_image(reference).await
    }

    async fn next_event(&self) -> RuntimeEvent {
        self.hollow.next_event().await
    }
}
