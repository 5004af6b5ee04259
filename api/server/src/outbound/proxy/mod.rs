//! Passes requests on to servers in the cluster, as Kubernetes' `proxy` subresources do. [`forward`] sends them, [`links`] keeps
//! the links in the responses working.

pub mod forward;
mod html;
mod html_body;
mod links;
