//! Parses the path and the query of a request.

pub mod ambiguity;
pub mod console;
pub mod path;

pub use path::{Route, parse};
