//! Devices for containers, from device plug-ins (`plugins.rs`, `allocation.rs`) and from drivers for dynamic resource allocation
//! (`claim_driver.rs`, `claims.rs`). Start with `manager.rs`.
//!
//! - **Invariant**: a device is in its pod's record on disk before a driver hears of it, and until the pod's containers have
//!   ended.
//! - **Invariant**: a container never starts without the devices that a known driver owes it.

mod allocation;
pub mod claim_driver;
mod claims;
mod container;
pub mod manager;
pub mod plugins;
pub mod pod_resources;
mod record;

pub use claims::check_reserved;
pub use container::ContainerDevices;
