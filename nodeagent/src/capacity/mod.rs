//! What the machine has, how much of it pods may request, and how little of it may be left.

pub mod allocatable;
pub mod eviction_thresholds;
pub mod machine;
