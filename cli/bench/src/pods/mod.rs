//! Measures real pods on a local cluster.

mod batch;
pub mod plain;
pub mod volumes;
