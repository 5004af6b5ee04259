//! Tests volumes and private images in real containers. Needs root and the packages busybox-static, curl, docker-registry,
//! e2fsprogs and xfsprogs.

mod claims;
mod content;
mod csi;
mod drivers;
mod flex;
mod isolation;
mod layout;
mod node;
mod providers;
mod provisioner;
mod registry;
mod sockets;
