//! Converts between our types and the CRI's types.

use std::{collections::HashMap, path::Path};

use jiff::Timestamp;

use super::{
    api,
    cgroup_driver::CgroupDriver,
    owner::Owner,
    security::{self, ImageUser},
    signal,
};
use crate::{
    machine,
    runtime::{
        ContainerConfig, ContainerResources, ContainerState, ContainerStatus, Image, MountPropagation, PodIdentity,
        SandboxConfig, SandboxState, SandboxStatus,
    },
};

/// The labels that every CRI client sets on the pods of a node (`k8s.io/kubelet/pkg/types`).
const POD_NAME: &str = "io.kubernetes.pod.name";
const POD_NAMESPACE: &str = "io.kubernetes.pod.namespace";
const POD_UID: &str = "io.kubernetes.pod.uid";
const CONTAINER_NAME: &str = "io.kubernetes.container.name";

/// The labels that distinguish this node's sandboxes from others on the same socket.
const OWNER_CLUSTER: &str = "trireme.io/cluster";
const OWNER_NODE: &str = "trireme.io/node";

/// The image's name in the pod's spec. The runtime may report another name of the same image.
const IMAGE: &str = "trireme.io/image";

pub fn sandbox_config(owner: &Owner, driver: CgroupDriver, config: &SandboxConfig) -> api::PodSandboxConfig {
    let mut labels: HashMap<String, String> = config.labels.clone().into_iter().collect();
    labels.extend(pod_labels(&config.pod));
    labels.extend(selector(owner, None));
    api::PodSandboxConfig {
        metadata: Some(api::PodSandboxMetadata {
            name: config.pod.name.clone(),
            uid: config.pod.uid.clone(),
            namespace: config.pod.namespace.clone(),
            attempt: config.attempt,
        }),
        // A pod on the node's network has the node's host name. The runtimes refuse any other.
        hostname: if config.host_network { String::new() } else { config.hostname.clone() },
        log_directory: config.log_directory.to_string_lossy().into_owned(),
        dns_config: config.dns.as_ref().map(|dns| api::DnsConfig {
            servers: dns.servers.clone(),
            searches: dns.searches.clone(),
            options: dns.options.clone(),
        }),
        port_mappings: config
            .port_mappings
            .iter()
            .map(|mapping| api::PortMapping {
                protocol: match mapping.protocol.as_str() {
                    "UDP" => api::Protocol::Udp,
                    "SCTP" => api::Protocol::Sctp,
                    _ => api::Protocol::Tcp,
                } as i32,
                container_port: i32::from(mapping.container_port),
                host_port: i32::from(mapping.host_port),
                host_ip: mapping.host_ip.map(|address| address.to_string()).unwrap_or_default(),
            })
            .collect(),
        labels,
        annotations: config.annotations.clone().into_iter().collect(),
        linux: Some(api::LinuxPodSandboxConfig {
            cgroup_parent: driver.parent(&driver.root(owner).unwrap_or_default().join(&config.cgroup_parent).to_string_lossy()),
            security_context: Some(security::of_sandbox(config)),
            sysctls: config.sysctls.clone().into_iter().collect(),
        }),
    }
}

pub fn container_config(
    owner: &Owner,
    sandbox: &SandboxConfig,
    config: &ContainerConfig,
    image_user: &ImageUser,
) -> api::ContainerConfig {
    let mut labels: HashMap<String, String> = config.labels.clone().into_iter().collect();
    labels.extend(pod_labels(&sandbox.pod));
    labels.insert(CONTAINER_NAME.to_owned(), config.name.clone());
    labels.extend(selector(owner, None));
    api::ContainerConfig {
        metadata: Some(api::ContainerMetadata { name: config.name.clone(), attempt: config.attempt }),
        image: Some(image_spec(&config.image)),
        command: config.command.clone(),
        args: config.args.clone(),
        working_dir: config.working_directory.clone().unwrap_or_default(),
        envs: config.environment.iter().map(|(key, value)| api::KeyValue { key: key.clone(), value: value.clone() }).collect(),
        devices: devices(config),
        cdi_devices: config.cdi_devices.iter().map(|name| api::CdiDevice { name: name.clone() }).collect(),
        mounts: config
            .mounts
            .iter()
            .map(|mount| api::Mount {
                container_path: mount.container_path.to_string_lossy().into_owned(),
                host_path: mount.host_path.to_string_lossy().into_owned(),
                readonly: mount.read_only,
                recursive_read_only: mount.recursive_read_only,
                selinux_relabel: mount.relabel && machine::has_selinux(),
                uid_mappings: security::id_mappings(sandbox),
                gid_mappings: security::id_mappings(sandbox),
                propagation: match mount.propagation {
                    MountPropagation::Private => api::MountPropagation::PropagationPrivate,
                    MountPropagation::HostToContainer => api::MountPropagation::PropagationHostToContainer,
                    MountPropagation::Bidirectional => api::MountPropagation::PropagationBidirectional,
                } as i32,
            })
            .collect(),
        labels,
        annotations: config.annotations.clone().into_iter().chain([(IMAGE.to_owned(), config.image.clone())]).collect(),
        log_path: config.log_path.to_string_lossy().into_owned(),
        stdin: config.stdin,
        stdin_once: config.stdin_once,
        tty: config.tty,
        stop_signal: config.stop_signal.as_deref().and_then(signal::number).unwrap_or_default(),
        linux: Some(api::LinuxContainerConfig {
            resources: Some(resources(&config.resources)),
            security_context: Some(security::container_context(sandbox, config, image_user)),
        }),
    }
}

