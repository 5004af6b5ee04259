//! The kinds of volumes. A new kind is one file and one entry in [`PLUGINS`].

mod empty_dir;
mod host_path;
pub mod image;
pub(super) mod local;
mod projected;
mod raw_block;

use super::plugin::VolumePlugin;

/// The first one that locates a volume gets it.
pub const PLUGINS: &[&dyn VolumePlugin] = &[
    &projected::Projected,
    &empty_dir::EmptyDir,
    &raw_block::RawBlock,
    &host_path::HostPath,
    &local::Local,
    &image::ImageVolume,
];
