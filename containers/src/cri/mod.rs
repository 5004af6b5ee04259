//! A client of the Container Runtime Interface (CRI): containerd or CRI-O over its socket.

#[allow(clippy::all, clippy::pedantic, reason = "generated code")]
mod api;
mod call;
mod cgroup_driver;
mod convert;
mod image_mount;
mod owner;
mod security;
mod signal;
mod streams;
mod usage;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    time::Duration,
};

use async_trait::async_trait;
use hyper_util::rt::TokioIo;
use tokio::{net::UnixStream, process::Command};
use tonic::{
    Code, Status,
    transport::{Channel, Endpoint},
};
use tower::service_fn;

pub use self::owner::Owner;
use self::{
    api::{image_service_client::ImageServiceClient, runtime_service_client::RuntimeServiceClient},
    call::{REQUEST_TIMEOUT, failed, ignore_not_found, with_timeout},
    cgroup_driver::CgroupDriver,
    convert::image_spec,
};
use crate::{
    embedded::set_node_limits,
    files::blocking,
    image::ImageReference,
    runtime::{
        Connection, ContainerConfig, ContainerLocation, ContainerResources, ContainerStatus, ExecOutput, Image, ImageFailure,
        PodIdentity, PodResources, Process, RegistryCredentials, Runtime, RuntimeError, RuntimeEvent, RuntimeFeatures,
        RuntimeVersion, SandboxConfig, SandboxStatus, StorageDirs, StreamOptions,
    },
    usage::TreeUsage,
};

/// For changes of sandboxes and containers. The creation of a sandbox may include pulling its image and running CNI plugins.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(240);
const PULL_TIMEOUT: Duration = Duration::from_secs(3600);
const MAX_MESSAGE_BYTES: usize = 64 << 20;
/// Go's limit. The text of an error is a header, and may quote all that a program has printed.
const MAX_HEADER_BYTES: u32 = 16 << 20;
/// How often the containers are listed to find changes. The interface's own events are optional.
const RELIST_INTERVAL: Duration = Duration::from_secs(1);

/// Runs containers through a runtime that serves the CRI.
pub struct CriRuntime {
    owner: Owner,
    cgroup_driver: CgroupDriver,
    runtime: RuntimeServiceClient<Channel>,
    images: ImageServiceClient<Channel>,
    socket: PathBuf,
    /// The result of the last list, and the events that were not returned yet.
    relist: tokio::sync::Mutex<Relist>,
}

#[derive(Default)]
struct Relist {
    known: Option<BTreeSet<(String, i32)>>,
    events: Vec<RuntimeEvent>,
}

impl CriRuntime {
    /// Connects to the socket and checks that it serves the CRI. The client only sees and changes sandboxes and containers of
    /// `owner`.
    pub async fn connect(socket: &Path, owner: Owner) -> Result<CriRuntime, RuntimeError> {
        let path = socket.to_owned();
        let connector = service_fn(move |_| {
            let path = path.clone();
            async move { UnixStream::connect(path).await.map(TokioIo::new) }
        });
        let unavailable = |error: tonic::transport::Error| RuntimeError::Unavailable(format!("{}: {error}", socket.display()));
        let endpoint = Endpoint::from_static("http://localhost")
            .connect_timeout(REQUEST_TIMEOUT)
            .http2_max_header_list_size(MAX_HEADER_BYTES);
        let channel = endpoint.connect_with_connector(connector).await.map_err(unavailable)?;
        let mut runtime = CriRuntime {
            owner,
            cgroup_driver: CgroupDriver::Cgroupfs,
            runtime: RuntimeServiceClient::new(channel.clone()).max_decoding_message_size(MAX_MESSAGE_BYTES),
            images: ImageServiceClient::new(channel).max_decoding_message_size(MAX_MESSAGE_BYTES),
            socket: socket.to_owned(),
            relist: tokio::sync::Mutex::default(),
        };
        runtime.version().await?;
        runtime.cgroup_driver = runtime.fetch_cgroup_driver().await?;
        Ok(runtime)
    }

