//! Turns a Pod into the configurations for the runtime. All references are resolved, and all files are created.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    sync::Arc,
};

use k8s_openapi::api::core::v1::{Container, ContainerPort, Pod, VolumeMount};
use trireme_containers::{
    resolv_conf::read_resolv_conf,
    runtime::{
        BlockDevice, ContainerConfig, Image, Mount, MountPropagation, PortMapping, RuntimeKind, SandboxConfig, SeccompProfile,
        hollow,
    },
};
use trireme_controlloop::EventKind;

use super::{
    bandwidth, dns,
    dns::PodDns,
    environment::{EnvironmentError, environment},
    hosts, user_namespace,
};
use crate::{
    capacity::machine::Machine,
    context::AgentContext,
    drivers::dir,
    log,
    pod::{
        downward_api::DownwardApi,
        expansion::{MissingVariables, expand, expand_completely},
        model,
        model::{DeclaredContainer, Role},
        observed::ObservedPod,
        qos::qos_class,
        resources,
        security::{self, NonRootError, RecursiveReadOnlyUnsupported},
    },
    references::{objects::ReferencedData, services::Services},
    volume::{
        HOSTS_FILE, TERMINATION_LOGS,
        nested::{self, MountPointError},
        plugin::{FetchedSources, VolumeContext},
        pod_directory, pods_directory,
        record::{Location, PROJECTED},
        setup::{PodVolumes, VolumeError, VolumeReport},
        subpath::{self, SubPathError},
    },
};

/// The configuration of a pod's sandbox, with the default runtime handler.
pub fn sandbox_config(agent: &AgentContext, pod: &Pod, attempt: u32) -> SandboxConfig {
    let spec = model::spec(pod);
    let identity = model::identity(pod);
    let class = qos_class(pod).cgroup_parent().map(|class| format!("{class}/")).unwrap_or_default();
    let sysctls = spec.security_context.as_ref().and_then(|context| context.sysctls.as_deref()).unwrap_or_default();
    let ports = model::all_containers(pod).into_iter().flat_map(|declared| declared.container.ports.clone().unwrap_or_default());
    let user_namespace = match &agent.config.data_dir {
        Some(data_dir) if spec.host_users == Some(false) => user_namespace::allocated_range(data_dir, &identity.uid),
        _ => None,
    };
    let selinux = spec.security_context.as_ref().and_then(|context| context.se_linux_options.clone());
    SandboxConfig {
        attempt,
        hostname: if model::host_network(pod) { node_hostname(agent) } else { pod_hostname(agent, pod) },
        host_network: model::host_network(pod),
        host_pid: spec.host_pid.unwrap_or(false),
        host_ipc: spec.host_ipc.unwrap_or(false),
        share_process_namespace: spec.share_process_namespace.unwrap_or(false),
        dns: Some(pod_dns(agent, pod).config),
        sysctls: sysctls.iter().map(|sysctl| (sysctl.name.clone(), sysctl.value.clone())).collect(),
        volumes_directory: agent.config.data_dir.as_deref().and_then(|dir| volumes_directory(dir, pod)),
        log_directory: agent.config.data_dir.as_deref().map(|dir| log::pod_directory(dir, &identity)).unwrap_or_default(),
        labels: pod.metadata.labels.clone().unwrap_or_default(),
        annotations: pod.metadata.annotations.clone().unwrap_or_default(),
        cgroup_parent: format!("{class}pod{}", identity.uid),
        port_mappings: if model::host_network(pod) { Vec::new() } else { ports.filter_map(|port| port_mapping(&port)).collect() },
        // No sandbox is created for a pod with an invalid limit.
        bandwidth: bandwidth::limits(pod).unwrap_or_default(),
        runtime_handler: String::new(),
        privileged: security::of_all_containers(pod).iter().any(|container| container.privileged),
        user_namespace,
        selinux: selinux.and_then(security::selinux_label),
        pod: identity,
        resources: resources::pod_resources(pod),
    }
}

/// The directory of the pod's volumes. `None` if a hostPath volume gives the pod access to the directories of other pods.
fn volumes_directory(data_dir: &Path, pod: &Pod) -> Option<PathBuf> {
    let all = pods_directory(data_dir);
    let spec = model::spec(pod);
    let sources = spec.volumes.iter().flatten().filter_map(|volume| volume.host_path.as_ref());
    let mut host_paths = sources.map(|source| dir::host_path(data_dir, Path::new(&source.path)));
    let sees_others = host_paths.any(|path| all.starts_with(&path) || path.starts_with(&all));
    (!sees_others).then(|| pod_directory(data_dir, &model::identity(pod).uid))
}

