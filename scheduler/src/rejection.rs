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
    NodeVolumeLimits,
    VolumeBinding,
    VolumeZone,
    PodTopologySpread,
    InterPodAffinity,
    DynamicResources,
    /// The part of DynamicResources that looks at claims and classes, and at no node or device.
    DynamicResourcesPreFilter,
    GangScheduling,
}

/// Whether preemption can help, with the names of Kubernetes' status codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RejectionCode {
    /// The node may fit once other pods are preempted.
    Unschedulable,
    /// The node does not fit, whatever pods it has.
    UnschedulableAndUnresolvable,
    /// Something is wrong with the pod. It gets no node, not even another one.
    Error,
}

/// Why a node does not fit a pod.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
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

    /// A rejection that preemption cannot lift.
    pub fn unresolvable(plugin: Plugin, reason: impl Into<Cow<'static, str>>) -> Self {
        Self::new(plugin, RejectionCode::UnschedulableAndUnresolvable, reason)
    }

    pub fn missing_spread_label() -> Self {
        let reason = "node(s) didn't match pod topology spread constraints (missing required label)";
        Self::new(Plugin::PodTopologySpread, RejectionCode::UnschedulableAndUnresolvable, reason)
    }

    pub fn skew() -> Self {
        let reason = "node(s) didn't match pod topology spread constraints";
        Self::new(Plugin::PodTopologySpread, RejectionCode::Unschedulable, reason)
    }

    pub fn affinity() -> Self {
        let reason = "node(s) didn't match pod affinity rules";
        Self::new(Plugin::InterPodAffinity, RejectionCode::UnschedulableAndUnresolvable, reason)
    }

    pub fn anti_affinity() -> Self {
        let reason = "node(s) didn't match pod anti-affinity rules";
        Self::new(Plugin::InterPodAffinity, RejectionCode::Unschedulable, reason)
    }

    pub fn existing_anti_affinity() -> Self {
        let reason = "node(s) didn't satisfy existing pods anti-affinity rules";
        Self::new(Plugin::InterPodAffinity, RejectionCode::Unschedulable, reason)
    }
}