    async fn fetch_cgroup_driver(&self) -> Result<CgroupDriver, RuntimeError> {
        match self.runtime().runtime_config(with_timeout(api::RuntimeConfigRequest {}, REQUEST_TIMEOUT)).await {
            Ok(response) => Ok(match response.into_inner().linux.map(|linux| linux.cgroup_driver()) {
                Some(api::CgroupDriver::Systemd) => CgroupDriver::Systemd,
                Some(api::CgroupDriver::Cgroupfs) | None => CgroupDriver::Cgroupfs,
            }),
            Err(status) if status.code() == Code::Unimplemented => {
                let status = self.runtime().status(with_timeout(api::StatusRequest { verbose: true }, REQUEST_TIMEOUT)).await;
                Ok(CgroupDriver::from_status(&status.map_err(failed("status", REQUEST_TIMEOUT))?.into_inner().info))
            }
            Err(status) => Err(failed("runtime", REQUEST_TIMEOUT)(status)),
        }
    }

    async fn status(&self) -> Result<api::StatusResponse, RuntimeError> {
        let response = self.runtime().status(with_timeout(api::StatusRequest { verbose: false }, REQUEST_TIMEOUT)).await;
        Ok(response.map_err(failed("status", REQUEST_TIMEOUT))?.into_inner())
    }

    fn sandbox_config(&self, config: &SandboxConfig) -> api::PodSandboxConfig {
        convert::sandbox_config(&self.owner, self.cgroup_driver, config)
    }

    fn runtime(&self) -> RuntimeServiceClient<Channel> {
        self.runtime.clone()
    }

    fn images(&self) -> ImageServiceClient<Channel> {
        self.images.clone()
    }

    async fn sandboxes(&self, pod: Option<&PodIdentity>) -> Result<Vec<SandboxStatus>, RuntimeError> {
        let filter = api::PodSandboxFilter { label_selector: convert::selector(&self.owner, pod), ..Default::default() };
        let mut runtime = self.runtime();
        let response =
            runtime.list_pod_sandbox(with_timeout(api::ListPodSandboxRequest { filter: Some(filter) }, REQUEST_TIMEOUT));
        let items = response.await.map_err(failed("sandboxes", REQUEST_TIMEOUT))?.into_inner().items;
        let mut sandboxes = Vec::new();
        for item in items {
            let request = api::PodSandboxStatusRequest { pod_sandbox_id: item.id, verbose: false };
            match self.runtime().pod_sandbox_status(with_timeout(request, REQUEST_TIMEOUT)).await {
                Ok(response) => sandboxes.extend(response.into_inner().status.and_then(convert::sandbox_status)),
                Err(status) if status.code() == Code::NotFound => {}
                Err(status) => return Err(failed("sandbox", REQUEST_TIMEOUT)(status)),
            }
        }
        Ok(sandboxes)
    }

    async fn container_items(&self, pod: Option<&PodIdentity>) -> Result<Vec<api::Container>, Status> {
        let filter = api::ContainerFilter { label_selector: convert::selector(&self.owner, pod), ..Default::default() };
        let request = api::ListContainersRequest { filter: Some(filter) };
        Ok(self.runtime().list_containers(with_timeout(request, REQUEST_TIMEOUT)).await?.into_inner().containers)
    }

    async fn containers(&self, pod: Option<&PodIdentity>) -> Result<Vec<ContainerStatus>, RuntimeError> {
        let items = self.container_items(pod).await.map_err(failed("containers", REQUEST_TIMEOUT))?;
        let mut containers = Vec::new();
        for item in items {
            let request = api::ContainerStatusRequest { container_id: item.id, verbose: false };
            match self.runtime().container_status(with_timeout(request, REQUEST_TIMEOUT)).await {
                Ok(response) => {
                    let status = response.into_inner().status;
                    containers.extend(status.and_then(|status| convert::container_status(item.pod_sandbox_id, status)));
                }
                Err(status) if status.code() == Code::NotFound => {}
                Err(status) => return Err(failed("container", REQUEST_TIMEOUT)(status)),
            }
        }
        Ok(containers)
    }

