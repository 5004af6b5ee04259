//! Real interfaces, routes and rules, in network namespaces that the tests make.

mod cni;
mod encryption;
mod host_ports;
mod load_balancer;
mod pods;
mod policies;
mod services;
mod support;
