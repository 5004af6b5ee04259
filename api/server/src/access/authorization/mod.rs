//! Authorization: whether a user may do what a request asks for. Start with [`chain`].

mod attributes;
mod chain;
mod decision;
mod impersonation;
mod node;
pub mod rbac;
mod webhook;

pub use attributes::{Attributes, RequestAttributes, request_verb};
pub use decision::Decision;
