//! CertificateSigningRequests. The leader approves and deletes them, and each master that has the authority's key signs them.

pub mod lifecycle;
mod requests;
mod rules;
pub mod signer;
