//! Tests whole agents in this process, with a fake API server and simulated runtimes.

mod admission;
mod containers;
mod endings;
mod lifecycle;
mod nodes;
mod probes;
mod resize;
mod restarts;
mod streams;
mod support;
mod tokens;
