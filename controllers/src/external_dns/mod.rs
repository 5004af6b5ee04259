//! Keeps the names of Ingresses, Gateways and annotated Services in DNS zones, with signed dynamic updates (RFC 2136, RFC 8945).
//!
//! Each zone is a Secret in `kube-system`. A ConfigMap of the same name lists the names that this cluster may have in the zone,
//! so that a new leader can delete them without a transfer of the zone. A second ConfigMap records the namespace that holds each
//! name.
//!
//! - **Invariant**: the server itself checks, in the update that changes a name, that the name is this cluster's or has no
//!   address.
//! - **Invariant**: a name is in the list before it is in the zone, and so is its holder.

mod controller;
mod names;
mod sources;
mod update;
mod zone;

pub use controller::{NAME, start};
