//! A runtime in a temporary directory, and helpers for tests of real containers.

pub mod containerd;
pub mod namespace;

use std::{
    collections::BTreeSet,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use trireme_primitives::clock::SystemClock;

use crate::{
    embedded::{EmbeddedConfig, EmbeddedRuntime},
    image::{RegistryOptions, build::busybox_image},
    network::{Attachment, NetworkError, PodNetwork},
    runtime::{
        ContainerConfig, ContainerResources, ContainerSecurity, ContainerState, ContainerStatus, PodIdentity, Runtime,
        SandboxConfig,
    },
};

pub const IMAGE: &str = "localhost/busybox:test";

/// Fails with a clear message if real containers cannot run.
pub fn require_root() {
    assert!(nix::unistd::Uid::effective().is_root(), "this test runs real containers and needs root");
}

pub fn busybox() -> PathBuf {
    let path = PathBuf::from("/bin/busybox");
    assert!(path.exists(), "this test needs the package busybox-static (apt-get install busybox-static)");
    path
}

/// The shim's program. cargo puts it into the parent of the test binaries' directory.
fn shim() -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let shim = test.parent().and_then(Path::parent).unwrap().join("trireme-shim");
    assert!(shim.exists(), "{} is missing: build it with `cargo build --workspace`", shim.display());
    shim
}

/// A network that connects nothing: pods have a network namespace without interfaces.
pub struct NoNetwork;

#[async_trait]
impl PodNetwork for NoNetwork {
    async fn ready(&self) -> Result<(), NetworkError> {
        Ok(())
    }

    async fn attach(&self, _: &Attachment) -> Result<Vec<IpAddr>, NetworkError> {
        Ok(Vec::new())
    }

    async fn detach(&self, _: &Attachment) -> Result<(), NetworkError> {
        Ok(())
    }

    async fn retain(&self, _: &BTreeSet<String>) -> Result<(), NetworkError> {
        Ok(())
    }
}

/// The parts of a runtime under test: a directory, a cgroup and a network. Dropping it kills what a failed test left behind.
pub struct RuntimeFixture {
    pub dir: tempfile::TempDir,
    pub cgroup: PathBuf,
    pub network: Arc<dyn PodNetwork>,
}

impl RuntimeFixture {
    pub fn without_network() -> RuntimeFixture {
        RuntimeFixture::with_network(Arc::new(NoNetwork))
    }

    pub fn with_network(network: Arc<dyn PodNetwork>) -> RuntimeFixture {
        require_root();
        let cgroup = PathBuf::from(format!("/trireme-test/{}", uuid::Uuid::new_v4().simple()));
        RuntimeFixture { dir: tempfile::tempdir().unwrap(), cgroup, network }
    }

    pub async fn open(&self) -> EmbeddedRuntime {
        EmbeddedRuntime::open(EmbeddedConfig {
            data_dir: self.dir.path().join("runtime"),
            image_store: self.dir.path().join("images"),
            node_name: "node-1".to_owned(),
            cgroup_root: self.cgroup.clone(),
            shim_command: vec![shim().into()],
            network: self.network.clone(),
            registries: RegistryOptions::default(),
            clock: Arc::new(SystemClock),
        })
        .await
        .unwrap()
    }

    /// A runtime with the busybox image in its store.
    pub async fn open_with_image(&self) -> EmbeddedRuntime {
        let runtime = self.open().await;
        let archive = self.dir.path().join("busybox.tar");
        busybox_image(&busybox()).unwrap().write_docker_archive(&archive, IMAGE).unwrap();
        runtime.load_image(&archive, IMAGE).await.unwrap();
        runtime
    }

    pub fn sandbox(&self, name: &str) -> SandboxConfig {
        SandboxConfig {
            pod: PodIdentity { namespace: "default".to_owned(), name: name.to_owned(), uid: format!("uid-{name}") },
            hostname: name.to_owned(),
            log_directory: self.dir.path().join("logs").join(name),
            cgroup_parent: format!("besteffort/pod{name}"),
            ..SandboxConfig::default()
        }
    }

