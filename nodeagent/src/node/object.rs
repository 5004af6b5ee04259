//! Builds the Node object and its conditions. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use jiff::Timestamp;
use k8s_openapi::{
    api::core::v1::{
        ContainerImage, DaemonEndpoint, Node, NodeAddress, NodeCondition, NodeDaemonEndpoints, NodeFeatures, NodeRuntimeHandler,
        NodeRuntimeHandlerFeatures, NodeSpec, NodeStatus, NodeSystemInfo, Taint,
    },
    apimachinery::pkg::{
        api::resource::Quantity,
        apis::meta::v1::{ObjectMeta, Time},
    },
};
use trireme_containers::runtime::HandlerFeatures;
use trireme_placement::nodes::{PROVIDED_ADDRESSES, UNINITIALIZED};

use crate::{
    capacity::{allocatable::Capacity, eviction_thresholds::Pressure, machine},
    config::NodeAgentConfig,
    pod::{resources::huge_pages_resource, status::NodeFacts},
};

/// A stock kube-scheduler places a pod that needs one of these only on nodes that declare it (KEP-5328). Sorted.
const DECLARED_FEATURES: [&str; 3] = [
    "InPlacePodLevelResourcesVerticalScaling",
    "InPlacePodVerticalScalingInitContainers",
    "RestartAllContainersOnContainerExits",
];

/// A condition of the node, without times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UntimedCondition {
    pub kind: &'static str,
    pub status: ConditionStatus,
    pub reason: &'static str,
    pub message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConditionStatus {
    True,
    False,
}

impl ConditionStatus {
    pub fn as_str(self) -> &'static str {
        match self {
            ConditionStatus::True => "True",
            ConditionStatus::False => "False",
        }
    }
}

/// The measurements behind the conditions.
#[derive(Clone, Debug, Default)]
pub struct Health {
    /// Why the runtime cannot start pods.
    pub runtime_error: Option<String>,
    pub is_shutting_down: bool,
    pub pressure: BTreeSet<Pressure>,
}

/// Evaluates the node's conditions, with the kubelet's order and texts.
pub fn evaluate_conditions(health: &Health) -> Vec<UntimedCondition> {
    let pressure = |kind, cause, bad: (&'static str, &str), good: (&'static str, &str)| {
        let short = health.pressure.contains(&cause);
        let (status, (reason, message)) = if short { (ConditionStatus::True, bad) } else { (ConditionStatus::False, good) };
        UntimedCondition { kind, status, reason, message: message.to_owned() }
    };
    let not_ready_message = if health.is_shutting_down {
        Some("node is shutting down".to_owned())
    } else {
        health.runtime_error.as_ref().map(|error| format!("container runtime is not ready: {error}"))
    };
    let ready = match not_ready_message {
        None => UntimedCondition {
            kind: "Ready",
            status: ConditionStatus::True,
            reason: "KubeletReady",
            message: "kubelet is posting ready status".to_owned(),
        },
        Some(message) => UntimedCondition { kind: "Ready", status: ConditionStatus::False, reason: "KubeletNotReady", message },
    };
    vec![
        pressure(
            "MemoryPressure",
            Pressure::Memory,
            ("KubeletHasInsufficientMemory", "kubelet has insufficient memory available"),
            ("KubeletHasSufficientMemory", "kubelet has sufficient memory available"),
        ),
        pressure(
            "DiskPressure",
            Pressure::Disk,
            ("KubeletHasDiskPressure", "kubelet has disk pressure"),
            ("KubeletHasNoDiskPressure", "kubelet has no disk pressure"),
        ),
        pressure(
            "PIDPressure",
            Pressure::Pid,
            ("KubeletHasInsufficientPID", "kubelet has insufficient PID available"),
            ("KubeletHasSufficientPID", "kubelet has sufficient PID available"),
        ),
        ready,
    ]
}

/// Adds the times to the conditions. The transition time changes when the status changes, not when only the reason or message
/// does.
pub fn with_times(current: &[UntimedCondition], previous: &[NodeCondition], now: Timestamp) -> Vec<NodeCondition> {
    let conditions = current.iter().map(|condition| {
        let unchanged = previous.iter().find(|old| old.type_ == condition.kind && old.status == condition.status.as_str());
        let transition = unchanged.and_then(|old| old.last_transition_time.clone()).unwrap_or(Time(now));
        NodeCondition {
            type_: condition.kind.to_owned(),
            status: condition.status.as_str().to_owned(),
            reason: Some(condition.reason.to_owned()),
            message: Some(condition.message.clone()),
            last_heartbeat_time: Some(Time(now)),
            last_transition_time: Some(transition),
        }
    });
    conditions.collect()
}

