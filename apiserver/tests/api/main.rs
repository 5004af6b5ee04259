//! Tests of an API server over a store in memory. They are one program, because linking takes longer than most of them.

mod apply;
mod bootstrap;
mod callers;
mod clients;
mod connections;
mod conversion;
mod custom_resources;
mod discovery;
mod dry_run;
mod every_kind;
mod fuzz;
mod hostile_clients;
mod kubectl;
mod lists_and_watches;
mod objects;
mod parity;
mod pod_certificates;
mod pod_streams;
mod proxy;
mod quotas;
mod refusals;
mod reviews;
mod service_addresses;
mod services;
mod storage_protection;
mod support;
