//! The subresources of objects. [`table`] lists them with their handlers.

pub mod binding;
pub mod connect_options;
mod disruption_budget;
mod eviction;
pub mod handler;
mod log;
mod pod;
mod pod_streams;
mod proxy;
pub mod scale;
pub mod table;
mod token;
mod zone_budget;
