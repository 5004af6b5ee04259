//! Dynamic resource allocation, with the whole scheduler against a fake API server.

mod cases;
mod objects;
mod properties;
