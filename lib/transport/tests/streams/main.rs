//! Tests the streams of kubectl with real clients and hostile ones. The "pod" is this machine: commands run here, and its ports are
//! those of localhost.

mod client;
mod kubectl;
mod pod;
mod raw;
mod vanished;
mod websocket;
