//! Which events may help an unschedulable pod, for each filter that rejected nodes (Kubernetes' queueing hints, KEP-4247). In
//! doubt the pod is retried: an unnecessary attempt costs little, a pod that waits without reason costs much.

use std::collections::BTreeSet;

use trireme_controlloop::ObjectKey;

use crate::{
    constraints::{AffinityTerm, Namespaces, WhenUnsatisfiable},
    devices::{
        demand::{Demand, DeviceObstacle},
        view::DeviceView,
    },
    node::{NodeIndex, NodeSpec},
    pod::PodInfo,
    rejection::Plugin,
};

/// A change in the cluster. An assigned pod is one that has a node.
#[derive(Clone, Copy, Debug)]
pub enum ClusterEvent<'a> {
    NodeChanged {
        name: &'a str,
        /// `None` for a new node.
        old: Option<&'a NodeSpec>,
        new: &'a NodeSpec,
    },
    NodeDeleted,
    AssignedPodAdded(&'a PodInfo),
    /// A pod was deleted, has ended, or lost its assignment or nomination.
    AssignedPodDeleted(&'a PodInfo),
    AssignedPodUpdated {
        old: &'a PodInfo,
        new: &'a PodInfo,
    },
    NamespaceLabelsChanged,
    /// A claim, or the volume that is reserved for it.
    PvcChanged(&'a ObjectKey),
    /// A StorageClass, or a volume that any claim can take.
    StorageOfferChanged,
    /// A CSINode or a CSIDriver has changed, or a volume was detached.
    VolumeLimitsChanged,
    /// A slice or a rule for taints has changed, or devices have become free. The pods of a changed claim are woken one by one.
    DevicesChanged,
    DeviceClassChanged,
    GroupAdded(&'a ObjectKey),
}

/// The key of the pod's equivalence class in the queue. Two pods that `plugins` rejected get the same key if the same events help
/// them, and if each stays unschedulable as long as the other one does.
pub fn equivalence_key(pod: &PodInfo, plugins: &BTreeSet<Plugin>, nominated: Option<NodeIndex>, view: &DeviceView) -> String {
    let own = (nominated.is_some() || pod.has_volumes()).then_some(&pod.uid);
    let counts_pods = plugins.contains(&Plugin::PodTopologySpread) || plugins.contains(&Plugin::InterPodAffinity);
    let relations = counts_pods.then_some((&pod.class, &pod.controller));
    let devices = match Demand::for_pod(pod, view) {
        Ok(None) => String::new(),
        Ok(Some(demand)) => format!("{:?}", demand.shape()),
        Err(DeviceObstacle::Transient(_) | DeviceObstacle::Claim(_)) => "its own claims".to_owned(),
        Err(obstacle) => obstacle.message().to_owned(),
    };
    format!("{:?}", (plugins, own, devices, pod.needs(), &pod.group, &pod.affinity, &pod.spread, relations))
}

/// Whether `plugin`, which rejected nodes for the pod, may accept one after the event.
pub fn may_help(event: ClusterEvent<'_>, pod: &PodInfo, plugin: Plugin, namespaces: &Namespaces) -> bool {
    match event {
        ClusterEvent::NodeChanged { name, old, new } => node_may_help(name, old, new, pod, plugin),
        ClusterEvent::NodeDeleted => plugin == Plugin::PodTopologySpread,
        ClusterEvent::AssignedPodAdded(other) => match plugin {
            Plugin::InterPodAffinity => selects_any(&pod.affinity.required, other, namespaces),
            Plugin::PodTopologySpread => is_counted(pod, other),
            _ => false,
        },
        ClusterEvent::AssignedPodDeleted(other) => deletion_may_help(other, pod, plugin, namespaces),
        ClusterEvent::AssignedPodUpdated { old, new } => {
            let selection_changed = old.labels() != new.labels() || old.terminating != new.terminating;
            match plugin {
                Plugin::NodeResourcesFit => new.requests.any_below(&old.requests),
                Plugin::PodTopologySpread | Plugin::InterPodAffinity => selection_changed,
                _ => false,
            }
        }
        ClusterEvent::NamespaceLabelsChanged => plugin == Plugin::InterPodAffinity,
        ClusterEvent::PvcChanged(claim) => {
            matches!(plugin, Plugin::VolumeRestrictions | Plugin::NodeVolumeLimits | Plugin::VolumeBinding | Plugin::VolumeZone)
                && claim.namespace == pod.namespace()
                && pod.pvc_keys().any(|own| own == *claim)
        }
        ClusterEvent::StorageOfferChanged => plugin == Plugin::VolumeBinding,
        ClusterEvent::VolumeLimitsChanged => plugin == Plugin::NodeVolumeLimits,
        ClusterEvent::DevicesChanged => plugin == Plugin::DynamicResources,
        ClusterEvent::DeviceClassChanged => match plugin {
            Plugin::NodeResourcesFit => !pod.devices.resources.is_empty(),
            _ => matches!(plugin, Plugin::DynamicResources | Plugin::DynamicResourcesPreFilter),
        },
        ClusterEvent::GroupAdded(group) => pod.group.as_ref() == Some(group),
    }
}

fn node_may_help(name: &str, old: Option<&NodeSpec>, new: &NodeSpec, pod: &PodInfo, plugin: Plugin) -> bool {
    let is_new = old.is_none();
    let changed = |differs: fn(&NodeSpec, &NodeSpec) -> bool| old.is_none_or(|old| differs(old, new));
    match plugin {
        Plugin::SchedulingGates | Plugin::GangScheduling | Plugin::DynamicResourcesPreFilter => false,
        Plugin::DynamicResources => changed(|old, new| old.labels != new.labels || old.allocatable != new.allocatable),
        Plugin::NodeUnschedulable => {
            new.is_schedulable_for(pod) && changed(|old, new| old.unschedulable != new.unschedulable || old.taints != new.taints)
        }
        Plugin::NodeName => is_new && pod.node_name.as_deref() == Some(name),
        Plugin::TaintToleration => new.untolerated_taint(pod).is_none() && changed(|old, new| old.taints != new.taints),
        Plugin::NodeAffinity => pod.node_affinity.matches(name, &new.labels) && changed(|old, new| old.labels != new.labels),
        Plugin::NodePorts | Plugin::VolumeRestrictions | Plugin::NodeVolumeLimits => is_new,
        Plugin::VolumeBinding | Plugin::VolumeZone => {
            changed(|old, new| old.labels != new.labels || old.has_volume_directory != new.has_volume_directory)
        }
        Plugin::NodeResourcesFit => {
            // A class may stand behind an extended resource that the node lacks.
            (!new.allocatable.any_below(&pod.requests) || !pod.devices.resources.is_empty())
                && changed(|old, new| old.allocatable.any_below(&new.allocatable) || old.max_pods < new.max_pods)
        }
        Plugin::PodTopologySpread | Plugin::InterPodAffinity => {
            changed(|old, new| old.labels != new.labels || old.taints != new.taints)
        }
    }
}

fn deletion_may_help(deleted: &PodInfo, pod: &PodInfo, plugin: Plugin, namespaces: &Namespaces) -> bool {
    match plugin {
        // Even a pod without requests counts towards the node's maximum number of pods.
        Plugin::NodeResourcesFit => true,
        Plugin::VolumeRestrictions => {
            deleted.namespace() == pod.namespace() && !deleted.pvcs.0.is_empty() || pod.disks.conflicts_with(&deleted.disks)
        }
        Plugin::NodeVolumeLimits => deleted.has_volumes(),
        Plugin::NodePorts => deleted.host_ports.iter().any(|port| pod.host_ports.iter().any(|wanted| wanted.conflicts(port))),
        Plugin::PodTopologySpread => is_counted(pod, deleted),
        Plugin::InterPodAffinity => {
            selects_any(&pod.affinity.required_anti, deleted, namespaces)
                || selects_any(&deleted.affinity.required_anti, pod, namespaces)
        }
        _ => false,
    }
}

fn selects_any(terms: &[AffinityTerm], other: &PodInfo, namespaces: &Namespaces) -> bool {
    terms.iter().any(|term| term.matches(other.namespace(), other.labels(), namespaces))
}

/// Whether one of the pod's hard spread constraints may count the other pod. A pod without any has its profile's defaults.
fn is_counted(pod: &PodInfo, other: &PodInfo) -> bool {
    let hard = pod.spread.iter().filter(|constraint| constraint.when == WhenUnsatisfiable::DoNotSchedule);
    pod.namespace() == other.namespace()
        && (pod.spread.is_empty() || hard.into_iter().any(|constraint| constraint.selector.matches(other.labels())))
}
