//! The verbs. Each works for all kinds in the registry.

pub mod apply;
pub mod create;
pub mod delete;
pub mod delete_collection;
pub mod get;
pub mod list;
pub mod list_options;
pub mod patch;
pub mod update;
pub mod watch;
