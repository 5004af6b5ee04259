//! Why a filter rejects a node.

use std::borrow::Cow;

/// A filter, with the name that Kubernetes gives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Plugin {
    SchedulingGates,
    NodeUnschedulable,
    NodeName,
    TaintToleration,
    NodeAffinity,
    NodePorts,
    NodeResourcesFit,
    VolumeRestrictions,
    VolumeBinding,
    VolumeZone,
    PodTopologySpread,
    InterPodAffinity,
}

/// Whether preemption can help, with the names of Kubernetes' status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectionCode {
    /// The node may fit once other pods are preempted.
    Unschedulable,
    /// The node does not fit, whatever pods it has.
    UnschedulableAndUnresolvable,
}

/// Why a node does not fit a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rejection {
    pub plugin: Plugin,
    pub code: RejectionCode,
    /// Usually one. NodeResourcesFit has one for each resource that is short.
    pub reasons: Vec<Cow<'static, str>>,
}

impl Rejection {
    pub fn new(plugin: Plugin, code: RejectionCode, reason: impl Into<Cow<'static, str>>) -> Self {
        Self { plugin, code, reasons: vec![reason.into()] }
    }
}
