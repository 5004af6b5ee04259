//! What [`super::PodControl`] needs to know about a kind that owns pods.

use k8s_openapi::{NamespaceResourceScope, apimachinery::pkg::apis::meta::v1::LabelSelector};
use kube::Resource;
use serde::Serialize;
use trireme_controlloop::informer::Watched;

#[derive(Clone, Copy, Debug)]
pub enum PodWrite {
    Create,
    Delete,
}

pub trait PodOwner: Watched + Resource<Scope = NamespaceResourceScope> + Serialize {
    fn selector(&self) -> LabelSelector;

    /// The message of the event about a write to one of its pods.
    fn event_message(&self, write: PodWrite, pod: &str, failure: Option<&str>) -> String {
        match (write, failure) {
            (PodWrite::Create, None) => format!("Created pod: {pod}"),
            (PodWrite::Delete, None) => format!("Deleted pod: {pod}"),
            (PodWrite::Create, Some(failure)) => format!("Error creating: {failure}"),
            (PodWrite::Delete, Some(failure)) => format!("Error deleting: {failure}"),
        }
    }
}
