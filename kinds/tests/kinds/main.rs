//! Table tests of the kinds. The input is an object, and the result the stored object, the errors or the table row.

mod metadata;
mod services;
mod small_kinds;
mod hostile_input;
mod pod_warnings;
mod pods;
mod support;
mod workloads;
