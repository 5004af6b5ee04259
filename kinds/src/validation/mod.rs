//! How validation is written: a [`Field`] is a value that knows its path and reports what is wrong with it.

mod checks;
mod domains;
mod field;
pub mod ip;
mod webhook;

pub use self::field::{Field, Findings};
