//! The kinds of the Kubernetes API: which are served, and the defaults, validation and table columns of each. It owns the rules
//! for valid objects and valid changes, as pure functions on JSON. It never knows storage, the network or the clock. Start with
//! [`registry`], then read `builtin/storage/storage_class.rs`.

#![forbid(unsafe_code)]

pub mod builtin;
pub mod cells;
pub mod conditions;
pub mod custom;
pub mod features;
mod kind;
pub mod metadata;
pub mod openapi;
pub mod registry;
pub mod runtime_config;
pub mod status;
pub mod validation;
