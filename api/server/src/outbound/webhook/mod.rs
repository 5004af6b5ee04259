//! Calls of webhooks: those that an API object names ([`call`]), and those that a kubeconfig file names ([`kubeconfig`]).

pub mod call;
pub mod connections;
pub mod decode;
pub mod exchange;
pub mod kubeconfig;
mod lenient_end;
pub mod redirects;
pub mod review;
pub mod review_status;