/// Whether the conditions are equal apart from their times.
pub fn same_conditions(left: &[NodeCondition], right: &[NodeCondition]) -> bool {
    let left = without_times(left);
    let right = without_times(right);
    left.iter().all(|(kind, state)| right.get(kind) == Some(state))
}

fn without_times(conditions: &[NodeCondition]) -> BTreeMap<String, (String, Option<String>, Option<String>)> {
    let mut states = BTreeMap::new();
    for condition in conditions {
        states.insert(condition.type_.clone(), (condition.status.clone(), condition.reason.clone(), condition.message.clone()));
    }
    states
}

/// The well-known labels and the configured labels.
pub fn labels(config: &NodeAgentConfig) -> BTreeMap<String, String> {
    let mut labels = config.labels.clone();
    let architecture = machine::architecture();
    for (key, value) in [
        ("kubernetes.io/hostname", config.name.as_str()),
        ("kubernetes.io/os", "linux"),
        ("kubernetes.io/arch", architecture),
        ("beta.kubernetes.io/os", "linux"),
        ("beta.kubernetes.io/arch", architecture),
        ("topology.kubernetes.io/zone", config.zone.as_str()),
        ("topology.kubernetes.io/region", config.region.as_str()),
    ] {
        if !value.is_empty() {
            labels.insert(key.to_owned(), value.to_owned());
        }
    }
    labels
}

/// The part of the status that does not change while the agent runs.
pub fn fixed_status(
    config: &NodeAgentConfig,
    capacity: Capacity,
    allocatable: Capacity,
    facts: &NodeFacts,
    info: NodeSystemInfo,
) -> NodeStatus {
    let internal = config.node_ips().into_iter().map(|ip| node_address("InternalIP", ip.to_string()));
    NodeStatus {
        addresses: Some(internal.chain([node_address("Hostname", config.name.clone())]).collect()),
        capacity: Some(resource_list(config, facts, capacity)),
        allocatable: Some(resource_list(config, facts, allocatable)),
        runtime_handlers: Some(facts.features.handlers.iter().map(runtime_handler).collect()),
        features: Some(NodeFeatures { supplemental_groups_policy: Some(facts.features.strict_groups) }),
        daemon_endpoints: Some(NodeDaemonEndpoints {
            kubelet_endpoint: Some(DaemonEndpoint { port: i32::from(config.listen.port()) }),
        }),
        declared_features: Some(DECLARED_FEATURES.map(str::to_owned).to_vec()),
        node_info: Some(info),
        ..NodeStatus::default()
    }
}

fn node_address(kind: &str, address: String) -> NodeAddress {
    NodeAddress { type_: kind.to_owned(), address }
}

fn runtime_handler((name, has): (&String, &HandlerFeatures)) -> NodeRuntimeHandler {
    NodeRuntimeHandler {
        name: Some(name.clone()),
        features: Some(NodeRuntimeHandlerFeatures {
            recursive_read_only_mounts: Some(has.recursive_read_only),
            user_namespaces: Some(has.user_namespaces),
        }),
    }
}

fn resource_list(config: &NodeAgentConfig, facts: &NodeFacts, amounts: Capacity) -> BTreeMap<String, Quantity> {
    let texts = [
        ("cpu", cpu_quantity(amounts.cpu_millis)),
        ("memory", format!("{}Ki", amounts.memory_bytes / 1024)),
        ("ephemeral-storage", format!("{}Ki", amounts.ephemeral_storage_bytes / 1024)),
        ("pods", config.max_pods.to_string()),
    ];
    let mut all = BTreeMap::from(texts.map(|(name, amount)| (name.to_owned(), Quantity(amount))));
    for (size, bytes) in &facts.huge_pages {
        all.insert(huge_pages_resource(*size), Quantity(format!("{}Ki", bytes / 1024)));
    }
    all
}

fn cpu_quantity(millis: u64) -> String {
    if millis.is_multiple_of(1000) { (millis / 1000).to_string() } else { format!("{millis}m") }
}

