//! An event on its way to the API server.

use std::sync::Arc;

use jiff::Timestamp;
use k8s_openapi::api::core::v1::ObjectReference;

/// `type` of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum EventKind {
    Normal,
    Warning,
}

impl EventKind {
    pub fn as_str(self) -> &'static str {
        match self {
            EventKind::Normal => "Normal",
            EventKind::Warning => "Warning",
        }
    }
}

/// The component that reports events: a controller, the scheduler, or the node agent of one node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Reporter {
    pub component: Arc<str>,
    /// The node, for a component that runs on each node.
    pub host: Option<Arc<str>>,
}

/// What an event says.
#[derive(Clone, Debug)]
pub struct EventDetails {
    /// The object that the event is about.
    pub involved: ObjectReference,
    pub kind: EventKind,
    pub reason: &'static str,
    /// What the component was doing, in one word.
    pub action: Option<&'static str>,
    pub message: String,
}

/// An event with its reporter and time.
#[derive(Clone, Debug)]
pub struct RecordedEvent {
    pub reporter: Reporter,
    pub details: EventDetails,
    pub at: Timestamp,
}

impl RecordedEvent {
    /// The name of the Event object: the name of the involved object and the time in hexadecimal nanoseconds, as in Kubernetes.
    pub fn name(&self) -> String {
        let involved = self.details.involved.name.as_deref().unwrap_or_default();
        format!("{involved}.{:x}", self.at.as_nanosecond())
    }
}
