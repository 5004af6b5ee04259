//! The node's side of the Container Storage Interface. `driver.rs` registers drivers, and `volume.rs` calls them.

pub mod driver;
mod expansion;
mod layout;
pub mod node_info;
mod requests;
pub(super) mod volume;
