//! Runs pods. `plan` and `status` decide without I/O what to do with a pod and what its status is. `worker` does it.

pub mod backoff;
pub mod deadline;
pub mod desired;
pub mod dns;
pub mod downward_api;
pub mod environment;
mod ephemeral;
pub mod expansion;
#[cfg(test)]
pub mod fixture;
pub mod hooks;
pub mod hosts;
pub mod images;
mod mirror;
pub mod model;
pub mod observed;
pub mod plan;
pub mod prepare;
pub mod publish;
pub mod qos;
pub mod quantity;
pub mod references;
pub mod resources;
pub mod security;
pub mod service_links;
pub mod status;
pub mod stop;
pub mod sysctl;
pub mod termination_message;
pub mod tokens;
pub mod tracked;
pub mod worker;
pub mod workers;
