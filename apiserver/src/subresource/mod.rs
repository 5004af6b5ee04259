//! The subresources of objects. [`table`] lists them with their handlers.

pub mod binding;
mod eviction;
pub mod handler;
mod log;
mod pod;
mod pod_streams;
mod proxy;
mod scale;
pub mod table;
mod token;