/// The host name of pods on the node's network: they share it with the machine.
fn node_hostname(agent: &AgentContext) -> String {
    let name = nix::unistd::gethostname().ok().and_then(|name| name.into_string().ok());
    name.filter(|name| !name.is_empty()).unwrap_or_else(|| agent.config.name.clone())
}

/// A pod whose full name is too long never gets this far.
fn pod_hostname(agent: &AgentContext, pod: &Pod) -> String {
    hosts::kernel_hostname(pod, &agent.config.cluster_domain).unwrap_or_else(|_| hosts::hostname(pod))
}

/// The pod's `/etc/resolv.conf`.
pub fn pod_dns(agent: &AgentContext, pod: &Pod) -> PodDns {
    let node = match agent.runtime.kind() {
        RuntimeKind::Real => read_resolv_conf(&agent.config.resolv_conf).unwrap_or_else(|error| {
            // The kubelet's event. The pod still knows the names of the cluster.
            let message = format!("cannot read {}: {error}", agent.config.resolv_conf.display());
            agent.recorder.node(&agent.config.name, EventKind::Warning, "CheckLimitsForResolvConf", message);
            String::new()
        }),
        RuntimeKind::Simulated => String::new(),
    };
    let cluster_dns = agent.services.as_ref().map(Services::dns_addresses).unwrap_or_default();
    dns::pod_dns(pod, &cluster_dns, &agent.config.cluster_domain, &dns::parse_resolv_conf(&node))
}

fn port_mapping(port: &ContainerPort) -> Option<PortMapping> {
    Some(PortMapping {
        protocol: port.protocol.clone().unwrap_or_else(|| "TCP".to_owned()),
        container_port: u16::try_from(port.container_port).ok()?,
        host_port: port.host_port.and_then(|port| u16::try_from(port).ok()).filter(|port| *port > 0)?,
        host_ip: port.host_ip.as_deref().and_then(|address| address.parse().ok()),
    })
}

/// The pod's addresses as text. A pod on the node's network has the node's address.
pub fn addresses(agent: &AgentContext, pod: &Pod, observed: &ObservedPod) -> Vec<String> {
    if model::host_network(pod) {
        return agent.facts.node_ips.iter().map(ToString::to_string).collect();
    }
    observed.ready_sandbox().map(|sandbox| sandbox.addresses.iter().map(ToString::to_string).collect()).unwrap_or_default()
}

/// Makes or updates the pod's volumes. An agent without a data directory makes none.
pub async fn volumes(
    agent: &Arc<AgentContext>,
    pod: &Arc<Pod>,
    referenced: &Arc<ReferencedData>,
    pod_ips: Vec<String>,
    fetched: FetchedSources,
) -> VolumeReport {
    let no_volumes = pod.spec.as_ref().and_then(|spec| spec.volumes.as_ref()).is_none_or(Vec::is_empty);
    if no_volumes {
        return VolumeReport::default();
    }
    let Some(data_dir) = agent.config.data_dir.clone() else { return VolumeReport::default() };
    let agent = Arc::clone(agent);
    let pod = Arc::clone(pod);
    let referenced = Arc::clone(referenced);
    let work = move || {
        let spec = model::spec(&pod);
        let setup = VolumeContext {
            data_dir: &data_dir,
            uid: pod.metadata.uid.as_deref().unwrap_or_default(),
            downward: DownwardApi { pod: &pod, capacity: agent.allocatable, host_ips: &agent.facts.node_ips, pod_ips: &pod_ips },
            referenced: &referenced,
            fetched: &fetched,
            machine: agent.config.machine,
            runtime_kind: agent.runtime.kind(),
            now: agent.clock.now(),
        };
        setup.set_up_all(spec.volumes.as_deref().unwrap_or_default())
    };
    match trireme_system::spawn_blocking(work).await {
        Ok(report) => report,
        Err(error) => {
            let failure = VolumeError { volume: String::new(), message: error.to_string() };
            VolumeReport { failures: vec![failure], ..VolumeReport::default() }
        }
    }
}

