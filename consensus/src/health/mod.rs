//! What can go wrong with one member: corrupt data, a full disk, heartbeats without an answer.

pub mod corruption;
pub mod disk_space;
pub mod unanswered_heartbeats;