    async fn import(&self, file: &Path, flags: &[&str]) -> Result<(), RuntimeError> {
        // If the archive has the same name, that replaces the index, and containerd may collect the index while ctr unpacks it.
        // So the first container unpacks the image.
        let output = Command::new("ctr")
            .arg("--address")
            .arg(&self.socket)
            .args(["--namespace", "k8s.io", "images", "import", "--no-unpack"])
            .args(flags)
            .arg(file)
            .output()
            .await
            .map_err(RuntimeError::io("run containerd's ctr to load an image"))?;
        if !output.status.success() {
            let message = String::from_utf8_lossy(&output.stderr).trim().to_owned();
            return Err(RuntimeError::Image { reason: ImageFailure::Pull, message });
        }
        Ok(())
    }

    /// containerd adds the name of an imported image to its CRI store after a moment.
    async fn wait_for_image(&self, name: &str) -> Result<Image, RuntimeError> {
        for _ in 0..50 {
            if let Some(image) = self.find_image(name).await? {
                return Ok(image);
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(RuntimeError::Image { reason: ImageFailure::Pull, message: format!("the archive does not contain {name}") })
    }

    async fn find_image(&self, name: &str) -> Result<Option<Image>, RuntimeError> {
        Ok(self.image_status(name).await?.map(convert::image))
    }

    async fn image_status(&self, name: &str) -> Result<Option<api::Image>, RuntimeError> {
        let request = api::ImageStatusRequest { image: Some(image_spec(name)), verbose: false };
        let response =
            self.images().image_status(with_timeout(request, REQUEST_TIMEOUT)).await.map_err(failed("image", REQUEST_TIMEOUT))?;
        Ok(response.into_inner().image)
    }
}

#[async_trait]
impl Runtime for CriRuntime {
    async fn version(&self) -> Result<RuntimeVersion, RuntimeError> {
        let request = api::VersionRequest { version: "v1".to_owned() };
        let response = self
            .runtime()
            .version(with_timeout(request, REQUEST_TIMEOUT))
            .await
            .map_err(failed("version", REQUEST_TIMEOUT))?
            .into_inner();
        Ok(RuntimeVersion { name: response.runtime_name, version: response.runtime_version })
    }

    async fn features(&self) -> Result<RuntimeFeatures, RuntimeError> {
        Ok(security::features(self.status().await?))
    }

    async fn ready(&self) -> Result<(), RuntimeError> {
        let conditions = self.status().await?.status.unwrap_or_default().conditions;
        for (name, subject) in [("RuntimeReady", "container runtime"), ("NetworkReady", "container runtime network")] {
            let condition = conditions.iter().find(|condition| condition.r#type == name);
            let Some(condition) = condition else {
                return Err(RuntimeError::Unavailable(format!("{subject} is not ready: the runtime did not report its status")));
            };
            if !condition.status {
                return Err(RuntimeError::Unavailable(format!(
                    "{subject} is not ready: {name}=false reason:{} message:{}",
                    condition.reason, condition.message
                )));
            }
        }
        Ok(())
    }

    async fn run_sandbox(&self, config: &SandboxConfig) -> Result<String, RuntimeError> {
        let request = api::RunPodSandboxRequest {
            config: Some(self.sandbox_config(config)),
            runtime_handler: config.runtime_handler.clone(),
        };
        let response = self
            .runtime()
            .run_pod_sandbox(with_timeout(request, CHANGE_TIMEOUT))
            .await
            .map_err(failed("sandbox", CHANGE_TIMEOUT))?;
        Ok(response.into_inner().pod_sandbox_id)
    }

    async fn stop_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        let request = api::StopPodSandboxRequest { pod_sandbox_id: id.to_owned() };
        ignore_not_found(self.runtime().stop_pod_sandbox(with_timeout(request, CHANGE_TIMEOUT)).await, CHANGE_TIMEOUT)
    }

    async fn remove_sandbox(&self, id: &str) -> Result<(), RuntimeError> {
        self.stop_sandbox(id).await?;
        let request = api::RemovePodSandboxRequest { pod_sandbox_id: id.to_owned() };
        ignore_not_found(self.runtime().remove_pod_sandbox(with_timeout(request, CHANGE_TIMEOUT)).await, CHANGE_TIMEOUT)
    }

    async fn list_sandboxes(&self) -> Result<Vec<SandboxStatus>, RuntimeError> {
        self.sandboxes(None).await
    }

    async fn pod_state(&self, pod: &PodIdentity) -> Result<(Vec<SandboxStatus>, Vec<ContainerStatus>), RuntimeError> {
        Ok((self.sandboxes(Some(pod)).await?, self.containers(Some(pod)).await?))
    }

    async fn create_container(
        &self,
        sandbox_id: &str,
        sandbox: &SandboxConfig,
        container: &ContainerConfig,
    ) -> Result<String, RuntimeError> {
        let image_user = match (container.security.run_as_user, container.security.run_as_group) {
            (None, Some(_)) => self.image_status(&container.image).await?.map(|image| security::image_user(&image)),
            _ => None,
        };
        let config = convert::container_config(&self.owner, sandbox, container, &image_user.unwrap_or_default());
        let request = api::CreateContainerRequest {
            pod_sandbox_id: sandbox_id.to_owned(),
            config: Some(config),
            sandbox_config: Some(self.sandbox_config(sandbox)),
        };
        let response = self
            .runtime()
            .create_container(with_timeout(request, CHANGE_TIMEOUT))
            .await
            .map_err(failed("container", CHANGE_TIMEOUT))?;
        Ok(response.into_inner().container_id)
    }

    async fn start_container(&self, id: &str) -> Result<(), RuntimeError> {
        let request = api::StartContainerRequest { container_id: id.to_owned() };
        self.runtime()
            .start_container(with_timeout(request, CHANGE_TIMEOUT))
            .await
            .map(drop)
            .map_err(failed("container", CHANGE_TIMEOUT))
    }

    async fn stop_container(&self, id: &str, grace: Duration) -> Result<(), RuntimeError> {
        let timeout = i64::try_from(grace.as_millis().div_ceil(1000)).unwrap_or(i64::MAX);
        let request = api::StopContainerRequest { container_id: id.to_owned(), timeout };
        let timeout = grace.saturating_add(CHANGE_TIMEOUT);
        ignore_not_found(self.runtime().stop_container(with_timeout(request, timeout)).await, timeout)
    }

    /// Only containers have limits here; the pod's cgroup has none.
    async fn resize(
        &self,
        _sandbox_id: &str,
        _pod: PodResources,
        containers: &[(String, ContainerResources)],
    ) -> Result<(), RuntimeError> {
        for (id, resources) in containers {
            let request =
                api::UpdateContainerResourcesRequest { container_id: id.clone(), linux: Some(convert::resources(resources)) };
            ignore_not_found(
                self.runtime().update_container_resources(with_timeout(request, CHANGE_TIMEOUT)).await,
                CHANGE_TIMEOUT,
            )?;
        }
        Ok(())
    }

    async fn limit_all_pods(&self, limits: PodResources) -> Result<(), RuntimeError> {
        // systemd owns the limits of its slices.
        let Some(root) = self.cgroup_driver.root(&self.owner) else { return Ok(()) };
        blocking(move || set_node_limits(&root, limits)).await.map_err(RuntimeError::io("limit the pods' cgroup"))
    }

    async fn remove_container(&self, id: &str) -> Result<(), RuntimeError> {
        let request = api::RemoveContainerRequest { container_id: id.to_owned() };
        ignore_not_found(self.runtime().remove_container(with_timeout(request, CHANGE_TIMEOUT)).await, CHANGE_TIMEOUT)
    }

    async fn list_containers(&self) -> Result<Vec<ContainerStatus>, RuntimeError> {
        self.containers(None).await
    }

    async fn exec(&self, id: &str, command: &[String], options: StreamOptions) -> Result<Process, RuntimeError> {
        streams::exec(self.runtime(), id, command, options).await
    }

    async fn attach(&self, id: &str, options: StreamOptions) -> Result<Process, RuntimeError> {
        streams::attach(self.runtime(), id, options).await
    }

    async fn dial(&self, sandbox_id: &str, port: u16) -> Result<Connection, RuntimeError> {
        streams::dial(self.runtime(), sandbox_id, port).await
    }

    async fn run_command(&self, id: &str, command: &[String], timeout: Duration) -> Result<ExecOutput, RuntimeError> {
        let seconds = i64::try_from(timeout.as_millis().div_ceil(1000)).unwrap_or(i64::MAX);
        let request = api::ExecSyncRequest { container_id: id.to_owned(), cmd: command.to_vec(), timeout: seconds };
        match self.runtime().exec_sync(with_timeout(request, timeout.saturating_add(REQUEST_TIMEOUT))).await {
            Ok(response) => {
                let response = response.into_inner();
                Ok(ExecOutput { exit_code: response.exit_code, stdout: response.stdout, stderr: response.stderr })
            }
            Err(status) if status.code() == Code::DeadlineExceeded || status.message().contains("timeout") => {
                Err(RuntimeError::Timeout("the command", timeout))
            }
            Err(status) => Err(failed("container", timeout.saturating_add(REQUEST_TIMEOUT))(status)),
        }
    }

    async fn reopen_log(&self, id: &str) -> Result<(), RuntimeError> {
        let request = api::ReopenContainerLogRequest { container_id: id.to_owned() };
        self.runtime()
            .reopen_container_log(with_timeout(request, REQUEST_TIMEOUT))
            .await
            .map(drop)
            .map_err(failed("container", REQUEST_TIMEOUT))
    }

    async fn image(&self, reference: &str) -> Result<Option<Image>, RuntimeError> {
        self.find_image(reference).await
    }

    async fn list_images(&self) -> Result<Vec<Image>, RuntimeError> {
        let mut images = self.images();
        let response = images.list_images(with_timeout(api::ListImagesRequest { filter: None }, REQUEST_TIMEOUT));
        let images = response.await.map_err(failed("images", REQUEST_TIMEOUT))?.into_inner().images;
        Ok(images.into_iter().map(convert::image).collect())
    }

    fn mount_image(&self, id: &str, target: &Path) -> Result<(), RuntimeError> {
        image_mount::mount_image(&self.socket, id, target)
    }

    async fn pull_image(&self, reference: &str, credentials: &[RegistryCredentials]) -> Result<Image, RuntimeError> {
        ImageReference::parse(reference)
            .map_err(|error| RuntimeError::Image { reason: ImageFailure::InvalidName, message: error.to_string() })?;
        let logins = credentials.iter().map(|login| {
            Some(api::AuthConfig {
                username: login.username.clone(),
                password: login.password.clone(),
                ..api::AuthConfig::default()
            })
        });
        // The attempt without a login comes last, and its error would hide a wrong password.
        let mut first_failure = None;
        for auth in logins.chain([None]) {
            let request = api::PullImageRequest { image: Some(image_spec(reference)), auth, sandbox_config: None };
            match self.images().pull_image(with_timeout(request, PULL_TIMEOUT)).await {
                Ok(response) => {
                    let id = response.into_inner().image_ref;
                    let found = self.find_image(&id).await?;
                    return found.ok_or(RuntimeError::NotFound { what: "image", id });
                }
                Err(status) => first_failure = first_failure.or(Some(status)),
            }
        }
        let status = first_failure.unwrap_or_else(|| Status::unknown("no pull was attempted"));
        let reason = if status.code() == Code::Unavailable { ImageFailure::RegistryUnavailable } else { ImageFailure::Pull };
        Err(RuntimeError::Image { reason, message: status.message().to_owned() })
    }

    /// The CRI has no call for this; containerd's own tool does it.
    async fn load_image(&self, file: &Path, reference: &str) -> Result<Image, RuntimeError> {
        let name = ImageReference::parse(reference)
            .map_err(|error| RuntimeError::Image { reason: ImageFailure::InvalidName, message: error.to_string() })?
            .to_string();
        self.import(file, &["--index-name", &name]).await?;
        self.wait_for_image(&name).await
    }

    async fn load_images(&self, file: &Path, names: &[String]) -> Result<Vec<Image>, RuntimeError> {
        self.import(file, &[]).await?;
        futures::future::try_join_all(names.iter().map(|name| self.wait_for_image(name))).await
    }

    async fn remove_image(&self, reference: &str) -> Result<(), RuntimeError> {
        let request = api::RemoveImageRequest { image: Some(image_spec(reference)) };
        ignore_not_found(self.images().remove_image(with_timeout(request, CHANGE_TIMEOUT)).await, CHANGE_TIMEOUT)
    }

    async fn removable_images(&self) -> Result<Vec<Image>, RuntimeError> {
        usage::removable_images(self.runtime(), self.images()).await
    }

    async fn running_container_ids(&self) -> Result<Vec<String>, RuntimeError> {
        let items = self.container_items(None).await.map_err(failed("containers", REQUEST_TIMEOUT))?;
        Ok(items.into_iter().filter(|item| item.state() == api::ContainerState::ContainerRunning).map(|item| item.id).collect())
    }

    async fn locate_container(&self, id: &str) -> Option<(ContainerStatus, ContainerLocation)> {
        usage::locate(self.runtime(), id).await
    }

    async fn writable_layer(&self, id: &str) -> Option<TreeUsage> {
        usage::writable_layer(self.runtime(), id).await
    }

    async fn storage_dirs(&self) -> Option<StorageDirs> {
        usage::storage_dirs(self.images()).await
    }

    fn needs_pod_cidrs(&self) -> bool {
        false
    }

    async fn update_pod_cidrs(&self, cidrs: &[String]) -> Result<(), RuntimeError> {
        let network_config = Some(api::NetworkConfig { pod_cidr: cidrs.join(",") });
        let request = api::UpdateRuntimeConfigRequest { runtime_config: Some(api::RuntimeConfig { network_config }) };
        self.runtime()
            .update_runtime_config(with_timeout(request, REQUEST_TIMEOUT))
            .await
            .map(drop)
            .map_err(failed("runtime", REQUEST_TIMEOUT))
    }

    async fn next_event(&self) -> RuntimeEvent {
        let mut relist = self.relist.lock().await;
        loop {
            if let Some(event) = relist.events.pop() {
                return event;
            }
            tokio::time::sleep(RELIST_INTERVAL).await;
            let Ok(containers) = self.container_items(None).await else { continue };
            let now: BTreeSet<_> = containers.iter().map(|container| (container.id.clone(), container.state)).collect();
            if let Some(known) = &relist.known {
                let changed = containers.iter().filter(|container| !known.contains(&(container.id.clone(), container.state)));
                let pods: BTreeSet<_> = changed.filter_map(|container| convert::pod_of(&container.labels)).collect();
                relist.events = pods.into_iter().map(|pod| RuntimeEvent { pod }).collect();
            }
            relist.known = Some(now);
        }
    }
}