/// What the configuration of a container instance is built from.
pub struct ContainerInputs {
    pub pod: Arc<Pod>,
    /// The container's name.
    pub container: String,
    pub attempt: u32,
    pub referenced: Arc<ReferencedData>,
    /// The environment variables of the Services.
    pub services: BTreeMap<String, String>,
    pub volumes: PodVolumes,
    pub pod_ips: Vec<String>,
    pub image: Image,
    /// The id of the container whose processes this one sees, if they share no process namespace anyway.
    pub target: Option<String>,
}

/// Why a container cannot be configured. The container then waits with the reason `CreateContainerConfigError` and this message.
#[derive(Debug, thiserror::Error)]
pub enum ContainerConfigError {
    #[error("the pod has no such container")]
    ContainerNotFound,
    #[error(transparent)]
    Environment(#[from] EnvironmentError),
    #[error(transparent)]
    NonRoot(#[from] NonRootError),
    #[error("cannot find volume {volume:?} to mount into container {container:?}")]
    VolumeNotFound { volume: String, container: String },
    #[error("volume {volume} has volumeMode Block, but is specified in volumeMounts")]
    BlockVolumeAsMount { volume: String },
    #[error("volume {volume} has volumeMode Filesystem, but is specified in volumeDevices")]
    FilesystemVolumeAsDevice { volume: String },
    #[error(transparent)]
    SubPathExpr(#[from] MissingVariables),
    #[error(transparent)]
    InvalidSubPath(SubPathError),
    #[error("failed to prepare subPath for volumeMount {volume:?} of container {container:?}: {cause}")]
    BindSubPath { volume: String, container: String, cause: SubPathError },
    #[error(transparent)]
    RecursiveReadOnly(#[from] RecursiveReadOnlyUnsupported),
    #[error("failed to create the hosts file of container {container:?}: {cause}")]
    HostsFile { container: String, cause: io::Error },
    #[error("failed to create the termination log of container {container:?}: {cause}")]
    TerminationLog { container: String, cause: io::Error },
    #[error(transparent)]
    NestedMountPoint(#[from] MountPointError),
}

/// Builds the configuration of a container instance. This also changes the disk: it binds the container's sub paths, and creates
/// its hosts file, its termination log and the mount points of nested volumes. Blocking.
///
/// # Errors
/// If the spec refers to something that is missing or not allowed, or if the disk fails.
pub fn container_config(agent: &AgentContext, inputs: &ContainerInputs) -> Result<ContainerConfig, ContainerConfigError> {
    let ContainerInputs { pod, referenced, pod_ips, .. } = inputs;
    let attempt = inputs.attempt;
    let all_declared = model::all_containers(pod);
    let declared = all_declared
        .iter()
        .find(|declared| declared.name() == inputs.container)
        .ok_or(ContainerConfigError::ContainerNotFound)?;
    let container = &*declared.container;
    let downward = DownwardApi { pod, capacity: agent.allocatable, host_ips: &agent.facts.node_ips, pod_ips };
    let environment = environment(container, downward, referenced, &inputs.services, &inputs.volumes)?;
    let variables: BTreeMap<&str, &str> = environment.iter().map(|(name, value)| (name.as_str(), value.as_str())).collect();

    let mut security = security::security(pod, container);
    if let (SeccompProfile::Localhost(profile), Some(data_dir)) = (&mut security.seccomp, &agent.config.data_dir) {
        *profile = data_dir.join("seccomp").join(&*profile);
    }
    security.supplemental_groups.extend(inputs.volumes.values().filter_map(|record| record.claim.as_ref()?.group));
    security::verify_non_root(pod, container, &security, Some(&inputs.image))?;
    Ok(ContainerConfig {
        name: container.name.clone(),
        attempt,
        image: container.image.clone().unwrap_or_default(),
        command: expand_all(container.command.as_deref(), &variables),
        args: expand_all(container.args.as_deref(), &variables),
        working_directory: container.working_dir.clone().filter(|dir| !dir.is_empty()),
        mounts: mounts(agent, inputs, container, &variables)?,
        devices: devices(agent, inputs, container)?,
        host_devices: Vec::new(),
        cdi_devices: Vec::new(),
        environment,
        resources: resources::container_resources(pod, container, agent.capacity.memory_bytes, &agent.facts.huge_pages),
        security,
        stdin: container.stdin.unwrap_or(false),
        stdin_once: container.stdin_once.unwrap_or(false),
        tty: container.tty.unwrap_or(false),
        stop_signal: container.lifecycle.as_ref().and_then(|lifecycle| lifecycle.stop_signal.clone()),
        target_container: inputs.target.clone(),
        log_path: PathBuf::from(&container.name).join(format!("{attempt}.log")),
        labels: labels(pod, declared),
        annotations: match declared.role {
            Role::Init => [(hollow::INIT.to_owned(), String::new())].into(),
            Role::Sidecar | Role::Regular | Role::Ephemeral => BTreeMap::new(),
        },
    })
}

fn expand_all(words: Option<&[String]>, variables: &BTreeMap<&str, &str>) -> Vec<String> {
    words.unwrap_or_default().iter().map(|word| expand(word, |name| variables.get(name).copied())).collect()
}

/// The labels by which other tools find containers of a kubelet.
fn labels(pod: &Pod, declared: &DeclaredContainer<'_>) -> BTreeMap<String, String> {
    let identity = model::identity(pod);
    [
        ("io.kubernetes.pod.name", identity.name),
        ("io.kubernetes.pod.namespace", identity.namespace),
        ("io.kubernetes.pod.uid", identity.uid),
        ("io.kubernetes.container.name", declared.name().to_owned()),
    ]
    .map(|(key, value)| (key.to_owned(), value))
    .into()
}

fn mounts(
    agent: &AgentContext,
    inputs: &ContainerInputs,
    container: &Container,
    variables: &BTreeMap<&str, &str>,
) -> Result<Vec<Mount>, ContainerConfigError> {
    let Some(data_dir) = &agent.config.data_dir else { return Ok(Vec::new()) };
    let mut mounts = Vec::new();
    for (number, wanted) in container.volume_mounts.iter().flatten().enumerate() {
        let record = inputs.volumes.get(&wanted.name).ok_or_else(|| ContainerConfigError::VolumeNotFound {
            volume: wanted.name.clone(),
            container: container.name.clone(),
        })?;
        if record.is_raw_block() {
            return Err(ContainerConfigError::BlockVolumeAsMount { volume: wanted.name.clone() });
        }
        let volume = &record.location.path;
        let sub_path = sub_path(wanted, variables)?;
        if let Some(sub_path) = &sub_path {
            subpath::verify(sub_path).map_err(ContainerConfigError::InvalidSubPath)?;
        }
        mounts.push(Mount {
            host_path: match sub_path {
                None => volume.clone(),
                Some(sub_path) if agent.runtime.kind() == RuntimeKind::Simulated => volume.join(sub_path),
                Some(sub_path) => {
                    let uid = inputs.pod.metadata.uid.as_deref().unwrap_or_default();
                    let bind_path = subpath::bind_path(data_dir, uid, record.volume_name(), &container.name, number);
                    subpath::bind(volume, &sub_path, &bind_path).map_err(|cause| ContainerConfigError::BindSubPath {
                        volume: wanted.name.clone(),
                        container: container.name.clone(),
                        cause,
                    })?;
                    bind_path
                }
            },
            // The API accepts a relative path.
            container_path: Path::new("/").join(&wanted.mount_path),
            recursive_read_only: security::is_recursively_read_only(wanted, &agent.facts.features)?,
            relabel: volume.starts_with(pods_directory(data_dir)),
            read_only: wanted.read_only.unwrap_or(false) || record.location.read_only,
            propagation: match wanted.mount_propagation.as_deref() {
                Some("HostToContainer") => MountPropagation::HostToContainer,
                Some("Bidirectional") => MountPropagation::Bidirectional,
                _ => MountPropagation::Private,
            },
        });
    }
    let identity = model::identity(&inputs.pod);
    let dir = pod_directory(data_dir, &identity.uid);
    if !has_mount_at(&mounts, "/etc/hosts") {
        let file = hosts_file(agent, inputs, &dir)
            .map_err(|cause| ContainerConfigError::HostsFile { container: container.name.clone(), cause })?;
        mounts.push(file_mount(file, "/etc/hosts"));
    }
    let log = container.termination_message_path.as_deref().filter(|path| !path.is_empty()).unwrap_or("/dev/termination-log");
    if !has_mount_at(&mounts, log) {
        let file = termination_log(&dir, &container.name, inputs.attempt);
        create_termination_log(&file)
            .map_err(|cause| ContainerConfigError::TerminationLog { container: container.name.clone(), cause })?;
        mounts.push(file_mount(file, log));
    }
    if agent.runtime.kind() == RuntimeKind::Real {
        let volume_at = |position: usize| inputs.volumes.get(&container.volume_mounts.as_ref()?.get(position)?.name);
        nested::complete(&mounts, |position| volume_at(position).is_some_and(|record| record.plugin == PROJECTED))?;
    }
    Ok(mounts)
}

fn has_mount_at(mounts: &[Mount], container_path: &str) -> bool {
    mounts.iter().any(|mount| mount.container_path == Path::new(container_path))
}

fn devices(
    agent: &AgentContext,
    inputs: &ContainerInputs,
    container: &Container,
) -> Result<Vec<BlockDevice>, ContainerConfigError> {
    if agent.config.data_dir.is_none() {
        return Ok(Vec::new());
    }
    let mut devices = Vec::new();
    for wanted in container.volume_devices.iter().flatten() {
        let Some(record) = inputs.volumes.get(&wanted.name).filter(|record| record.is_raw_block()) else {
            return Err(ContainerConfigError::FilesystemVolumeAsDevice { volume: wanted.name.clone() });
        };
        let Location { path, read_only, .. } = record.location.clone();
        devices.push(BlockDevice { host_path: path, container_path: PathBuf::from(&wanted.device_path), read_only });
    }
    Ok(devices)
}

fn file_mount(host_path: PathBuf, container_path: &str) -> Mount {
    Mount { host_path, container_path: Path::new("/").join(container_path), relabel: true, ..Mount::default() }
}

/// The `subPath` of a mount, or its `subPathExpr` with the container's variables expanded.
fn sub_path(wanted: &VolumeMount, variables: &BTreeMap<&str, &str>) -> Result<Option<String>, MissingVariables> {
    match wanted.sub_path_expr.as_deref().filter(|path| !path.is_empty()) {
        Some(path) => expand_completely(path, |name| variables.get(name).copied()).map(Some),
        None => Ok(wanted.sub_path.clone().filter(|path| !path.is_empty())),
    }
}

fn hosts_file(agent: &AgentContext, inputs: &ContainerInputs, dir: &Path) -> io::Result<PathBuf> {
    let node_hosts = if model::host_network(&inputs.pod) { node_hosts(agent) } else { String::new() };
    let text = hosts::content(&inputs.pod, &inputs.pod_ips, &agent.config.cluster_domain, &node_hosts);
    fs::create_dir_all(dir)?;
    let path = dir.join(HOSTS_FILE);
    // The file is only written if it has changed, as running containers have mounted it.
    if fs::read_to_string(&path).ok().as_deref() != Some(text.as_str()) {
        fs::write(&path, text)?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o644))?;
    }
    Ok(path)
}

/// A node that shares its machine has a host name of its own, which the machine's file does not list.
fn node_hosts(agent: &AgentContext) -> String {
    let text = fs::read_to_string("/etc/hosts").unwrap_or_default();
    match agent.config.machine {
        Machine::Own => text,
        Machine::Shared => hosts::with_entry(text, agent.config.node_ip, &node_hostname(agent)),
    }
}

/// The path of a container instance's termination log on the node. The kubelet's names also have eight hexadecimal digits.
pub fn termination_log(pod_dir: &Path, container: &str, attempt: u32) -> PathBuf {
    pod_dir.join(TERMINATION_LOGS).join(container).join(format!("{attempt:08x}"))
}

fn create_termination_log(path: &Path) -> io::Result<()> {
    if let Some(dir) = path.parent() {
        fs::create_dir_all(dir)?;
    }
    fs::write(path, "")?;
    // The container's user may be any, so all users may write.
    fs::set_permissions(path, fs::Permissions::from_mode(0o666))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn pods_with_access_to_the_directory_of_all_pods_have_no_volumes_directory() {
        for (path, expected) in [
            ("/var/log", Some("/data/pods/u")),
            ("/", None),
            ("/data", None),
            ("/data/pods/other", None),
            ("/data/podsx", Some("/data/pods/u")),
        ] {
            let volumes = json!([{ "name": "scratch", "emptyDir": {} }, { "name": "host", "hostPath": { "path": path } }]);
            let pod = json!({ "metadata": { "uid": "u" }, "spec": { "containers": [], "volumes": volumes } });
            let found = volumes_directory(Path::new("/data"), &serde_json::from_value(pod).unwrap());
            assert_eq!(found.as_deref(), expected.map(Path::new), "{path}");
        }
    }
}
