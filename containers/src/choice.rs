//! The `--runtime` option of a node.

use clap::ValueEnum;
use serde::{Deserialize, Serialize};

/// Where containerd listens by default.
pub const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";

/// What runs containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RuntimeChoice {
    /// The first runtime that the node can use: `cri` if its pod network is ready, then `embedded`, then `hollow`.
    Auto,
    /// The built-in container runtime. Needs root.
    Embedded,
    /// containerd or CRI-O, through its CRI socket.
    Cri,
    /// Simulated pods, which run no containers.
    Hollow,
}
