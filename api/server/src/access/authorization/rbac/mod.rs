//! Role-based access control: roles list what is allowed, and bindings give them to users and groups.

mod binding;
pub mod coverage;
pub mod default_roles;
mod index;
mod rule;

pub use binding::{GROUP, Grant, RoleRef, describe_missing};
pub use index::{Held, RbacIndex};
pub use rule::{Rule, Rules};
