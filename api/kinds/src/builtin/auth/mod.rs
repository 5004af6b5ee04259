//! Roles, certificates and reviews.

pub mod bootstrap_token;
mod pod_certificate;
mod reviews;
mod roles;
mod signing_request;
mod trust_bundle;
mod x509;

pub use self::{
    pod_certificate::requested_key,
    signing_request::{request_der, requests_organization},
};
use crate::kind::Kind;

pub(super) fn kinds() -> Vec<Kind> {
    let certificates = [signing_request::kind(), trust_bundle::kind(), pod_certificate::kind()];
    certificates.into_iter().chain(roles::kinds()).chain(reviews::kinds()).collect()
}
