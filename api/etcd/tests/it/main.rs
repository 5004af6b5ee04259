//! Tests the services over a store in memory, through the generated clients. Only `transport` opens a socket.

mod group;
mod key_value;
mod lease;
mod lock;
mod maintenance;
mod service;
mod transport;
mod watch;
