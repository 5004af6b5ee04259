//! The `--runtime` option of a node.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Where containerd listens by default.
pub const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";

/// What runs containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RuntimeChoice {
    /// The first that the node can use: `cri` if its pod network is ready, `embedded` or `hollow`.
    Auto,
    /// Real containers by Trireme itself; needs root.
    Embedded,
    /// containerd or CRI-O over its socket.
    Cri,
    /// Simulated pods.
    Hollow,
}
