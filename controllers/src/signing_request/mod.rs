//! The controllers of CertificateSigningRequests. The signer needs the CA's key, so it is a part of the API server.

pub mod approver;
pub mod cleaner;
mod state;