fn devices(config: &ContainerConfig) -> Vec<api::Device> {
    let volume_devices = config.devices.iter().map(|one| device(&one.host_path, &one.container_path, one.permissions()));
    let plugin_devices = config.host_devices.iter().map(|one| device(&one.host_path, &one.container_path, &one.permissions));
    volume_devices.chain(plugin_devices).collect()
}

fn device(host_path: &Path, container_path: &Path, permissions: &str) -> api::Device {
    api::Device {
        container_path: container_path.to_string_lossy().into_owned(),
        host_path: host_path.to_string_lossy().into_owned(),
        permissions: permissions.to_owned(),
    }
}

pub fn resources(limits: &ContainerResources) -> api::LinuxContainerResources {
    let memory_limit_bytes = limits.memory_limit_bytes.unwrap_or(0);
    // The kubelet's defaults: no swap, and a container that lacks memory is killed as a whole.
    let mut unified = HashMap::new();
    if machine::has_unified_cgroups() {
        unified.insert("memory.oom.group".to_owned(), "1".to_owned());
        if machine::has_v2_swap_limit() {
            unified.insert("memory.swap.max".to_owned(), "0".to_owned());
        }
    }
    let huge_pages =
        |(size, limit): (&u64, &u64)| api::HugepageLimit { page_size: machine::huge_page_name(*size), limit: *limit };
    api::LinuxContainerResources {
        unified,
        memory_swap_limit_in_bytes: if machine::has_v1_swap_limit() { memory_limit_bytes } else { 0 },
        hugepage_limits: limits.huge_pages.iter().map(huge_pages).collect(),
        cpu_period: limits.cpu_period_us.and_then(|period| i64::try_from(period).ok()).unwrap_or(0),
        cpu_quota: limits.cpu_quota_us.unwrap_or(0),
        cpu_shares: limits.cpu_shares.and_then(|shares| i64::try_from(shares).ok()).unwrap_or(0),
        memory_limit_in_bytes: memory_limit_bytes,
        oom_score_adj: i64::from(limits.oom_score_adj),
    }
}

/// Selects the sandboxes and containers of one node, or of one of its pods.
pub fn selector(owner: &Owner, pod: Option<&PodIdentity>) -> HashMap<String, String> {
    let own = [(OWNER_CLUSTER, &owner.cluster), (OWNER_NODE, &owner.node)];
    let pod = pod.map(|pod| (POD_UID, &pod.uid));
    own.into_iter().chain(pod).map(|(key, value)| (key.to_owned(), value.clone())).collect()
}

pub fn sandbox_status(status: api::PodSandboxStatus) -> Option<SandboxStatus> {
    let metadata = status.metadata?;
    let network = status.network.unwrap_or_default();
    let addresses = std::iter::once(network.ip).chain(network.additional_ips.into_iter().map(|address| address.ip));
    Some(SandboxStatus {
        id: status.id,
        pod: PodIdentity { namespace: metadata.namespace, name: metadata.name, uid: metadata.uid },
        attempt: metadata.attempt,
        state: if status.state == api::PodSandboxState::SandboxReady as i32 {
            SandboxState::Ready
        } else {
            SandboxState::NotReady
        },
        created_at: time(status.created_at).unwrap_or(Timestamp::UNIX_EPOCH),
        addresses: addresses.filter_map(|address| address.parse().ok()).collect(),
    })
}

