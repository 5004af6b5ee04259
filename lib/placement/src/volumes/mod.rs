//! What the scheduler and the controllers share about PersistentVolumes and their claims: the fields that they read, which
//! volume fits which claim, and the writes that bind them.

pub mod attachment;
mod index;
pub mod migration;
mod objects;
mod topology;
mod write;

pub use index::{Assumable, VolumeIndex, mismatch};
pub use objects::{
    BIND_COMPLETED, BOUND_BY_CONTROLLER, Claim, ClaimExt, ClassExt, PROVISIONED_BY, PvcNotOwned, SELECTED_NODE,
    STORAGE_PROVISIONER, Volume, VolumeExt, check_ephemeral_owner, storage_bytes,
};
pub use write::VolumeWrite;
