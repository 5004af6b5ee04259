//! Masters and nodes on the machines of the simulator.
//!
//! A master is the product's own wiring, started from its usual command line, with engines in memory. A node runs the product's
//! agent, probes, planner of Services and announcer of load balancer addresses. `kernel.rs` stands in for the kernel under them.

mod command_line;
mod environment;
mod kernel;
mod machine;
mod master;
mod node;
mod pki;
mod subnet;

pub use self::{
    environment::Environment,
    kernel::Kernel,
    machine::{DiskImage, SimulatedMachine},
    pki::SimulatedPki,
    subnet::{LOAD_BALANCER_POOL, MAX_NODES, Subnet, master_address, node_address},
};
