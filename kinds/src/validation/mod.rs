//! How validation is written: a [`Field`] is a value that knows its path and reports what is wrong with it.

mod checks;
mod field;
pub mod ip;

pub use self::field::{Field, Findings};
