//! What `make test-clouds` runs.

mod fence_agent;
mod misbehaving;
