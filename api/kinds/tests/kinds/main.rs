//! Table tests of the kinds. The input is an object, and the result the stored object, the errors or the table row.

mod custom_resources;
mod hostile_input;
mod metadata;
mod pod_warnings;
mod pods;
mod services;
mod small_kinds;
mod support;
mod workloads;
