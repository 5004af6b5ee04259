//! Prepares what a pod needs before its containers start: images, environment, DNS, hosts, and the configurations for the
//! runtime. Start with [`prepare`].

pub mod bandwidth;
pub mod dns;
pub mod env_file;
pub mod environment;
pub mod hosts;
pub mod images;
pub mod prepare;
pub mod user_namespace;
