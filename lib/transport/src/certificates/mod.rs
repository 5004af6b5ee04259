//! The cluster's certificates: one CA, which signs the certificates of masters, nodes and the administrator.
//!
//! New keys are P-256. Only the owner of a key file can read it.

mod ca;
mod certificate;
mod files;
mod issue;
mod lifetime;
pub mod pods;
pub mod renew;
mod request;
pub mod signers;
mod signing;
mod subject;

pub use ca::CertificateAuthority;
pub use certificate::Certificate;
pub use files::{
    Credentials, KeyDir, TlsPaths, admin_paths, certified, create_private_dir, partial, read_credentials, write_private,
};
pub use issue::{CertificateChange, CertificateIssuer, FileChange};
pub use lifetime::Lifetime;
pub use request::{AlternativeName, VerifiedRequest};
pub use subject::{API_NAMES, NODE_CLIENT, Subject, peer_dns_name};
