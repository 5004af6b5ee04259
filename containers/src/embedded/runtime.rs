//! The runtime's calls: containers and images here, sandboxes by [`Sandboxes`].

use std::{
    fs::{self, File},
    io,
    net::IpAddr,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use nix::{errno::Errno, sys::signal::Signal};
use tokio::sync::mpsc;

use super::{
    app_armor, cgroup,
    config::EmbeddedConfig,
    devices,
    files::{check_format, lock_dir, restrict},
    handlers,
    in_root::Root,
    location, pod_cgroup,
    processes::{self, Session, unexpected},
    protocol::{Request, Response},
    sandbox::{REQUEST_TIMEOUT, Sandbox},
    sandboxes::Sandboxes,
    sealed_program::SealedProgram,
    seccomp, spec,
    state::{self, ContainerRecord},
    stop_signal::parse_signal,
};
use crate::{
    files::{blocking, remove_tree},
    image::ImageStore,
    machine,
    runtime::{
        Connection, ContainerConfig, ContainerLocation, ContainerResources, ContainerStatus, ExecOutput, HandlerFeatures, Image,
        PodIdentity, PodResources, Process, PullProgress, RegistryCredentials, Runtime, RuntimeError, RuntimeEvent,
        RuntimeFeatures, RuntimeVersion, SandboxConfig, SandboxState, SandboxStatus, SeccompProfile, StorageDirs, StreamOptions,
    },
    usage::{TreeUsage, tree_usage},
};

const EVENT_QUEUE_LENGTH: usize = 1024;
/// For the creation and the start of a container on a busy machine.
const START_TIMEOUT: Duration = Duration::from_secs(120);
/// A killed container exits at once, unless the kernel is in trouble.
const KILL_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs containers without any other runtime on the machine.
pub struct EmbeddedRuntime {
    config: Arc<EmbeddedConfig>,
    images: ImageStore,
    sandboxes: Sandboxes,
    event_queue: tokio::sync::Mutex<mpsc::Receiver<RuntimeEvent>>,
    /// Held as long as this process uses the data directory.
    _lock: File,
}

impl EmbeddedRuntime {
    /// Opens the data directory, adopts the pods that run, and removes the incomplete sandboxes of an earlier process.
    pub async fn open(config: EmbeddedConfig) -> Result<EmbeddedRuntime, RuntimeError> {
        if !config.cgroup_root.is_absolute() || config.cgroup_root.components().count() < 2 {
            return Err(RuntimeError::Unavailable(format!(
                "the cgroup root {} is not an absolute path below the root cgroup",
                config.cgroup_root.display()
            )));
        }
        if !nix::unistd::Uid::effective().is_root() {
            return Err(RuntimeError::Unavailable("the embedded runtime needs root".to_owned()));
        }
        let sandboxes_dir = config.data_dir.join("sandboxes");
        fs::create_dir_all(&sandboxes_dir).map_err(RuntimeError::io_at("create", &sandboxes_dir))?;
        restrict(&config.data_dir)?;
        let config = Arc::new(EmbeddedConfig {
            data_dir: config.data_dir.canonicalize().map_err(RuntimeError::io_at("resolve", &config.data_dir))?,
            ..config
        });
        let lock = lock_dir(&config.data_dir)?;
        check_format(&config.data_dir)?;
        let program = config.shim_command.first().map(PathBuf::from).unwrap_or_default();
        let shim_program =
            SealedProgram::new(&program, &config.data_dir.join("program")).map_err(RuntimeError::io_at("seal", &program))?;
        let images = ImageStore::open(&config.image_store, &config.node_name)?;
        let (events, event_queue) = mpsc::channel(EVENT_QUEUE_LENGTH);
        let sandboxes = Sandboxes::new(config.clone(), images.clone(), shim_program, events);
        sandboxes.adopt_all().await?;
        Ok(EmbeddedRuntime { config, images, sandboxes, event_queue: tokio::sync::Mutex::new(event_queue), _lock: lock })
    }

    async fn request(&self, container: &str, request: Request, timeout: Duration) -> Result<Response, RuntimeError> {
        let sandbox = self.sandboxes.of_container(container)?;
        sandbox.request(&request, timeout).await.map_err(|error| sandbox.error(&error, timeout))
    }

    /// Waits until the container has exited. Returns `false` if it still runs after the timeout.
    async fn wait_for_exit(&self, container: &str, timeout: Duration) -> Result<bool, RuntimeError> {
        match self.request(container, Request::Wait { id: container.to_owned() }, timeout).await {
            Ok(_) | Err(RuntimeError::Unavailable(_)) => Ok(true),
            Err(RuntimeError::Timeout(..)) => Ok(false),
            Err(error) => Err(error),
        }
    }
}

#[async_trait]
impl Runtime for EmbeddedRuntime {
    async fn version(&self) -> Result<RuntimeVersion, RuntimeError> {
        Ok(RuntimeVersion { name: "trireme".to_owned(), version: env!("CARGO_PKG_VERSION").to_owned() })
    }

    async fn features(&self) -> Result<RuntimeFeatures, RuntimeError> {
        // The shim prepares the mounts for every handler. It needs mount_setattr(2), and mapped owners on tmpfs for tokens.
        let kernel = machine::kernel_version();
        let has = HandlerFeatures { recursive_read_only: kernel >= (5, 12), user_namespaces: kernel >= (6, 3) };
        Ok(RuntimeFeatures {
            handlers: handlers::names(&self.config.data_dir).into_iter().map(|name| (name, has)).collect(),
            strict_groups: true,
            app_armor: machine::has_app_armor(),
            selinux: machine::has_selinux(),
        })
    }

    async fn ready(&self) -> Result<(), RuntimeError> {
        if Root::new(Path::new("/")).and_then(|root| root.find(Path::new("/"))).err() == Some(Errno::ENOSYS) {
            let (major, minor) = machine::kernel_version();
            return Err(RuntimeError::Unavailable(format!(
                "Linux {major}.{minor} is too old for the embedded runtime, which needs 5.6; upgrade the kernel or set runtime: cri"
            )));
        }
        Ok(self.config.network.ready().await?)
    }

    async fn run_sandbox(&self, config: &SandboxConfig) -> Result<String, RuntimeError> {
        let id = new_id();
        self.sandboxes.create(&id, config).await?;
        Ok(id)
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let Ok(sandbox) = self.sandboxes.get(id) else { return Ok(()) };
        self.sandboxes.stop(&sandbox).await
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let Ok(sandbox) = self.sandboxes.get(id) else { return Ok(()) };
        self.sandboxes.remove(&sandbox).await
    }

    async fn list_sandboxes(&self) -> Result<Vec<SandboxStatus>, RuntimeError> {
        Ok(self.sandboxes.all().iter().map(|sandbox| sandbox_status(sandbox)).collect())
    }

    async fn pod_state(&self, pod: &PodIdentity) -> Result<(Vec<SandboxStatus>, Vec<ContainerStatus>), RuntimeError> {
        let mut sandboxes = self.sandboxes.all();
        sandboxes.retain(|sandbox| sandbox.record.config.pod.uid == pod.uid);
        let statuses = sandboxes.iter().map(|sandbox| sandbox_status(sandbox)).collect();
        Ok((statuses, container_statuses(sandboxes).await?))
    }

    async fn create_container(
        &self,
        sandbox_id: &str,
        _sandbox: &SandboxConfig,
        container: &ContainerConfig,
    ) -> Result<String, RuntimeError> {
        let sandbox = self.sandboxes.get(sandbox_id)?;
        spec::verify(&container.security, cgroup::filters_devices()).map_err(RuntimeError::container)?;
        if container.security.selinux.is_some() && machine::has_selinux() {
            let message = "the embedded runtime cannot apply seLinuxOptions; run the pod on a node with runtime: cri";
            return Err(RuntimeError::Container(message.to_owned()));
        }
        let security = container.security.clone();
        let confined = blocking(move || app_armor::profile_for(&security).map_err(io::Error::other)).await;
        let app_armor_profile = confined.map_err(RuntimeError::container)?;
        let profile = match container.security.effective_seccomp() {
            SeccompProfile::Localhost(path) => Some(load_seccomp_profile(path).map_err(|error| {
                RuntimeError::Container(format!("cannot load seccomp profile {:?}: {error}", path.display().to_string()))
            })?),
            SeccompProfile::RuntimeDefault | SeccompProfile::Unconfined => None,
        };
        let inputs = (self.config.clone(), sandbox.clone(), container.clone());
        let resolved = blocking(move || {
            let (config, sandbox, container) = inputs;
            devices::resolve(&config.data_dir, &sandbox.dir, &sandbox.record, &container).map_err(io::Error::other)
        });
        let device_edits = resolved.await.map_err(RuntimeError::container)?;
        let reference = container.image.clone();
        let id = new_id();
        let user = id.clone();
        let found = self.images.blocking(move |images| {
            let Some(image) = images.find(&reference)? else { return Ok(None) };
            images.add_use(&user, &image.id)?;
            let configuration = images.configuration(&image.id)?;
            Ok(Some((image, configuration)))
        });
        let Some((image, configuration)) = found.await? else {
            return Err(RuntimeError::NotFound { what: "image", id: container.image.clone() });
        };
        let repository_digest = image.references.iter().find(|reference| reference.contains('@')).cloned();
        let record = ContainerRecord {
            id: id.clone(),
            sandbox_id: sandbox_id.to_owned(),
            pod: sandbox.record.config.pod.clone(),
            config: container.clone(),
            image_id: repository_digest.unwrap_or_else(|| image.id.clone()),
            image_reference: container.image.clone(),
            defaults: configuration.config.unwrap_or_default(),
            layers_dir: self.images.layers_dir(),
            layers: self.images.layer_names(&image.id, &image.layers),
            cgroup: sandbox.record.cgroup.join(&id),
            log_path: sandbox.record.config.log_directory.join(&container.log_path),
            created_at: self.config.clock.now(),
            app_armor_profile,
            device_edits,
        };
        let dir = sandbox.dir.container(&id);
        let made = blocking(move || {
            fs::create_dir_all(&dir.0)?;
            profile.map_or(Ok(()), |profile| fs::write(dir.seccomp(), profile))?;
            state::save(&dir.record(), &record)
        });
        if let Err(error) = made.await {
            self.images.remove_use(&id)?;
            return Err(RuntimeError::io_at("write into", &sandbox.dir.0)(error));
        }
        self.sandboxes.add_container(&id, sandbox);
        Ok(id)
    }

    async fn start_container(&self, id: &str) -> Result<(), RuntimeError> {
        match self.request(id, Request::Start { id: id.to_owned() }, START_TIMEOUT).await? {
            Response::Done => Ok(()),
            Response::Failed { message } => Err(RuntimeError::Container(message)),
            other => Err(unexpected(&other)),
        }
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        let Ok(sandbox) = self.sandboxes.of_container(id) else { return Ok(()) };
        if !grace.is_zero() {
            let dir = sandbox.dir.container(id);
            let record: Option<ContainerRecord> = state::load(&dir.record()).map_err(RuntimeError::io_at("read", &dir.0))?;
            let names = record.into_iter().flat_map(|record| [record.config.stop_signal, record.defaults.stop_signal]);
            let signal = names.flatten().find_map(|name| parse_signal(&name));
            let request = Request::Signal { id: id.to_owned(), signal: signal.unwrap_or(Signal::SIGTERM as i32) };
            match self.request(id, request, REQUEST_TIMEOUT).await {
                Ok(Response::NotRunning) | Err(RuntimeError::Unavailable(_)) => return Ok(()),
                Ok(_) => {}
                Err(error) => return Err(error),
            }
            if self.wait_for_exit(id, grace).await? {
                return Ok(());
            }
        }
        match self.request(id, Request::Kill { id: id.to_owned() }, REQUEST_TIMEOUT).await {
            Ok(Response::NotRunning) | Err(RuntimeError::Unavailable(_)) => return Ok(()),
            Ok(_) => {}
            Err(error) => return Err(error),
        }
        match self.wait_for_exit(id, KILL_TIMEOUT).await? {
            true => Ok(()),
            false => Err(RuntimeError::Timeout("the killed container", KILL_TIMEOUT)),
        }
    }

    async fn resize(
        &self,
        sandbox_id: &str,
        pod: PodResources,
        containers: &[(String, ContainerResources)],
    ) -> Result<(), RuntimeError> {
        let sandbox = self.sandboxes.get(sandbox_id)?;
        let mut record = sandbox.record.clone();
        let containers = containers.to_vec();
        let old = record.clone();
        blocking(move || pod_cgroup::resize(&old, pod, &containers)).await.map_err(RuntimeError::io("change the limits"))?;
        record.config.resources = pod;
        self.sandboxes.replace_record(&sandbox, record).await
    }

    async fn limit_all_pods(&self, limits: PodResources) -> Result<(), RuntimeError> {
        let root = self.config.cgroup_root.clone();
        blocking(move || pod_cgroup::set_node_limits(&root, limits)).await.map_err(RuntimeError::io("limit the pods' cgroup"))
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        let Ok(sandbox) = self.sandboxes.of_container(id) else { return Ok(()) };
        self.stop_container(id, Duration::ZERO).await?;
        let dir = sandbox.dir.container(id).0;
        let record = sandbox.dir.container(id).record();
        blocking(move || {
            // The record goes first. A directory without a record is not a container, and the next start of the agent removes it.
            match fs::remove_file(&record) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            remove_tree(&dir)
        })
        .await
        .map_err(RuntimeError::io_at("remove", &sandbox.dir.0))?;
        self.images.remove_use(id)?;
        self.sandboxes.forget_container(id);
        Ok(())
    }

    async fn list_containers(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        container_statuses(self.sandboxes.all()).await
    }

    async fn exec(&self, id: &str, command: &[String], options: StreamOptions) -> Result<Process, RuntimeError> {
        Session::exec(&*self.sandboxes.of_container(id)?, id, command, options, None).await?.into_command()
    }

    async fn attach(&self, id: &str, options: StreamOptions) -> Result<Process, RuntimeError> {
        Session::attach(&*self.sandboxes.of_container(id)?, id, options).await?.into_attachment()
    }

    async fn run_command(&self, id: &str, command: &[String], timeout: Duration) -> Result<ExecOutput, RuntimeError> {
        let options = StreamOptions { stdout: true, stderr: true, ..StreamOptions::default() };
        Session::exec(&*self.sandboxes.of_container(id)?, id, command, options, Some(timeout)).await?.output(timeout).await
    }

    async fn dial(&self, sandbox_id: &str, port: u16) -> Result<Connection, RuntimeError> {
        processes::dial(&*self.sandboxes.get(sandbox_id)?, port).await
    }

    async fn reopen_log(&self, id: &str) -> Result<(), RuntimeError> {
        match self.request(id, Request::ReopenLog { id: id.to_owned() }, REQUEST_TIMEOUT).await? {
            Response::Done | Response::NotRunning => Ok(()),
            Response::Failed { message } => Err(RuntimeError::Container(message)),
            other => Err(unexpected(&other)),
        }
    }

    async fn image(&self, reference: &str) -> Result<Option<Image>, RuntimeError> {
        let reference = reference.to_owned();
        Ok(self.images.blocking(move |images| images.find(&reference)).await?.map(Image::from))
    }

    async fn list_images(&self) -> Result<Vec<Image>, RuntimeError> {
        Ok(self.images.blocking(ImageStore::list).await?.into_iter().map(Image::from).collect())
    }

    fn mount_image(&self, id: &str, target: &Path) -> Result<(), RuntimeError> {
        Ok(self.images.mount(id, target)?)
    }

    async fn pull_image(&self, reference: &str, credentials: &[RegistryCredentials]) -> Result<Image, RuntimeError> {
        Ok(self.images.pull(&self.config.registries, reference, credentials).await?.into())
    }

    fn pull_progress(&self, reference: &str) -> Option<PullProgress> {
        self.images.pull_progress(reference)
    }

    async fn load_image(&self, file: &Path, reference: &str) -> Result<Image, RuntimeError> {
        let file = file.to_owned();
        let reference = reference.to_owned();
        Ok(self.images.blocking(move |images| images.load(&file, &reference)).await?.into())
    }

    async fn load_images(&self, file: &Path, _names: &[String]) -> Result<Vec<Image>, RuntimeError> {
        let file = file.to_owned();
        Ok(self.images.blocking(move |images| images.load_all(&file)).await?.into_iter().map(Image::from).collect())
    }

    async fn remove_image(&self, reference: &str) -> Result<(), RuntimeError> {
        let reference = reference.to_owned();
        Ok(self.images.blocking(move |images| images.remove(&reference)).await?)
    }

    async fn removable_images(&self) -> Result<Vec<Image>, RuntimeError> {
        Ok(self.images.blocking(ImageStore::removable).await?.into_iter().map(Image::from).collect())
    }

    async fn running_container_ids(&self) -> Result<Vec<String>, RuntimeError> {
        let sandboxes = self.sandboxes.all();
        blocking(move || location::running_ids(&sandboxes)).await.map_err(RuntimeError::io("read the containers' states"))
    }

    async fn locate_container(&self, id: &str) -> Option<(ContainerStatus, ContainerLocation)> {
        let sandbox = self.sandboxes.of_container(id).ok()?;
        let id = id.to_owned();
        blocking(move || Ok(location::locate(&sandbox, &id))).await.ok()?
    }

    async fn writable_layer(&self, id: &str) -> Option<TreeUsage> {
        let layer = self.sandboxes.of_container(id).ok()?.dir.container(id).writable_layer();
        blocking(move || tree_usage(&layer)).await.ok()
    }

    async fn storage_dirs(&self) -> Option<StorageDirs> {
        Some(StorageDirs { images: self.images.layers_dir(), writable_layers: self.config.data_dir.clone() })
    }

    fn needs_pod_cidrs(&self) -> bool {
        self.config.network.needs_pod_cidrs()
    }

    async fn update_pod_cidrs(&self, cidrs: &[String]) -> Result<(), RuntimeError> {
        Ok(self.config.network.set_pod_cidrs(cidrs).await?)
    }

    async fn retry_cleanup(&self) {
        self.sandboxes.retry_adoption().await;
        if let Err(error) = self.images.blocking(ImageStore::finish_removals).await {
            tracing::warn!(%error, "failed to delete the layers of removed images; retrying later");
        }
    }

    async fn next_event(&self) -> RuntimeEvent {
        match self.event_queue.lock().await.recv().await {
            Some(event) => event,
            // The queue does not end, as `sandboxes` has a sender.
            None => std::future::pending().await,
        }
    }
}

fn sandbox_status(sandbox: &Sandbox) -> SandboxStatus {
    SandboxStatus {
        id: sandbox.record.id.clone(),
        pod: sandbox.record.config.pod.clone(),
        attempt: sandbox.record.config.attempt,
        state: if sandbox.is_alive() { SandboxState::Ready } else { SandboxState::NotReady },
        created_at: sandbox.record.created_at,
        addresses: if sandbox.record.stopped { Vec::<IpAddr>::new() } else { sandbox.record.addresses.clone() },
    }
}

/// Reads the states of the containers in these sandboxes.
async fn container_statuses(sandboxes: Vec<Arc<Sandbox>>) -> Result<Vec<ContainerStatus>, RuntimeError> {
    let listed = blocking(move || {
        let mut listed = Vec::new();
        for sandbox in sandboxes {
            for record in sandbox.containers()? {
                listed.push(sandbox.status(record)?);
            }
        }
        Ok(listed)
    });
    listed.await.map_err(RuntimeError::io("read the containers' states"))
}

/// Reads a seccomp profile and checks that this runtime can install it.
fn load_seccomp_profile(path: &Path) -> Result<Vec<u8>, LoadProfileError> {
    let text = fs::read(path)?;
    seccomp::compile(&seccomp::parse(&text)?)?;
    Ok(text)
}

#[derive(Debug, thiserror::Error)]
enum LoadProfileError {
    #[error(transparent)]
    Read(#[from] io::Error),
    #[error(transparent)]
    Invalid(#[from] seccomp::SeccompError),
}

fn new_id() -> String {
    format!("{}{}", uuid::Uuid::new_v4().simple(), uuid::Uuid::new_v4().simple())
}