    /// The mounts, cgroups and processes that this test's pods have left on the machine.
    pub fn leftovers(&self) -> Vec<String> {
        let mut found = Vec::new();
        let dir = self.dir.path().to_string_lossy().into_owned();
        let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap();
        found.extend(mounts.lines().filter(|line| line.contains(&dir)).map(str::to_owned));
        let cgroup = self.cgroup.to_string_lossy().into_owned();
        for process in std::fs::read_dir("/proc").unwrap().flatten() {
            let state = std::fs::read_to_string(process.path().join("stat")).unwrap_or_default();
            if state.rsplit(')').next().is_none_or(|rest| rest.trim_start().starts_with('Z')) {
                continue;
            }
            let cgroups = std::fs::read_to_string(process.path().join("cgroup")).unwrap_or_default();
            let command = std::fs::read_to_string(process.path().join("cmdline")).unwrap_or_default();
            if cgroups.contains(&cgroup) || command.contains(&dir) {
                found.push(format!("process {:?} {command:?}", process.file_name()));
            }
        }
        let is_shared = |dir: &PathBuf| ["besteffort", "burstable", "shims"].iter().any(|name| dir.ends_with(name));
        let dirs = cgroup_dirs(&self.cgroup).into_iter().filter(|dir| !is_shared(dir));
        found.extend(dirs.map(|dir| dir.display().to_string()));
        found
    }
}

impl Drop for RuntimeFixture {
    fn drop(&mut self) {
        // Only processes in this test's cgroup or directory.
        let marks = [self.dir.path().to_string_lossy().into_owned(), self.cgroup.to_string_lossy().into_owned()];
        for process in std::fs::read_dir("/proc").into_iter().flatten().flatten() {
            let Some(number) = process.file_name().to_str().and_then(|name| name.parse().ok()) else { continue };
            let read = |name: &str| std::fs::read_to_string(process.path().join(name)).unwrap_or_default();
            if read("cmdline").contains(&marks[0]) || read("cgroup").contains(&marks[1]) {
                let _ = nix::sys::signal::kill(nix::unistd::Pid::from_raw(number), nix::sys::signal::Signal::SIGKILL);
            }
        }
        for dir in cgroup_dirs(&self.cgroup) {
            let _ = std::fs::remove_dir(dir);
        }
    }
}

/// The content of a cgroup's file, from the first hierarchy that has it.
pub fn cgroup_file(cgroup: &Path, file: &str) -> Option<String> {
    let inside = cgroup.strip_prefix("/").unwrap();
    let hierarchies = std::fs::read_dir("/sys/fs/cgroup").unwrap().flatten().map(|hierarchy| hierarchy.path());
    let mut paths = hierarchies.chain([PathBuf::from("/sys/fs/cgroup")]).map(|hierarchy| hierarchy.join(inside).join(file));
    paths.find_map(|path| std::fs::read_to_string(path).ok()).map(|text| text.trim().to_owned())
}

/// The directories below the cgroup, in every hierarchy.
fn cgroup_dirs(cgroup: &Path) -> Vec<PathBuf> {
    fn collect(dir: &Path, found: &mut Vec<PathBuf>) {
        for entry in std::fs::read_dir(dir).into_iter().flatten().flatten() {
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                collect(&entry.path(), found);
                found.push(entry.path());
            }
        }
    }
    let inside = cgroup.strip_prefix("/").unwrap();
    let mut found = Vec::new();
    collect(&Path::new("/sys/fs/cgroup").join(inside), &mut found);
    for hierarchy in std::fs::read_dir("/sys/fs/cgroup").unwrap().flatten() {
        collect(&hierarchy.path().join(inside), &mut found);
    }
    found
}

pub fn container(name: &str, script: &str) -> ContainerConfig {
    ContainerConfig {
        name: name.to_owned(),
        attempt: 0,
        image: IMAGE.to_owned(),
        command: vec!["sh".to_owned(), "-c".to_owned(), script.to_owned()],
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
        log_path: format!("{name}/0.log").into(),
        labels: Default::default(),
        annotations: Default::default(),
    }
}

/// Creates and starts the container.
pub async fn start(runtime: &EmbeddedRuntime, sandbox: &str, config: &SandboxConfig, container: &ContainerConfig) -> String {
    let id = runtime.create_container(sandbox, config, container).await.unwrap();
    runtime.start_container(&id).await.unwrap();
    id
}

pub async fn status(runtime: &EmbeddedRuntime, id: &str) -> ContainerStatus {
    let all = runtime.list_containers().await.unwrap();
    all.into_iter().find(|status| status.id == id).unwrap_or_else(|| panic!("container {id} is not listed"))
}

/// Waits until the container has exited.
pub async fn exited(runtime: &EmbeddedRuntime, id: &str) -> ContainerStatus {
    for _ in 0..400 {
        let status = status(runtime, id).await;
        if status.state == ContainerState::Exited {
            return status;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("container {id} did not exit: {:?}", status(runtime, id).await)
}

/// The text of the log without times, streams and tags.
pub fn log_of(status: &ContainerStatus) -> String {
    let text = std::fs::read_to_string(&status.log_path).unwrap();
    text.lines().map(|line| format!("{}\n", line.splitn(4, ' ').nth(3).unwrap())).collect()
}

pub fn words(command: &[&str]) -> Vec<String> {
    command.iter().map(|word| (*word).to_owned()).collect()
}
