//! The table of types against golden data, and managed fields.

mod golden;
mod managed;
