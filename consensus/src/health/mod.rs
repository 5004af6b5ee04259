//! What can go wrong with one member: corrupt data, a full disk or store, heartbeats without a response.

pub mod corruption;
pub mod disk_space;
pub mod size_limit;
pub mod unanswered_heartbeats;
