//! Answers for the addresses of Services of type LoadBalancer in the local network.
//!
//! One node answers for each address. Every node ranks the nodes in the same way (`candidates.rs`), so they agree without talking
//! to a master. The first three in line ask the network several times a second who has the address (`claim.rs`). When nobody
//! answers, they take it over. The responses come from the kernel, so an agent that restarts keeps its addresses.
//!
//! Packets that arrive for an address are translated by the rules for Services, which this module does not know.

mod announcer;
mod arp;
mod candidates;
mod claim;
mod interface;
mod link;
mod ndp;
mod neighbours;
mod shared_address;

pub use announcer::{announce, follow_services, follow_services_on, hardware_address, withdraw_all};
pub use arp::MacAddress;
pub use claim::{Candidacy, Rank};
pub use link::Link;
pub use neighbours::Holder;
pub use shared_address::SharedAddress;
pub use trireme_placement::nodes::HARDWARE_ADDRESS;
