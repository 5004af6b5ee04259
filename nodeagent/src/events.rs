//! Events about pods, their containers and the node, as the kubelet records them.

use k8s_openapi::api::core::v1::{ObjectReference, PersistentVolumeClaim, Pod};
use kube::Resource;
use trireme_controlloop::{EventKind, Recorder};

use crate::pod::model::{self, Role};

/// Records events as the kubelet of one node.
#[derive(Clone)]
pub struct KubeletEvents(Recorder);

impl KubeletEvents {
    pub fn new(recorder: &Recorder, node_name: &str) -> Self {
        Self(recorder.clone().on_host(node_name))
    }

    pub fn pod(&self, pod: &Pod, kind: EventKind, reason: &'static str, message: impl Into<String>) {
        self.0.event(pod, kind, reason, message);
    }

    pub fn claim(&self, claim: &PersistentVolumeClaim, kind: EventKind, reason: &'static str, message: impl Into<String>) {
        self.0.event(claim, kind, reason, message);
    }

    pub fn container(&self, pod: &Pod, name: &str, kind: EventKind, reason: &'static str, message: impl Into<String>) {
        let list = match model::all_containers(pod).iter().find(|declared| declared.name() == name).map(|declared| declared.role)
        {
            Some(Role::Init | Role::Sidecar) => "initContainers",
            Some(Role::Ephemeral) => "ephemeralContainers",
            Some(Role::Regular) | None => "containers",
        };
        let involved = ObjectReference {
            resource_version: pod.metadata.resource_version.clone(),
            field_path: Some(format!("spec.{list}{{{name}}}")),
            ..pod.object_ref(&())
        };
        self.0.event_about(involved, kind, reason, message);
    }

    pub fn node(&self, name: &str, kind: EventKind, reason: &'static str, message: impl Into<String>) {
        // At its start the kubelet has no Node object to refer to. It uses the name as the UID, and so does this agent.
        let involved = ObjectReference {
            kind: Some("Node".to_owned()),
            name: Some(name.to_owned()),
            uid: Some(name.to_owned()),
            ..ObjectReference::default()
        };
        self.0.event_about(involved, kind, reason, message);
    }
}
