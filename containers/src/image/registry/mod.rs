//! A client of registries, by the OCI distribution protocol. It behaves like containerd's (`core/remotes/docker`).
//!
//! [`hosts`] lists the mirrors and the server of a registry. A [`Repository`] asks them in their order, each through a
//! [`connection`], which follows redirects and logs in.

mod challenge;
mod connection;
mod download;
mod failure;
mod host;
mod hosts;
mod hosts_file;
mod login;
mod options;
mod repository;
mod retry;
mod tls;

pub use self::options::{CONFIG_DIRS, Proxies, RegistryOptions};
pub(super) use self::{download::Download, repository::Repository};
