//! From objects to real requests: the leader's plan, a proxy on a loopback address, and backends that echo what they get.

mod backend;
mod bad_input;
mod bodies;
mod cases;
mod certificates;
mod client;
mod destinations;
mod lab;
mod nginx;
mod objects;
mod older_nodes;
mod protection;
mod traffic;
