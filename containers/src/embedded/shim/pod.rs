//! What the shim knows of its pod. It does not change after the start.

use std::fs::File;

use crate::embedded::state::{SandboxDir, SandboxRecord, ShimRecord};

pub struct Pod {
    pub dir: SandboxDir,
    pub sandbox: SandboxRecord,
    pub shim: ShimRecord,
    /// The agent's mount namespace. The shim's own one only receives its mounts.
    pub node_mounts: File,
    /// The user namespace, if the pod has one. The shim is not in it.
    pub users: Option<File>,
}

impl Pod {
    /// The number that a user or group of the pod has on the machine.
    pub fn id_on_machine(&self, id: u32) -> u32 {
        self.sandbox.config.user_namespace.map_or(id, |ids| ids.first.saturating_add(id))
    }
}
