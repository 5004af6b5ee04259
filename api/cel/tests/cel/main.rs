//! Tests of the crate through its public interface.

mod fixture;
mod fuzz;
mod hostile;
mod programs;
mod reference;
