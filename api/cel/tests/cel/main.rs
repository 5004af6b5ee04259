//! Tests of the crate through its public interface.

mod devices;
mod fixture;
mod fuzz;
mod hostile;
mod programs;
mod reference;
