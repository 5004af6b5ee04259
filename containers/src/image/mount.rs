//! Mounts the files of an image read-only, for volumes.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use nix::{
    mount::MsFlags,
    sched::{CloneFlags, unshare},
};

use super::{ImageError, store::ImageStore};
use crate::overlay::mount_layers;

/// overlayfs needs two layers if none is writable, and an image may have none. Relative to the directory of all layers.
const EMPTY_LAYERS: [&str; 2] = ["../empty/1", "../empty/2"];

impl ImageStore {
    /// Mounts an image on `target`. Its layers stay until the directory that contains `target` is removed. Blocking.
    pub fn mount(&self, id: &str, target: &Path) -> Result<(), ImageError> {
        self.add_use_by_file(&target.with_extension("image"), id)?;
        let names = self.layer_names(id, &self.configuration(id)?.rootfs.diff_ids);
        let empty = EMPTY_LAYERS.map(|name| self.layers_dir().join(name));
        let layers: Vec<PathBuf> = names.iter().map(|name| self.layers_dir().join(name)).chain(empty.clone()).collect();
        let attach = || {
            // Gives this thread a current directory of its own.
            unshare(CloneFlags::CLONE_FS)?;
            for dir in &empty {
                fs::create_dir_all(dir)?;
            }
            mount_layers(&layers, &[], target, MsFlags::MS_RDONLY | MsFlags::MS_NODEV | MsFlags::MS_NOSUID)
        };
        let mounted = std::thread::scope(|scope| scope.spawn(attach).join());
        mounted.unwrap_or_else(|_| Err(io::ErrorKind::Other.into())).map_err(ImageError::io(format!("mount image {id}")))
    }
}
