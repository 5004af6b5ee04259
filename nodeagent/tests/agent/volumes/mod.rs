//! Tests volumes and private images in real containers. Needs root and the packages busybox-static, curl, docker-registry and
//! e2fsprogs.

mod claims;
mod content;
mod isolation;
mod node;
mod providers;
mod provisioner;
mod registry;