/// `None` removes an annotation.
pub fn annotations(config: &NodeAgentConfig) -> BTreeMap<String, Option<String>> {
    let addresses: Vec<String> = config.node_ips().into_iter().map(|address| address.to_string()).collect();
    let mut annotations = config.annotations.clone();
    annotations.insert(PROVIDED_ADDRESSES.to_owned(), config.has_cloud_provider.then(|| addresses.join(",")));
    annotations
}

/// The Node to register.
pub fn node(config: &NodeAgentConfig, status: NodeStatus) -> Node {
    let own = annotations(config).into_iter().filter_map(|(key, value)| Some((key, value?)));
    let mut taints = config.taints.clone();
    if config.has_cloud_provider {
        let value = Some("true".to_owned());
        taints.push(Taint { key: UNINITIALIZED.to_owned(), value, effect: "NoSchedule".to_owned(), time_added: None });
    }
    let attached = ("volumes.kubernetes.io/controller-managed-attach-detach".to_owned(), "true".to_owned());
    Node {
        metadata: ObjectMeta {
            name: Some(config.name.clone()),
            labels: Some(labels(config)),
            annotations: Some(own.chain([attached]).collect()),
            ..ObjectMeta::default()
        },
        spec: Some(NodeSpec { taints: (!taints.is_empty()).then_some(taints), ..NodeSpec::default() }),
        status: Some(status),
    }
}

/// `status.images`: the 50 largest images, as in the kubelet.
pub fn images(images: &[trireme_containers::runtime::Image]) -> Vec<ContainerImage> {
    let mut sorted: Vec<_> = images.iter().collect();
    sorted.sort_by(|left, right| right.size_bytes.cmp(&left.size_bytes).then_with(|| left.id.cmp(&right.id)));
    let largest = sorted.iter().take(50);
    largest
        .map(|image| ContainerImage { names: Some(image.references.clone()), size_bytes: i64::try_from(image.size_bytes).ok() })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(second: i64) -> Timestamp {
        Timestamp::from_second(second).unwrap()
    }

    #[test]
    fn a_healthy_node_is_ready_and_without_pressure() {
        let current = evaluate_conditions(&Health::default());
        let states: Vec<_> = current.iter().map(|condition| (condition.kind, condition.status.as_str())).collect();
        assert_eq!(states, [("MemoryPressure", "False"), ("DiskPressure", "False"), ("PIDPressure", "False"), ("Ready", "True")]);
    }

    #[test]
    fn each_pressure_has_its_condition() {
        for (cause, kind) in
            [(Pressure::Memory, "MemoryPressure"), (Pressure::Disk, "DiskPressure"), (Pressure::Pid, "PIDPressure")]
        {
            let conditions = evaluate_conditions(&Health { pressure: [cause].into(), ..Health::default() });
            let holding = conditions.iter().filter(|condition| condition.status == ConditionStatus::True);
            assert_eq!(holding.map(|condition| condition.kind).collect::<Vec<_>>(), [kind, "Ready"]);
        }
    }

    #[test]
    fn the_transition_time_changes_only_with_the_status() {
        let first = with_times(&evaluate_conditions(&Health::default()), &[], at(100));
        let second = with_times(&evaluate_conditions(&Health::default()), &first, at(200));
        assert_eq!(second[3].last_transition_time, Some(Time(at(100))));
        assert_eq!(second[3].last_heartbeat_time, Some(Time(at(200))));
        assert!(same_conditions(&second, &first));
        let down = Health { runtime_error: Some("socket closed".to_owned()), ..Health::default() };
        let third = with_times(&evaluate_conditions(&down), &second, at(300));
        assert_eq!(third[3].last_transition_time, Some(Time(at(300))));
        assert_eq!(third[3].message.as_deref(), Some("container runtime is not ready: socket closed"));
        assert!(!same_conditions(&third, &second));
    }

    #[test]
    fn the_node_has_labels_for_its_location() {
        let mut config = NodeAgentConfig::new("n1", "10.0.0.1".parse().unwrap());
        config.zone = "zone-a".to_owned();
        let labels = labels(&config);
        assert_eq!(labels["topology.kubernetes.io/zone"], "zone-a");
        assert_eq!(labels["kubernetes.io/hostname"], "n1");
        assert!(!labels.contains_key("topology.kubernetes.io/region"));
    }

    #[test]
    fn cpus_are_printed_in_cores_or_millicores() {
        assert_eq!(cpu_quantity(2000), "2");
        assert_eq!(cpu_quantity(1500), "1500m");
    }
}
