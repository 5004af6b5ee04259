//! How validation is written: a [`Field`] is a value that knows its path and reports what is wrong with it.

mod checks;
mod declared;
mod domains;
mod field;
pub mod files;
pub mod ip;
mod limits;
pub mod managers;
pub mod node_selector;
mod percent;
pub mod resources;
pub mod tolerations;
mod webhook;

pub use self::field::{Field, Findings};
