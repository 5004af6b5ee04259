//! Reads and verifies the certificates, keys and signatures of peers, with the rules of Go's `crypto/x509`.
//!
//! Programs for Kubernetes are tested against Go, so their certificates are whatever Go accepts. This crate owns the one verifier of
//! the project ([`Roots::verify`]), its adapters for rustls ([`tls`]), and the algorithms that ring lacks. It never knows whose
//! certificate it reads, and it issues none. Start with [`chain`]. The reasons are in docs/decisions/030-certificates.md.
//!
//! - **Invariant**: a chain that Go refuses is refused. The tests compare both on generated chains.

#![forbid(unsafe_code)]

mod certificate;
pub mod chain;
pub mod der;
mod error;
mod extensions;
mod name_constraints;
mod names;
pub mod pem;
mod policies;
pub mod private_key;
mod public_key;
mod reader;
pub mod request;
mod scheme;
mod signed;
mod subject;
pub mod tls;

pub use certificate::Certificate;
pub use chain::Roots;
pub use error::{Malformed, VerifyError};
pub use extensions::Purpose;
pub use names::AlternativeNames;
pub use public_key::PublicKey;
pub use scheme::{Hash, Scheme};
pub use subject::Subject;
