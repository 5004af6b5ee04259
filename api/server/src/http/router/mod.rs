//! Parses the path and the query of a request.

pub mod console;
pub mod path;

pub use path::{Route, parse};
