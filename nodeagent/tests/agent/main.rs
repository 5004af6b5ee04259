//! Tests whole agents in this process, with a fake API server and simulated runtimes.

mod admission;
mod containers;
mod endings;
mod eviction;
mod lifecycle;
mod nodes;
mod probes;
mod real_pods;
mod resize;
mod restarts;
mod streams;
mod support;
mod tokens;
mod volumes;
