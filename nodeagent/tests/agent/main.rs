//! Tests whole agents in this process, with a fake API server and simulated runtimes.

mod containers;
mod lifecycle;
mod nodes;
mod streams;
mod support;
mod tokens;
