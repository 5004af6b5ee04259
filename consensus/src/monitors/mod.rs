//! The tasks that watch the `health` of this member, and act on it.

pub mod content;
pub mod disk_space;
pub mod hashes;
pub mod isolation;
pub mod size_limit;
