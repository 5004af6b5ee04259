//! The history of a run: the requests of clients with their responses, the faults, and the changes of the store. It is written as
//! JSON lines, one [`Record`] each, in the order in which the operations ended. `docs/concepts/reliability.md` describes the
//! format.

mod file;
pub mod leases;
pub mod locks;
pub mod object_watches;
pub mod objects;
mod operation;
mod record;
pub mod registers;
pub mod sets;

pub use self::{
    file::{HistoryWriter, read},
    operation::{Operation, OperationOutcome, Timing},
    record::{FORMAT, FaultPeriod, Record, Run},
};