/// Returns `None` for a container that does not belong to one of our pods.
pub fn container_status(sandbox_id: String, status: api::ContainerStatus) -> Option<ContainerStatus> {
    let pod = pod_of(&status.labels)?;
    let metadata = status.metadata?;
    let state = match api::ContainerState::try_from(status.state) {
        Ok(api::ContainerState::ContainerCreated) => ContainerState::Created,
        Ok(api::ContainerState::ContainerRunning) => ContainerState::Running,
        Ok(api::ContainerState::ContainerExited) => ContainerState::Exited,
        Ok(api::ContainerState::ContainerUnknown) | Err(_) => ContainerState::Unknown,
    };
    Some(ContainerStatus {
        id: status.id,
        sandbox_id,
        pod,
        name: metadata.name,
        attempt: metadata.attempt,
        state,
        created_at: time(status.created_at).unwrap_or(Timestamp::UNIX_EPOCH),
        started_at: time(status.started_at),
        finished_at: time(status.finished_at),
        exit_code: status.exit_code,
        signal: if (129..=192).contains(&status.exit_code) { status.exit_code - 128 } else { 0 },
        reason: status.reason,
        message: status.message,
        image: match status.annotations.get(IMAGE) {
            Some(reference) => reference.clone(),
            None => status.image.map(|image| image.image).unwrap_or_default(),
        },
        image_id: status.image_ref,
        log_path: status.log_path.into(),
        user: status.user.and_then(security::container_user),
    })
}

pub fn image(image: api::Image) -> Image {
    let user = image.uid.map(|uid| uid.value).or_else(|| image.username.parse().ok());
    let references = image.repo_tags.into_iter().chain(image.repo_digests).collect();
    let user_name = Some(image.username).filter(|name| user.is_none() && !name.is_empty());
    Image { id: image.id, references, size_bytes: image.size, user, user_name }
}

pub fn image_spec(image: &str) -> api::ImageSpec {
    api::ImageSpec { image: image.to_owned(), annotations: Default::default(), user_specified_image: image.to_owned() }
}

/// The pod that is named by the labels of a sandbox or container.
pub fn pod_of(labels: &HashMap<String, String>) -> Option<PodIdentity> {
    let label = |key: &str| labels.get(key).cloned();
    Some(PodIdentity { namespace: label(POD_NAMESPACE)?, name: label(POD_NAME)?, uid: label(POD_UID)? })
}

fn pod_labels(pod: &PodIdentity) -> [(String, String); 3] {
    [(POD_NAME, &pod.name), (POD_NAMESPACE, &pod.namespace), (POD_UID, &pod.uid)]
        .map(|(key, value)| (key.to_owned(), value.clone()))
}

fn time(nanoseconds: i64) -> Option<Timestamp> {
    if nanoseconds > 0 { Timestamp::from_nanosecond(i128::from(nanoseconds)).ok() } else { None }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn owner(node: &str) -> Owner {
        Owner { cluster: "c1".to_owned(), node: node.to_owned() }
    }

    #[test]
    fn a_pods_labels_cannot_claim_another_node() {
        let claimed = [(OWNER_NODE.to_owned(), "n2".to_owned()), (POD_UID.to_owned(), "other".to_owned())];
        let pod = PodIdentity { namespace: "ns".to_owned(), name: "web".to_owned(), uid: "u".to_owned() };
        let config = SandboxConfig { pod: pod.clone(), labels: claimed.into(), ..SandboxConfig::default() };
        let labels = sandbox_config(&owner("n1"), CgroupDriver::Cgroupfs, &config).labels;
        let matches = |selector: HashMap<String, String>| selector.iter().all(|(key, value)| labels.get(key) == Some(value));
        assert!(matches(selector(&owner("n1"), Some(&pod))));
        assert!(!matches(selector(&owner("n2"), None)));
    }

    #[test]
    fn cdi_devices_are_in_the_field_of_the_cri() {
        let config = ContainerConfig { cdi_devices: vec!["a.io/b=0".to_owned()], ..crate::testing::container("main", "true") };
        let converted = container_config(&owner("n1"), &SandboxConfig::default(), &config, &ImageUser::default());
        let only_devices = api::ContainerConfig { cdi_devices: converted.cdi_devices, ..Default::default() };
        // Field 17, with the name in its field 1.
        assert_eq!(prost::Message::encode_to_vec(&only_devices), b"\x8a\x01\x0a\x0a\x08a.io/b=0");
    }
}
