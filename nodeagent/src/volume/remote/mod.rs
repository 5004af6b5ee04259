//! Volumes whose data are elsewhere: CSI, NFS, iSCSI, Fibre Channel and FlexVolume. A driver or a server may take minutes or
//! never respond, so these plug-ins do not block, unlike those in `plugins/`. Start with `plugin.rs`, then read `manager.rs`.
//!
//! - **Invariant**: a volume is in the Node's `volumesInUse` before it is staged, and until it is unstaged.
//! - **Invariant**: a record on disk announces each step before it starts, and goes only after the step is undone.
//! - **Invariant**: a mount point or a staging directory is removed only if it is empty.

pub mod csi;
mod fc;
mod flex;
mod iscsi;
mod located;
pub mod manager;
mod nfs;
mod plugin;
mod program;
mod scsi;
pub mod source;
mod users;
