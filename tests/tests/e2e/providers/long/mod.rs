//! What `make test-clouds` runs.

mod dead_machine;
mod fence_agent;
mod misbehaving;
