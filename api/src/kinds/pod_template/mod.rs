//! The spec of pods, for Pods and for all kinds with a pod template.

mod affinity;
mod containers;
mod defaults;
mod environment;
mod field_defaults;
mod probes;
mod resources;
mod scheduling;
mod security;
mod validation;
mod volume_defaults;
mod volumes;

pub use containers::validate_container;
pub use defaults::{default_request_from_limits, default_spec, share_host_network_ports};
pub use scheduling::{validate_added_tolerations, validate_taint_effect};
pub use validation::{validate_any_template, validate_spec, validate_template};
