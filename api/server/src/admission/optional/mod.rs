//! Kubernetes' admission plug-ins that are off unless `--enable-admission-plugins` names them.

pub mod event_rate;
pub mod image_policy;
pub mod namespaces;
pub mod node_selector;
pub mod owner_permissions;
pub mod pods;
pub mod tolerations;
