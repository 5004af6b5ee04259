//! From objects to real requests: the leader's plan, a proxy on a loopback address, and backends that echo what they get.

mod backend;
mod bad_input;
mod cases;
mod client;
mod lab;
mod objects;
mod protection;
mod traffic;
