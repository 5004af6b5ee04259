//! Tests whole agents in this process, with a fake API server and simulated runtimes.

mod admission;
mod containers;
mod endings;
mod lifecycle;
mod nodes;
mod resize;
mod streams;
mod support;
mod tokens;
