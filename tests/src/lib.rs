//! End-to-end tests: real `trireme` processes, standard clients such as kubectl, and real containers where a test needs them.
//!
//! This crate owns the harness that starts and breaks clusters. The tests are in `tests/tests/e2e/`, one file for each subject. They
//! control clusters only through the commands of the binary, signals and APIs. Start at [`cluster::Cluster`].

#![forbid(unsafe_code)]

pub mod cache;
pub mod cluster;
pub mod config_maps;
pub mod connection;
pub mod etcd_client;
pub mod etcdctl;
mod failure;
pub mod guestbook;
pub mod image;
pub mod isolated_network;
pub mod kubectl;
pub mod pods;
pub mod server_certificate;
pub mod wait;
